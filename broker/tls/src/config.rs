//! Builds rustls server configurations. Pure.

use std::sync::Arc;

use broker_certificates::provider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ServerConfig, SupportedProtocolVersion};

use super::server_certs::ServerCerts;
use super::tickets::{Audience, Ticketer};

/// Session tickets per full handshake. A device needs only one to reconnect.
const TICKETS_PER_HANDSHAKE: usize = 1;

/// The inputs of a server configuration.
pub(super) struct ServerParts<'a> {
    pub(super) shown: &'a ServerCerts,
    /// `None` if no client certificate is requested.
    pub(super) verifier: Option<Arc<dyn ClientCertVerifier>>,
    pub(super) audience: Audience,
    pub(super) alpn: &'a [&'a [u8]],
    pub(super) versions: &'a [&'static SupportedProtocolVersion],
}

/// Builds the configuration; the error is rustls' own text.
pub(super) fn server_config(parts: ServerParts<'_>) -> Result<Arc<ServerConfig>, String> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(parts.versions)
        .map_err(|e| e.to_string())?;
    let ServerParts { shown, verifier, audience, .. } = parts;
    let builder = match verifier.clone() {
        None => builder.with_no_client_auth(),
        Some(verifier) => builder.with_client_cert_verifier(verifier),
    };
    let mut config = builder.with_cert_resolver(shown.resolver(audience != Audience::Admin));
    config.time_provider = shown.surroundings.clock.clone();
    config.ticketer = Arc::new(Ticketer { keys: Arc::clone(&shown.tickets), audience, verifier });
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = TICKETS_PER_HANDSHAKE;
    config.alpn_protocols = parts.alpn.iter().map(|name| name.to_vec()).collect();
    Ok(Arc::new(config))
}
