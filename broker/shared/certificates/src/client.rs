//! TLS client configuration.

use std::sync::Arc;

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, Error};

use crate::key::{KeyPairError, certified_key};
use crate::parsed::{Purpose, unix_seconds};
use crate::signature::provider;
use crate::trust::Trust;

/// A certificate chain and the private key of its leaf.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// How a server is verified, beyond possession of its private key.
#[derive(Debug, Clone)]
pub enum ServerCheck {
    /// No further verification.
    Nothing,
    /// Verify the chain.
    Chain(Arc<Trust>),
    /// Verify the chain and the hostname.
    ChainAndHost(Arc<Trust>),
}

/// Builds a client configuration for TLS 1.2 and 1.3.
///
/// # Errors
/// The `identity` is unusable.
pub fn client_config(
    check: ServerCheck,
    identity: Option<Identity>,
) -> Result<ClientConfig, KeyPairError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring has ciphers for both versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(check));
    let Some((chain, key)) = identity else { return Ok(builder.with_no_client_auth()) };
    let shown = SingleCertAndKey::from(certified_key(chain, key)?);
    Ok(builder.with_client_cert_resolver(Arc::new(shown)))
}

impl ServerCertVerifier for ServerCheck {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let now = unix_seconds(now);
        match self {
            Self::Nothing => {}
            Self::Chain(trust) => trust.verify(certificate, sent, Purpose::Server, now)?,
            Self::ChainAndHost(trust) => trust.verify_host(certificate, sent, host, now)?,
        }
        Ok(ServerCertVerified::assertion())
    }

    crate::verify_signatures!();
}
