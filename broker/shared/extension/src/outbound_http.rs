//! Outbound HTTP requests of guests: allowlist checks and redirect handling.

use broker_config::parse_http_server;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, LOCATION, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use url::{Position, Url};

use crate::event::{decode_pairs, utf8};
use crate::one_line;

/// Maximum size of a request or response body.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Maximum size of the URL, and of all headers.
const HEAD_BYTES_MAX: usize = 16 << 10;
const REDIRECTS_MAX: u8 = 3;

/// A server that an extension may call.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Server {
    /// Whether the connection uses TLS.
    pub has_tls: bool,
    /// Its name in lower case, or its address without brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The `Host` header.
    pub authority: String,
}

/// An HTTP request to an allowed server.
#[derive(Debug, Clone)]
pub struct Request {
    /// The destination.
    pub server: Server,
    /// Its method.
    pub method: Method,
    url: Url,
    /// The guest's headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Vec<u8>,
    redirects: u8,
}

/// An HTTP response.
#[derive(Debug, Clone, Default)]
pub struct Response {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Vec<u8>,
}

/// The server of a URL, if it is among the `allowed` ones.
fn allowed_server(url: &Url, allowed: &[String]) -> Result<Server, String> {
    let (has_tls, port) = (url.scheme() == "https", url.port_or_known_default().unwrap_or(0));
    if !(has_tls || url.scheme() == "http")
        || !url.username().is_empty()
        || url.password().is_some()
    {
        return Err(
            "the URL must begin with https:// or http://, and contain no credentials".into()
        );
    }
    let bracketed = url.host_str().unwrap_or_default();
    let host = bracketed.trim_matches(['[', ']']);
    let mut entries = allowed.iter().filter_map(|entry| parse_http_server(entry));
    if !entries.any(|it| (it.0, it.2) == (has_tls, port) && it.1.eq_ignore_ascii_case(host)) {
        let scheme = if has_tls { "" } else { "http://" };
        let entry = one_line(format!("{scheme}{bracketed}:{port}").as_bytes(), 300);
        return Err(format!("{entry} is not listed in allow.http"));
    }
    let authority = url[Position::BeforeHost..Position::AfterPort].to_owned();
    Ok(Server { has_tls, host: host.to_owned(), port, authority })
}

impl Request {
    /// Validates a guest's request.
    pub(crate) fn new(
        [method, url, list, body]: [&[u8]; 4],
        allowed: &[String],
    ) -> Result<Self, String> {
        if body.len() > BODY_BYTES_MAX || method.len() + url.len() + list.len() > HEAD_BYTES_MAX {
            return Err(
                "a request is limited to 16 KiB of URL and headers, and a 1 MiB body".into()
            );
        }
        let url =
            Url::parse(utf8(url, "URL")?).map_err(|why| format!("the URL is invalid: {why}"))?;
        let server = allowed_server(&url, allowed)?;
        let method = Method::from_bytes(method).ok().filter(|method| method != Method::CONNECT);
        let method = method.ok_or("the method is invalid: use one such as GET or POST")?;
        let mut headers = HeaderMap::new();
        for (name, value) in decode_pairs(list, "headers")? {
            let invalid = || format!("the header {:?} is invalid", one_line(name.as_bytes(), 100));
            let name = HeaderName::try_from(name).map_err(|_| invalid())?;
            if [HOST, CONTENT_LENGTH, TRANSFER_ENCODING, CONNECTION, UPGRADE].contains(&name) {
                return Err(format!("the broker sets the header {name}: omit it"));
            }
            headers.append(name, HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?);
        }
        Ok(Self { server, method, url, headers, body: body.to_vec(), redirects: 0 })
    }

    /// The path and the query.
    #[must_use]
    pub fn target(&self) -> &str {
        &self.url[Position::BeforePath..Position::AfterQuery]
    }

    /// The request that follows a redirect; `None` if the response is final.
    pub(crate) fn follow_redirect(
        mut self,
        response: &Response,
        allowed: &[String],
    ) -> Result<Option<Self>, String> {
        let location = response.headers.get(LOCATION).filter(|_| response.status.is_redirection());
        let Some(location) = location else { return Ok(None) };
        let from = self.server.authority.clone();
        let url = location.to_str().ok().and_then(|location| self.url.join(location).ok());
        let url = url.ok_or_else(|| format!("{from} redirects to an invalid URL"))?;
        let server =
            allowed_server(&url, allowed).map_err(|why| format!("{from} redirects, but {why}"))?;
        if self.redirects == REDIRECTS_MAX {
            return Err(format!("{from} redirects more than {REDIRECTS_MAX} times"));
        }
        // Any header may hold a credential that was meant for the first server.
        if server != self.server {
            self.headers.clear();
        }
        if !matches!(response.status.as_u16(), 307 | 308) && self.method != Method::HEAD {
            (self.method, self.body) = (Method::GET, Vec::new());
        }
        Ok(Some(Self { server, url, redirects: self.redirects + 1, ..self }))
    }
}
