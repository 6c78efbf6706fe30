//! HTTP downloads of modules. IO.
//!
//! The author of an MqttExtension chooses the server. So messages never quote a response or more of
//! a URL than its host, and link-local addresses, where clouds serve credentials, are blocked.

use std::net::IpAddr;

use broker_extension::MODULE_BYTES_MAX;
use http::{HeaderMap, StatusCode, header};
use operator_core::kinds::Access;
use operator_core::policy::Problem;
use reqwest::Response;
use url::{Host, Origin, Url};

use super::failed;
use crate::http_client;

const REDIRECTS_MAX: usize = 5;
const LINK_LOCAL: &str =
    "the operator does not fetch from a link-local address: specify another host";

/// The requests of one attempt.
pub(super) struct Web<'a> {
    access: &'a Access,
    /// Whether the spec's own URL is a loopback address.
    is_on_loopback: bool,
    /// The origin of that URL.
    origin: Origin,
}

/// The final response after redirects.
pub(super) struct Reply {
    pub(super) url: Url,
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    /// It is empty unless the status is one of success.
    pub(super) body: Vec<u8>,
}

impl Reply {
    /// The body of a success.
    pub(super) fn into_success_body(self, advice: &str) -> Result<Vec<u8>, Problem> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let advice = match self.status.as_u16() {
            429 => "its rate limit is reached, so the operator retries later",
            500.. => "the operator retries later",
            _ => advice,
        };
        Err(failed(format!("{} returned {}: {advice}", self.url.authority(), self.status)))
    }
}

/// The content at a URL.
pub(super) async fn download(url: &str, access: &Access) -> Result<Vec<u8>, Problem> {
    let url = parse(url)?;
    let reply = Web::new(&url, access).get(&url, "*/*", None, MODULE_BYTES_MAX).await?;
    reply.into_success_body("check the URL, which must not require authentication")
}

pub(super) fn parse(url: &str) -> Result<Url, Problem> {
    Url::parse(url).map_err(|error| failed(format!("a URL is malformed: {error}")))
}

impl<'a> Web<'a> {
    /// `first` is the URL in the spec.
    pub(super) fn new(first: &Url, access: &'a Access) -> Self {
        Self { access, is_on_loopback: is_loopback(first), origin: first.origin() }
    }

    /// Follows redirects. Only the origin of `first` gets the `authorization`.
    pub(super) async fn get(
        &self,
        first: &Url,
        accept: &str,
        authorization: Option<&str>,
        bytes_max: usize,
    ) -> Result<Reply, Problem> {
        let mut url = first.clone();
        for _ in 0..=REDIRECTS_MAX {
            let host = url.host_str().unwrap_or_default().to_owned();
            let at = |why: String| failed(format!("{host:.253}: {why}"));
            let authorization = authorization.filter(|_| url.origin() == first.origin());
            let response = self.send(&url, accept, authorization).await.map_err(at)?;
            let (status, headers) = (response.status(), response.headers().clone());
            let location = headers.get(header::LOCATION).filter(|_| status.is_redirection());
            if let Some(next) = location.and_then(|next| url.join(next.to_str().ok()?).ok()) {
                url = next;
                continue;
            }
            let body = match status.is_success() {
                true => http_client::read_body(response, bytes_max).await.map_err(at)?.into(),
                false => Vec::new(),
            };
            return Ok(Reply { url, status, headers, body });
        }
        Err(failed(format!("the server redirects more than {REDIRECTS_MAX} times")))
    }

    fn check(&self, url: &Url) -> Result<(), &'static str> {
        let is_plain_allowed =
            self.access.allows_plaintext || (self.is_on_loopback && is_loopback(url));
        match url.scheme() {
            _ if address(url).is_some_and(is_link_local) => Err(LINK_LOCAL),
            _ if !url.username().is_empty() || url.password().is_some() => {
                Err("the URL must not contain credentials")
            }
            "https" => Ok(()),
            "http" if is_plain_allowed => Ok(()),
            _ => Err("use https, or set module.acknowledgePlaintext for plain HTTP"),
        }
    }

    async fn send(
        &self,
        url: &Url,
        accept: &str,
        authorization: Option<&str>,
    ) -> Result<Response, String> {
        self.check(url)?;
        let ca = self.access.ca.as_deref();
        match send_trusting(ca, url, accept, authorization).await {
            // A server with a private CA may redirect to an object store with a public one.
            Err(why) if ca.is_some() && url.origin() != self.origin => {
                send_trusting(None, url, accept, authorization).await.or(Err(why))
            }
            result => result,
        }
    }
}

async fn send_trusting(
    ca: Option<&[u8]>,
    url: &Url,
    accept: &str,
    authorization: Option<&str>,
) -> Result<Response, String> {
    let deny = |address| is_link_local(address).then_some(LINK_LOCAL);
    let client = http_client::for_origin(url, ca, deny)?;
    let mut request = client.get(url.clone()).header(header::ACCEPT, accept);
    if let Some(authorization) = authorization {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    request.send().await.map_err(http_client::describe)
}

fn address(url: &Url) -> Option<IpAddr> {
    match url.host()? {
        Host::Domain(_) => None,
        Host::Ipv4(address) => Some(address.into()),
        Host::Ipv6(address) => Some(address.into()),
    }
}

pub(super) fn is_loopback(url: &Url) -> bool {
    url.host_str() == Some("localhost") || address(url).is_some_and(|it| it.is_loopback())
}

/// With IPv6, AWS has a private range for the same services.
fn is_link_local(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => {
            address.is_unicast_link_local() || address.segments()[..2] == [0xfd00, 0xec2]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It opens no socket.
    fn allows(first: &str, next: &str, allows_plaintext: bool) -> bool {
        let access = Access { ca: None, allows_plaintext };
        Web::new(&parse(first).unwrap(), &access).check(&parse(next).unwrap()).is_ok()
    }

    #[test]
    fn plain_http_needs_an_acknowledgement_or_a_spec_that_names_loopback() {
        let (secure, plain, own) = ("https://a.example", "http://a.example", "http://[::1]:80");
        assert!(allows(secure, secure, false) && allows(plain, plain, true));
        assert!(allows("http://localhost", own, false));
        assert!(!allows(plain, plain, false) && !allows(own, plain, false));
        assert!(!allows(secure, plain, false) && !allows(secure, own, false));
        for never in ["file:///a", "https://u:p@a.example", "https://[fe80::7]"] {
            assert!(!allows(secure, never, true), "{never}");
        }
    }
}
