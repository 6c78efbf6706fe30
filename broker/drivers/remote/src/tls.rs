//! TLS client configuration for external systems.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use broker_certificates::{Identity, ServerCheck, Trust, is_anchor, pem};
use broker_config::{RemoteTls, TlsMode};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;
use zeroize::Zeroizing;

use crate::failure::{Failure, Result};

type Certificates = Vec<CertificateDer<'static>>;

static SYSTEM: LazyLock<Certificates> = LazyLock::new(|| {
    let mut found = rustls_native_certs::load_native_certs().certs;
    found.retain(is_anchor);
    found
});

/// Strict verification suffices: public CAs use subjectAltName, and none is a pinned leaf.
static PUBLIC: LazyLock<Arc<Trust>> = LazyLock::new(|| {
    Arc::new(match Trust::strict(&SYSTEM) {
        Ok(trust) if !SYSTEM.is_empty() => trust,
        _ => Trust::from_anchors(webpki_roots::TLS_SERVER_ROOTS.to_vec()),
    })
});

/// Returns the trust anchors for verifying the server. The list is empty on a system without any,
/// such as the broker image; Mozilla's roots then apply.
pub async fn anchors(tls: &RemoteTls) -> Result<Certificates> {
    match &tls.ca_file {
        Some(path) => read_ca_file(path).await,
        None => Ok(SYSTEM.clone()),
    }
}

/// Reads the certificates in `ca_file` and `dir`. The directory may also contain other files.
async fn anchors_with(tls: &RemoteTls, dir: &Path) -> Result<Certificates> {
    let located = |error| Failure::from(error).context(dir.display());
    let mut found = if tls.ca_file.is_some() { anchors(tls).await? } else { Vec::new() };
    let mut entries = tokio::fs::read_dir(dir).await.map_err(located)?;
    while let Some(entry) = entries.next_entry().await.map_err(located)? {
        found.extend(read_ca_file(&entry.path()).await.unwrap_or_default());
    }
    let none = || Failure::Source(format!("{} must contain PEM certificates", dir.display()));
    if found.is_empty() { Err(none()) } else { Ok(found) }
}

async fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    let (mut bytes, max) = (Zeroizing::new(Vec::new()), pem::FILE_BYTES_MAX);
    let read = async { File::open(path).await?.take(max + 1).read_to_end(&mut bytes).await };
    if read.await.map_err(|error| Failure::from(error).context(path.display()))? as u64 > max {
        return Err(
            Failure::Source(format!("the file is longer than {max} bytes")).context(path.display())
        );
    }
    Ok(pem::to_ascii(bytes))
}

async fn read_ca_file(path: &Path) -> Result<Certificates> {
    Ok(pem::ca_certificates(path, &read(path).await?)?)
}

async fn identity(tls: &RemoteTls) -> Result<Option<Identity>> {
    let (Some(chain), Some(key)) = (&tls.certificate_file, &tls.key_file) else { return Ok(None) };
    let chain = pem::certificates(chain, &read(chain).await?)?;
    Ok(Some((chain, pem::private_key(key, &read(key).await?)?)))
}

async fn trust(tls: &RemoteTls, ca_dir: Option<&Path>) -> Result<Arc<Trust>> {
    let anchors = match (ca_dir, &tls.ca_file) {
        (Some(dir), _) => anchors_with(tls, dir).await?,
        (None, Some(file)) => read_ca_file(file).await?,
        (None, None) => return Ok(Arc::clone(&PUBLIC)),
    };
    Ok(Arc::new(Trust::for_servers(&anchors)))
}

/// The settings of one connection. [`TlsMode::Disable`] verifies fully, for URLs that demand TLS.
pub async fn client_config(tls: &RemoteTls) -> Result<ClientConfig> {
    client_config_with(tls, None).await
}

/// Like [`client_config`], but the certificates in `ca_dir` replace the system roots.
pub async fn client_config_with(tls: &RemoteTls, ca_dir: Option<&Path>) -> Result<ClientConfig> {
    let check = match tls.mode {
        TlsMode::Require => ServerCheck::Nothing,
        TlsMode::VerifyCa => ServerCheck::Chain(trust(tls, ca_dir).await?),
        TlsMode::VerifyFull | TlsMode::Disable => {
            ServerCheck::ChainAndHost(trust(tls, ca_dir).await?)
        }
    };
    broker_certificates::client_config(check, identity(tls).await?).map_err(|fault| {
        Failure::from(fault).context(tls.key_file.clone().unwrap_or_default().display())
    })
}
