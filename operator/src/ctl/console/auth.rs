//! Access control for the console proxy, which uses the caller's certificate. Other local users can
//! reach its port, and any web page can send requests to it.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_admin_api::{CONSOLE_HEADER, path};
use http::request::Parts;
use http::uri::Authority;
use http::{Method, header};
use ring::digest::{SHA256, digest};

const COOKIE: &str = "dunlin-proxy";

/// How the proxy handles a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AuthDecision<'a> {
    /// Forward this path and query to a broker with the caller's certificate.
    Admitted(&'a str),
    /// Forward without a certificate, which is sufficient for static files.
    Anonymous(&'a str),
    Login,
    Logout,
    Methods,
    Unauthenticated,
    Forbidden(&'static str),
}

/// Exchanges a one-time link for a single browser session.
pub(super) struct ProxyAuth {
    port: u16,
    /// A secret cookie path. Without it, browsers would send the cookie to every local port.
    prefix: String,
    link: Option<String>,
    cookie: Option<String>,
}

impl ProxyAuth {
    pub(super) fn new(port: u16) -> Self {
        Self { port, prefix: format!("/{}", random_token::<9>()), link: None, cookie: None }
    }

    /// Ends the browser's session, and returns the link for the next one.
    pub(super) fn new_link(&mut self) -> String {
        self.cookie = None;
        let link = self.link.insert(random_token::<32>());
        format!("http://127.0.0.1:{}{}/#/login?link={link}", self.port, self.prefix)
    }

    /// Redeems the one-time link. Returns the value of `Set-Cookie`.
    pub(super) fn redeem(&mut self, link: &str) -> Option<String> {
        self.link.take_if(|own| constant_time_eq(own, link))?;
        let cookie = self.cookie.insert(random_token::<32>());
        Some(format!("{COOKIE}={cookie}; Path={}/; HttpOnly; SameSite=Strict", self.prefix))
    }

    pub(super) fn evaluate<'a>(&self, request: &'a Parts) -> AuthDecision<'a> {
        let text = |name| request.headers.get(name).map(|it| it.to_str().unwrap_or_default());
        let host = text(header::HOST).unwrap_or_default();
        // Allow any port, for SSH tunnels. Reject other host names to prevent DNS rebinding.
        let is_local = |it: Authority| ["127.0.0.1", "localhost", "[::1]"].contains(&it.host());
        if !host.parse().is_ok_and(is_local) {
            return AuthDecision::Forbidden("the host must be 127.0.0.1 or localhost");
        }
        if text(header::ORIGIN).is_some_and(|origin| origin.strip_prefix("http://") != Some(host)) {
            return AuthDecision::Forbidden("cross-site requests are not allowed");
        }
        let target = request.uri.path_and_query().map_or("", |it| it.as_str());
        let Some(target) = target.strip_prefix(&self.prefix).filter(|it| it.starts_with('/'))
        else {
            return AuthDecision::Forbidden("open the link printed by the `console` command");
        };
        let is_read = request.method == Method::GET;
        if !is_read && !request.headers.contains_key(CONSOLE_HEADER) {
            return AuthDecision::Forbidden("the request lacks the header X-Dunlin-Console");
        }
        match (target, is_read, self.has_cookie(request)) {
            (path::LOGIN_METHODS, true, _) => AuthDecision::Methods,
            (path::LOGIN, false, _) => AuthDecision::Login,
            (path::LOGOUT, false, true) => AuthDecision::Logout,
            (_, _, true) => AuthDecision::Admitted(target),
            (_, true, false) if !target.contains("/v1/") => AuthDecision::Anonymous(target),
            _ => AuthDecision::Unauthenticated,
        }
    }

    fn has_cookie(&self, request: &Parts) -> bool {
        let Some(own) = &self.cookie else { return false };
        let lines = request.headers.get_all(header::COOKIE).into_iter();
        let pairs = lines.filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
        let mut pairs = pairs.filter_map(|pair| pair.trim().split_once('='));
        pairs.any(|(name, value)| name == COOKIE && constant_time_eq(own, value))
    }
}

fn random_token<const BYTES: usize>() -> String {
    URL_SAFE_NO_PAD.encode(crate::random::secure_bytes::<BYTES>())
}

/// Compares digests, so that timing does not leak the secret.
fn constant_time_eq(own: &str, given: &str) -> bool {
    digest(&SHA256, own.as_bytes()).as_ref() == digest(&SHA256, given.as_bytes()).as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request of the page. `changes` replace its headers, and an empty one removes its header.
    fn request(gate: &ProxyAuth, line: &str, changes: &[(&'static str, &str)]) -> Parts {
        let (method, path) = line.split_once(' ').unwrap();
        let uri = path.replace('~', &gate.prefix);
        let (mut parts, ()) =
            http::Request::builder().method(method).uri(uri).body(()).unwrap().into_parts();
        let usual =
            [("host", "localhost:7"), ("origin", "http://localhost:7"), (CONSOLE_HEADER, "1")];
        for (name, value) in usual.iter().chain(changes) {
            match value.is_empty() {
                true => parts.headers.remove(*name),
                false => parts.headers.insert(*name, value.parse().unwrap()),
            };
        }
        parts
    }

    #[test]
    fn only_the_browser_that_opened_the_link_acts_as_the_caller() {
        let mut gate = ProxyAuth::new(7);
        let link = gate.new_link().split_once("/#/login?link=").unwrap().1.to_owned();
        assert_eq!(gate.redeem(""), None);
        let set = gate.redeem(&link).unwrap();
        assert_eq!(gate.redeem(&link), None, "a link works once");
        let cookies = format!("other=1; {}", set.split(';').next().unwrap());
        let own = ("cookie", &*cookies);
        for (line, changes, verdict) in [
            (
                "GET ~/v1/audit?limit=1",
                &[own, ("origin", "")][..],
                "Admitted(\"/v1/audit?limit=1\")",
            ),
            ("POST ~/v1/bans", &[own], "Admitted"),
            ("POST ~/v1/logout", &[own], "Logout"),
            ("POST ~/v1/logout", &[], "Unauthenticated"),
            ("GET ~/v1/whoami", &[("cookie", "dunlin-proxy=")], "Unauthenticated"),
            ("POST ~/", &[], "Unauthenticated"),
            ("GET ~/assets/a.js", &[], "Anonymous"),
            ("GET ~/%76%31/whoami", &[], "Anonymous"),
            ("GET /v1/whoami", &[own], "Forbidden"),
            ("POST ~/v1/bans", &[own, (CONSOLE_HEADER, "")], "Forbidden"),
            ("POST ~/v1/bans", &[own, ("origin", "http://localhost:8")], "Forbidden"),
            ("POST ~/v1/login", &[("origin", "null")], "Forbidden"),
            ("GET ~/", &[own, ("host", "localhost.example:7"), ("origin", "")], "Forbidden"),
        ] {
            let evaluated = format!("{:?}", gate.evaluate(&request(&gate, line, changes)));
            assert!(evaluated.starts_with(verdict), "{line} {changes:?}: {evaluated}");
        }
        gate.new_link();
        let after = request(&gate, "GET ~/v1/whoami", &[own]);
        assert_eq!(gate.evaluate(&after), AuthDecision::Unauthenticated);
    }
}
