//! Client and server configurations for mutual TLS between brokers. Pure.

mod verifier;

use std::fmt;
use std::sync::Arc;

use broker_certificates::{ChainError, KeyPairError, Trust, certified_key, provider};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use verifier::PeerVerifier;
pub use verifier::{CertificateNames, alert_received, certificate_names, refused_certificate};

/// Appended to the cluster ID to form the DNS name in peer certificates.
const PEER_SUFFIX: &str = ".peer.dunlin";

/// The DNS name in a cluster's peer certificates, based on the lower-case cluster ID.
#[must_use]
pub fn peer_server_name(cluster_id: &str) -> String {
    format!("{}{PEER_SUFFIX}", cluster_id.to_ascii_lowercase())
}

/// The TLS configurations for outbound and inbound peer links.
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

/// An error building the peer TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum PeerTlsError {
    /// The certificate and key do not match, or the crypto provider does not support them.
    #[error("the peer certificate and its key can't be used together: {0}")]
    Pair(#[from] KeyPairError),
    /// No verifier can be built from the trust anchors.
    #[error("a peer trust anchor {0}")]
    Anchors(#[from] ChainError),
}

impl PeerTls {
    /// Builds both configurations.
    ///
    /// `chain` is this broker's peer certificate with its intermediates, and `key` its private key.
    /// Peer certificates must chain to `anchors` (only the peer intermediate CA).
    ///
    /// # Errors
    /// `Pair` if the key and certificate do not match; `Anchors` if an anchor cannot be parsed.
    pub fn new(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        anchors: &[CertificateDer<'_>],
    ) -> Result<Self, PeerTlsError> {
        const TLS13: &str = "ring has ciphers for TLS 1.3";
        let peers = Arc::new(PeerVerifier::new(Trust::strict(anchors)?, &chain));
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
        // Peer links are few and long-lived, so tickets have no benefit.
        server.send_tls13_tickets = 0;
        Ok(Self { client: Arc::new(client), server: Arc::new(server) })
    }
}
