//! Browser headers: cookies and request origin checks. Pure.

use axum::http::header::{AsHeaderName, CACHE_CONTROL, COOKIE, HOST, ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue};
use broker_admin_api::CONSOLE_HEADER;

use crate::caller::Denial;

/// Sent by browsers over HTTPS and loopback. It compares URLs as the browser sees them, so proxies
/// do not affect it.
const FETCH_SITE: &str = "sec-fetch-site";
/// Maximum length of the origin stored in a cookie.
const ORIGIN_BYTES_MAX: usize = 300;

fn header(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// The value of the first cookie of this name.
pub(super) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Another application's cookie need not be text.
    let pairs = headers.get_all(COOKIE).iter().flat_map(|all| all.as_bytes().split(|b| *b == b';'));
    pairs
        .filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
        .find_map(|(found, value)| (found == name).then_some(value))
}

/// Whether the browser marked the request as cross-origin.
pub(crate) fn is_cross_origin(headers: &HeaderMap) -> bool {
    headers.get(FETCH_SITE).is_some_and(|site| site != "same-origin" && site != "none")
}

/// Rejects a cross-origin login or logout. Another origin can add a header only if CORS allows it,
/// which the broker never does.
pub(super) fn check_login_origin(headers: &HeaderMap) -> Result<(), Denial> {
    if is_cross_origin(headers) {
        return Err(Denial::ForeignPage);
    }
    headers.contains_key(CONSOLE_HEADER).then_some(()).ok_or(Denial::NoConsoleHeader)
}

/// Rejects a cross-origin change authenticated by cookie. `own` is the origin at login, used
/// instead of `Host`, which a proxy may rewrite.
pub(super) fn check_change_origin(headers: &HeaderMap, own: Option<&str>) -> Result<(), Denial> {
    check_login_origin(headers)?;
    let Some(origin) = headers.get(ORIGIN).filter(|_| !headers.contains_key(FETCH_SITE)) else {
        return Ok(());
    };
    let origin = origin.to_str().unwrap_or_default();
    let is_host = origin.split_once("://").is_some_and(|it| Some(it.1) == header(headers, HOST));
    (is_host || own == Some(origin)).then_some(()).ok_or(Denial::ForeignPage)
}

/// The console's page, as the browser sees it.
pub(super) struct Page {
    /// Such as `https://example.com`.
    pub(super) origin: Option<String>,
    /// The cookie path. Browsers default to the directory of the request URL, which is correct
    /// under any sub-path.
    path: Option<String>,
    same_site: &'static str,
}

impl Page {
    /// The page that has sent a `POST` to a path directly below `/v1`.
    pub(super) fn from_headers(headers: &HeaderMap) -> Self {
        let is_origin = |it: &&str| it.contains("://") && it.len() <= ORIGIN_BYTES_MAX;
        let origin = header(headers, ORIGIN).filter(is_origin).map(str::to_owned);
        Self { origin, path: None, same_site: "Strict" }
    }

    /// The page at a URL that ends with `/`.
    pub(super) fn from_url(base: &str) -> Self {
        let slash = base.match_indices('/').nth(2).map_or(base.len(), |(at, _)| at);
        let (origin, path) = base.split_at(slash);
        let default_port = if origin.starts_with("https:") { ":443" } else { ":80" };
        let origin = origin.strip_suffix(default_port).unwrap_or(origin).to_ascii_lowercase();
        Self { origin: Some(origin), path: Some(format!("{path}v1")), same_site: "Strict" }
    }

    /// Allows the cookie on a redirect back from another site.
    pub(super) fn allow_cross_site(self) -> Self {
        Self { same_site: "Lax", ..self }
    }

    /// Headers that set a cookie for `seconds`; 0 removes it.
    pub(super) fn set_cookie(&self, name: &str, value: &str, seconds: i64) -> HeaderMap {
        let is_secure = self.origin.as_ref().is_some_and(|origin| origin.starts_with("https:"));
        let cookie = format!(
            "{name}={value}; Max-Age={seconds}; HttpOnly; SameSite={}{}{}",
            self.same_site,
            self.path.as_ref().map(|path| format!("; Path={path}")).unwrap_or_default(),
            if is_secure { "; Secure" } else { "" }
        );
        let cookie = HeaderValue::try_from(cookie).map(|cookie| (SET_COOKIE, cookie));
        cookie.into_iter().chain([(CACHE_CONTROL, HeaderValue::from_static("no-store"))]).collect()
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    fn headers(lines: &str) -> HeaderMap {
        let pairs = lines.split(", ").filter_map(|line| line.split_once(": "));
        let value = |text: &str| HeaderValue::from_bytes(text.as_bytes()).unwrap();
        pairs.map(|(name, it)| (name.parse::<HeaderName>().unwrap(), value(it))).collect()
    }

    #[test]
    fn a_write_must_have_the_console_origin_even_if_a_proxy_rewrites_the_host() {
        let foreign = Err(Denial::ForeignPage);
        for (lines, verdict) in [
            ("", Ok(())),
            ("origin: http://ops", Ok(())),
            ("origin: http://pod:8080", Ok(())),
            ("origin: http://ops:81", foreign),
            ("origin: null", foreign),
            ("origin: https://other, sec-fetch-site: same-origin", Ok(())),
            ("origin: http://ops, sec-fetch-site: same-site", foreign),
        ] {
            let all = headers(&format!("host: pod:8080, x-dunlin-console: 1, {lines}"));
            assert_eq!(check_change_origin(&all, Some("http://ops")), verdict, "{lines}");
        }
        let plain = headers("origin: http://ops");
        assert_eq!(check_change_origin(&plain, Some("http://ops")), Err(Denial::NoConsoleHeader));
    }

    #[test]
    fn a_cookie_is_found_among_others_and_is_secure_on_https_pages() {
        assert_eq!(cookie(&headers("cookie: xa=1; é=2, cookie: b=; a=3=; a=4"), "a"), Some("3="));
        let set =
            |page: Page| page.set_cookie("a", "b", 9)[SET_COOKIE].to_str().unwrap().to_owned();
        let common = "a=b; Max-Age=9; HttpOnly; SameSite=Strict";
        assert_eq!(set(Page::from_headers(&headers("origin: http://ops"))), common);
        assert_eq!(
            set(Page::from_headers(&headers("origin: https://ops"))),
            format!("{common}; Secure")
        );
        let page = Page::from_url("https://Ops:443/Mqtt/");
        assert_eq!(page.origin.as_deref(), Some("https://ops"));
        assert_eq!(set(page), format!("{common}; Path=/Mqtt/v1; Secure"));
    }
}
