//! Builds rustls server configurations. Pure.

use std::sync::Arc;

use broker_certificates::provider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ResolvesServerCert};
use rustls::{ConfigBuilder, ServerConfig, SupportedProtocolVersion, WantsVerifier};

use super::server_certs::ServerCerts;
use super::tickets::{Audience, Handshake, Recording, Ticketer};

/// Session tickets per full handshake. A device needs only one to reconnect.
const TICKETS_PER_HANDSHAKE: usize = 1;

/// The inputs of a server configuration.
pub(super) struct ServerParts<'a> {
    pub(super) certs: &'a ServerCerts,
    /// `None` if no client certificate is requested.
    pub(super) verifier: Option<Arc<dyn ClientCertVerifier>>,
    pub(super) audience: Audience,
    pub(super) alpn: &'a [&'a [u8]],
    pub(super) versions: &'a [&'static SupportedProtocolVersion],
}

/// The settings that all connections of a port share.
#[derive(Debug)]
pub(super) struct ServerTemplate {
    builder: ConfigBuilder<ServerConfig, WantsVerifier>,
    resolver: Arc<dyn ResolvesServerCert>,
    ticketer: Ticketer,
    alpn: Vec<Vec<u8>>,
}

impl ServerTemplate {
    /// The error is rustls' own text.
    pub(super) fn new(parts: ServerParts<'_>) -> Result<Arc<Self>, String> {
        let ServerParts { certs, verifier, audience, alpn, versions } = parts;
        let builder =
            ServerConfig::builder_with_details(provider(), certs.tls_context.clock.clone());
        let (keys, handshake) = (Arc::clone(&certs.tickets), Arc::default());
        Ok(Arc::new(Self {
            builder: builder.with_protocol_versions(versions).map_err(|it| it.to_string())?,
            resolver: certs.resolver(audience != Audience::Admin),
            ticketer: Ticketer { keys, audience, verifier, handshake },
            alpn: alpn.iter().map(|name| name.to_vec()).collect(),
        }))
    }

    /// The configuration of one connection. Its ticket records that connection's client chain.
    pub(super) fn for_connection(&self) -> Arc<ServerConfig> {
        let (builder, handshake) = (self.builder.clone(), Arc::<Handshake>::default());
        let builder = match self.ticketer.verifier.clone() {
            None => builder.with_no_client_auth(),
            Some(inner) => {
                builder.with_client_cert_verifier(Arc::new(Recording(inner, handshake.clone())))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::clone(&self.resolver));
        config.key_log = handshake.clone();
        config.ticketer = Arc::new(Ticketer { handshake, ..self.ticketer.clone() });
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = TICKETS_PER_HANDSHAKE;
        config.alpn_protocols.clone_from(&self.alpn);
        Arc::new(config)
    }
}
