//! Records what a ticket must know about one handshake, through rustls's public callbacks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use broker_process::poison_free_lock::lock;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, KeyLog, SignatureScheme};

use super::session::Chain;

/// The key log label of a secret that only TLS 1.3 has.
const TLS13_LABEL: &str = "CLIENT_HANDSHAKE_TRAFFIC_SECRET";

/// The observed facts of one handshake.
#[derive(Debug, Default)]
pub(crate) struct Handshake {
    /// Each chain that was verified, or accepted from a ticket. The session has one of them, if any.
    chains: Mutex<Vec<Chain>>,
    is_tls13: AtomicBool,
}

impl Handshake {
    pub(super) fn record_chain(&self, chain: Chain) {
        let mut chains = lock(&self.chains);
        if !chains.contains(&chain) {
            chains.push(chain);
        }
    }

    pub(super) fn chains(&self) -> Vec<Chain> {
        lock(&self.chains).clone()
    }

    pub(super) fn is_tls13(&self) -> bool {
        self.is_tls13.load(Ordering::Relaxed)
    }
}

/// Reads only the label, which shows the protocol version. The secret is not kept.
impl KeyLog for Handshake {
    fn will_log(&self, label: &str) -> bool {
        label == TLS13_LABEL
    }

    fn log(&self, label: &str, _: &[u8], _: &[u8]) {
        self.is_tls13.fetch_or(label == TLS13_LABEL, Ordering::Relaxed);
    }
}

/// A verifier that records the chain that it accepts.
#[derive(Debug)]
pub(crate) struct Recording(pub(crate) Arc<dyn ClientCertVerifier>, pub(crate) Arc<Handshake>);

impl ClientCertVerifier for Recording {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.0.verify_client_cert(leaf, sent, now)?;
        self.1.record_chain(
            [leaf].into_iter().chain(sent).map(|der| der.clone().into_owned()).collect(),
        );
        Ok(verified)
    }

    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
