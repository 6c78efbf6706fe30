//! HTTP clients for servers outside the cluster: S3, cloud credentials, modules and token issuers. IO.
//!
//! They follow no redirects, and [`describe`] keeps URLs out of their errors.

use std::error::Error;
use std::net::IpAddr;
use std::time::Duration;

use broker_certificates::{ServerCheck, Trust, client_config, describe_tls_error, is_anchor, pem};
use bytes::Bytes;
use http::Uri;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Body, Client, Proxy, Response, redirect};
use tokio::net::lookup_host;
use url::Url;

use crate::error_chain::with_causes;

/// The timeout for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a response's headers, and again for each piece of its body.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_mins(2);

/// Returns the reason if an address is forbidden.
type AddressFilter = fn(IpAddr) -> Option<&'static str>;

/// A client for the origin of `url`. It trusts `ca`, or else the system's CAs.
///
/// `deny` applies to the addresses that a host name resolves to. It sees neither an IP address in
/// the URL, which the caller must check, nor the addresses that a proxy connects to.
pub(crate) fn for_origin(
    url: &Url,
    ca: Option<&[u8]>,
    deny: AddressFilter,
) -> Result<Client, String> {
    // reqwest needs a TLS configuration even for plain HTTP.
    let trust = if url.scheme() == "http" { Trust::from_anchors(Vec::new()) } else { trust(ca)? };
    let tls = client_config(ServerCheck::ChainAndHost(trust.into()), None);
    let builder = Client::builder()
        .tls_backend_preconfigured(tls.map_err(|error| error.to_string())?)
        .redirect(redirect::Policy::none())
        .user_agent("mqtt-operator")
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(READ_TIMEOUT);
    let origin = url.origin().ascii_serialization().parse::<Uri>().map_err(|it| it.to_string())?;
    let builder = match broker_http_proxy::https_proxy(&origin).map_err(|it| it.to_string())? {
        Some(proxy) => builder.proxy(Proxy::https(proxy.to_string()).map_err(describe)?),
        None => builder.no_proxy().dns_resolver(FilteringResolver(deny)),
    };
    builder.build().map_err(describe)
}

/// The cause of a failed request, without its URL.
pub(crate) fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    // The two outer errors say only that a request failed.
    let cause = error.source().map(|inner| inner.source().unwrap_or(inner));
    describe_tls_error(&error).unwrap_or_else(|| with_causes(cause.unwrap_or(&error)))
}

/// Reads a response body of at most `bytes_max`.
pub(crate) async fn read_body(response: Response, bytes_max: usize) -> Result<Bytes, String> {
    match Limited::new(Body::from(response), bytes_max).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => {
            Err(format!("the response exceeds the limit of {} MiB", bytes_max >> 20))
        }
        Err(error) => Err(error.downcast().map_or_else(|it| it.to_string(), |it| describe(*it))),
    }
}

/// The client connects to the addresses that this has checked, so DNS cannot change them in between.
struct FilteringResolver(AddressFilter);

impl Resolve for FilteringResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let deny = self.0;
        Box::pin(async move {
            let addresses = Vec::from_iter(lookup_host((name.as_str(), 0)).await?);
            match addresses.iter().find_map(|address| deny(address.ip())) {
                Some(reason) => Err(reason.into()),
                None => Ok(Box::new(addresses.into_iter()) as Addrs),
            }
        })
    }
}

fn trust(ca: Option<&[u8]>) -> Result<Trust, String> {
    if let Some(text) = ca {
        let anchors = pem::ca_certificates("ca.crt".as_ref(), &pem::strip_boms(text));
        return Ok(Trust::for_servers(&anchors.map_err(|error| error.to_string())?));
    }
    let mut anchors = rustls_native_certs::load_native_certs().certs;
    anchors.retain(is_anchor);
    if anchors.is_empty() {
        return Err("no system CAs found: add ca.crt to the Secret".to_owned());
    }
    Trust::strict(&anchors).map_err(|fault| fault.to_string())
}

#[cfg(test)]
mod tests {
    use axum::response::Redirect;

    use super::*;

    /// The URL of a server that redirects every request to itself.
    async fn redirecting_server() -> Url {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://localhost:{}/?key=secret", listener.local_addr().unwrap().port());
        let routes = axum::Router::new().fallback(async || Redirect::temporary("/next"));
        tokio::spawn(axum::serve(listener, routes).into_future());
        url.parse().unwrap()
    }

    #[tokio::test]
    async fn the_filter_applies_to_the_resolved_addresses_of_a_name() {
        let url = redirecting_server().await;
        let client = for_origin(&url, None, |it| it.is_loopback().then_some("denied")).unwrap();
        let message = describe(client.get(url).send().await.unwrap_err());
        assert!(message.ends_with("denied") && !message.contains("secret"), "{message}");
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed() {
        let url = redirecting_server().await;
        let response = for_origin(&url, None, |_| None).unwrap().get(url).send().await.unwrap();
        assert_eq!(response.status(), 307);
    }
}
