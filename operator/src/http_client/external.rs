//! Requests by URL to servers outside the cluster. IO.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_certificates::{ServerCheck, Trust, client_config, describe_tls_error, is_anchor, pem};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _, select_ok};
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use rustls::ClientConfig;
use tokio::net::{TcpStream, lookup_host};

use super::HttpClient;
use super::dial::{Dial, Endpoint, Wire};
use crate::error_chain::with_causes;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a host's next address is tried in parallel, as in RFC 8305.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the reason if an address is forbidden.
type AddressFilter = fn(IpAddr) -> Option<&'static str>;

impl HttpClient {
    /// A client for URLs with the scheme of `url`. It trusts `ca`, or else the system's CAs.
    pub(crate) fn external(
        url: &str,
        ca: Option<&[u8]>,
        deny: AddressFilter,
    ) -> Result<Self, String> {
        let tls = (!url.starts_with("http:")).then(|| tls_config(ca)).transpose()?;
        let dial = Filtered { deny, may_use_proxy: tls.is_some() };
        Ok(Self::new(tls.map(Arc::new), Arc::new(dial), CONNECT_TIMEOUT))
    }

    /// Sends a request whose URI is absolute.
    pub(crate) async fn fetch(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, String> {
        let uri = request.uri().clone();
        let host = uri.host().unwrap_or_default();
        let name = uri.port_u16().map_or(host.to_owned(), |port| format!("{host}:{port}"));
        let value = HeaderValue::from_str(&name).map_err(|error| with_causes(&error))?;
        request.headers_mut().insert(header::HOST, value);
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let host = host.trim_matches(['[', ']']).to_owned();
        let port = uri.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let endpoint = Endpoint { name, server_name: host.clone(), host, port };
        let response = self.send(&endpoint, request).await;
        response.map_err(|error| describe_tls_error(&error).unwrap_or_else(|| with_causes(&error)))
    }
}

/// Connects to the addresses that it has checked, so DNS cannot change them in between.
#[derive(Debug)]
struct Filtered {
    deny: AddressFilter,
    /// A proxy resolves names itself, so it is used only where TLS verifies the server.
    may_use_proxy: bool,
}

impl Dial for Filtered {
    fn dial<'a>(&'a self, to: &'a Endpoint) -> BoxFuture<'a, io::Result<Box<dyn Wire>>> {
        Box::pin(async move {
            if self.may_use_proxy
                && let Some(tunnel) = broker_http_proxy::tunnel(&to.host, to.port).await?
            {
                return Ok(Box::new(tunnel) as Box<dyn Wire>);
            }
            let (mut attempts, mut delays) = (Vec::new(), [Duration::ZERO; 2]);
            for address in lookup_host((to.host.as_str(), to.port)).await? {
                if let Some(reason) = (self.deny)(address.ip()) {
                    return Err(io::Error::other(reason));
                }
                // IPv4 and IPv6 don't wait for each other.
                let delay = &mut delays[usize::from(address.is_ipv6())];
                attempts.push(
                    tokio::time::sleep(*delay).then(move |()| TcpStream::connect(address)).boxed(),
                );
                *delay += ATTEMPT_DELAY;
            }
            if attempts.is_empty() {
                return Err(io::Error::other("the host has no address"));
            }
            Ok(Box::new(select_ok(attempts).await?.0) as Box<dyn Wire>)
        })
    }
}

fn tls_config(ca: Option<&[u8]>) -> Result<ClientConfig, String> {
    let trust = match ca {
        Some(text) => {
            let anchors = pem::ca_certificates("ca.crt".as_ref(), &pem::strip_boms(text));
            Trust::for_servers(&anchors.map_err(|error| error.to_string())?)
        }
        None => {
            let mut anchors = rustls_native_certs::load_native_certs().certs;
            anchors.retain(is_anchor);
            if anchors.is_empty() {
                return Err("no system CAs found: add ca.crt to the Secret".to_owned());
            }
            Trust::strict(&anchors).map_err(|fault| fault.to_string())?
        }
    };
    client_config(ServerCheck::ChainAndHost(trust.into()), None).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_filter_applies_to_the_resolved_addresses_of_a_name() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (host, port) = (String::from("localhost"), server.local_addr().unwrap().port());
        let to = Endpoint { name: host.clone(), server_name: host.clone(), host, port };
        let filtered =
            Filtered { deny: |it| it.is_loopback().then_some("denied"), may_use_proxy: false };
        let denied = filtered.dial(&to).await;
        assert_eq!(denied.err().unwrap().to_string(), "denied");
    }
}
