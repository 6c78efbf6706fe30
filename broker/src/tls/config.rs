//! rustls configurations from certificates, keys and anchors. Pure.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys, ServerConfig, SupportedProtocolVersion};

use super::facts::Facts;
use super::key::{USABLE, unusable_key};
use super::shown::Shown;
use super::tickets::{Audience, Ticketer};

/// Session tickets sent after a full handshake: a device reconnects once at a time.
const TICKETS_PER_HANDSHAKE: usize = 1;

/// The one place that names the cryptography in use.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// What a server shows, and whom it asks.
pub(super) struct ServerParts<'a> {
    pub(super) shown: &'a Shown,
    /// `None`: it asks for no certificate.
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

/// A server's certificate with its chain, and the key.
///
/// # Errors
/// Why they can't be used together.
pub(super) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, String> {
    let unusable = chain.first().and_then(unusable_key);
    let key = provider().key_provider.load_private_key(key).map_err(|error| match &unusable {
        Some(kind) => format!("the key is {kind}, which can't be used: {USABLE}"),
        None => error.to_string(),
    })?;
    let certified = CertifiedKey::new(chain, key);
    let public = match certified.keys_match() {
        Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => return Ok(certified),
        // What webpki can't read may be shown all the same.
        Err(_) => certified.key.public_key(),
    };
    let fits = |certificate: &CertificateDer<'static>| match (Facts::of(certificate), &public) {
        (Some(facts), Some(public)) => facts.key == public.as_ref(),
        _ => false,
    };
    match certified.cert.iter().position(fits) {
        Some(0) => Ok(certified),
        Some(at) => Err(format!(
            "the key is that of certificate {} in the file: put that one first, and those of its issuers \
             behind it",
            at + 1
        )),
        None => Err("the key is that of another certificate: write the certificate together with the key that \
             it was issued for"
            .to_owned()),
    }
}
