//! Builds rustls server configurations. Pure.

use std::collections::HashMap;
use std::sync::Arc;

use broker_certificates::provider;
use rustls::crypto::CryptoProvider;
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
    /// For each supported curve, a builder that allows no other key exchange.
    by_curve: HashMap<u16, ConfigBuilder<ServerConfig, WantsVerifier>>,
    resolver: Arc<dyn ResolvesServerCert>,
    ticketer: Ticketer,
    alpn: Vec<Vec<u8>>,
}

impl ServerTemplate {
    /// The error is rustls' own text.
    pub(super) fn new(parts: ServerParts<'_>) -> Result<Arc<Self>, String> {
        let ServerParts { certs, verifier, audience, alpn, versions } = parts;
        let builder = |provider| {
            let clock = certs.tls_context.clock.clone();
            let builder = ServerConfig::builder_with_details(provider, clock);
            builder.with_protocol_versions(versions).map_err(|it| it.to_string())
        };
        let mut by_curve = HashMap::new();
        for &curve in &provider().kx_groups {
            let only = CryptoProvider { kx_groups: vec![curve], ..(*provider()).clone() };
            by_curve.insert(curve.name().into(), builder(Arc::new(only))?);
        }
        let (keys, handshake) = (Arc::clone(&certs.tickets), Arc::default());
        Ok(Arc::new(Self {
            builder: builder(provider())?,
            by_curve,
            resolver: certs.resolver(audience != Audience::Admin),
            ticketer: Ticketer { keys, audience, verifier, handshake },
            alpn: alpn.iter().map(|name| name.to_vec()).collect(),
        }))
    }

    /// The configuration of one connection. Its ticket records that connection's client chain.
    ///
    /// The key exchange uses the first supported of the client's `curves`, if they are known. rustls
    /// would choose P-384, which costs both sides far more CPU time, and often a round trip.
    pub(super) fn for_connection(&self, curves: &[u16]) -> Arc<ServerConfig> {
        let preferred = curves.iter().find_map(|curve| self.by_curve.get(curve));
        let builder = preferred.unwrap_or(&self.builder).clone();
        let handshake = Arc::<Handshake>::default();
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
