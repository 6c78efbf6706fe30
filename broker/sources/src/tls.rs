//! TLS towards a source.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use broker_config::{RemoteTls, TlsMode};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use zeroize::Zeroizing;

use crate::failure::{Failure, Result};
use crate::files;

type Certificates = Vec<CertificateDer<'static>>;

static SYSTEM: LazyLock<Certificates> = LazyLock::new(|| {
    let mut found = rustls_native_certs::load_native_certs().certs;
    found.retain(|anchor| RootCertStore::empty().add(anchor.clone()).is_ok());
    found
});

/// The certificates that the server's own must lead to. The list is empty on a system without any,
/// such as the broker's image. Mozilla's list applies then.
pub(crate) async fn anchors(tls: &RemoteTls) -> Result<Certificates> {
    match &tls.ca_file {
        Some(path) => certificates(path).await,
        None => Ok(SYSTEM.clone()),
    }
}

/// The certificates of `ca_file` and of the files in `folder`. The folder may hold other files too.
async fn anchors_with(tls: &RemoteTls, folder: &Path) -> Result<Certificates> {
    let located = |error| Failure::from(error).at(folder.display());
    let mut found = if tls.ca_file.is_some() { anchors(tls).await? } else { Vec::new() };
    let mut entries = tokio::fs::read_dir(folder).await.map_err(located)?;
    while let Some(entry) = entries.next_entry().await.map_err(located)? {
        found.extend(certificates(&entry.path()).await.unwrap_or_default());
    }
    if found.is_empty() { Err(not_pem(folder, "certificates")) } else { Ok(found) }
}

async fn certificates(path: &Path) -> Result<Certificates> {
    let text = files::text(path).await?;
    let found: Option<Certificates> =
        CertificateDer::pem_slice_iter(text.as_bytes()).map(Result::ok).collect();
    found.filter(|found| !found.is_empty()).ok_or_else(|| not_pem(path, "certificates"))
}

fn not_pem(path: &Path, expected: &str) -> Failure {
    Failure::Source(format!("{} must hold {expected} in PEM", path.display()))
}

/// The settings of one connection. [`TlsMode::Disable`] verifies fully, for URLs that demand TLS.
pub async fn client_config(tls: &RemoteTls) -> Result<ClientConfig> {
    client_config_with(tls, None).await
}

/// Like [`client_config`]. The certificates in `ca_dir` take the place of the system's.
pub async fn client_config_with(tls: &RemoteTls, ca_dir: Option<&Path>) -> Result<ClientConfig> {
    let provider = crypto::ring::default_provider();
    let algorithms = provider.signature_verification_algorithms;
    let builder = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?;
    let mut roots = None;
    if tls.mode != TlsMode::Require {
        let roots = roots.insert(RootCertStore::empty());
        let anchors = match ca_dir {
            Some(folder) => anchors_with(tls, folder).await?,
            None => anchors(tls).await?,
        };
        if anchors.is_empty() {
            roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        }
        roots.add_parsable_certificates(anchors);
    }
    let builder = match roots {
        Some(roots) if tls.mode != TlsMode::VerifyCa => builder.with_root_certificates(roots),
        roots => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyName { roots, algorithms })),
    };
    let (Some(chain), Some(key)) = (&tls.certificate_file, &tls.key_file) else {
        return Ok(builder.with_no_client_auth());
    };
    let text = Zeroizing::new(files::text(key).await?);
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| not_pem(key, "a key"))?;
    Ok(builder.with_client_auth_cert(certificates(chain).await?, key)?)
}

/// Accepts a certificate for any name. Without `roots` it accepts any issuer too.
#[derive(Debug)]
struct AnyName {
    roots: Option<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let leaf = ParsedCertificate::try_from(leaf)?;
            verify_server_cert_signed_by_trust_anchor(
                &leaf,
                roots,
                chain,
                now,
                self.algorithms.all,
            )?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
