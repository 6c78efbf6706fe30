//! Mutual TLS between brokers: the configurations of both directions. Pure.

mod verifier;

use std::fmt;
use std::sync::Arc;

use broker_certificates::{Fault, PairFault, Trust, certified_key, provider};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use verifier::PeerVerifier;
pub use verifier::{CertificateNames, alert_received, certificate_names, refused_certificate};

/// What follows the cluster's identity in the name that every peer certificate carries.
const PEER_SUFFIX: &str = ".peer.dunlin";

/// The DNS name in every peer certificate of a cluster: its identity in lower case.
#[must_use]
pub fn peer_server_name(cluster_id: &str) -> String {
    format!("{}{PEER_SUFFIX}", cluster_id.to_ascii_lowercase())
}

/// TLS of the peer links: what this node shows and whom it trusts, in both directions.
#[derive(Clone)]
pub struct PeerTls {
    /// For links that this node dials.
    pub client: Arc<ClientConfig>,
    /// For links that it accepts.
    pub server: Arc<ServerConfig>,
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerTls")
    }
}

/// Certificates, key and trust anchors make no TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum PeerTlsError {
    /// Certificate and key don't belong together, or the provider can't use them.
    #[error("the peer certificate and its key can't be used together: {0}")]
    Pair(#[from] PairFault),
    /// The trust anchors make no verifier.
    #[error("a trust anchor of peers {0}")]
    Anchors(#[from] Fault),
}

impl PeerTls {
    /// Builds both configurations.
    ///
    /// `chain` is this broker's peer certificate with its intermediates, `key` its key, `anchors`
    /// what peers' certificates must lead to (the peer intermediate alone).
    ///
    /// # Errors
    /// `Pair` when key and certificate don't belong together, `Anchors` when one can't be read.
    pub fn new(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        anchors: &[CertificateDer<'_>],
    ) -> Result<Self, PeerTlsError> {
        const TLS13: &str = "ring has ciphers for TLS 1.3";
        let peers = Arc::new(PeerVerifier(Trust::strict(anchors)?));
        let shown = Arc::new(SingleCertAndKey::from(certified_key(chain, key)?));
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect(TLS13)
            .dangerous()
            .with_custom_certificate_verifier(peers.clone())
            .with_client_cert_resolver(shown.clone());
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect(TLS13)
            .with_client_cert_verifier(peers)
            .with_cert_resolver(shown);
        // Links are few and long: tickets would only be bytes.
        server.send_tls13_tickets = 0;
        Ok(Self { client: Arc::new(client), server: Arc::new(server) })
    }
}
