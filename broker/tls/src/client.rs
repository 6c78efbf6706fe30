//! TLS towards servers that this broker asks: the Kubernetes API, etcd. IO: reads files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_certificates::pem::{authorities, certificates, private_key};
use broker_certificates::{ServerCheck, Trust};
use rustls::ClientConfig;

use super::error::TlsError;
use super::files::read;

/// A configuration that trusts the authorities of a file and shows a certificate, if there is one.
///
/// # Errors
/// A file can't be read or used.
pub fn client_config(
    ca_file: &Path,
    identity: Option<&(PathBuf, PathBuf)>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let trust = Trust::of_servers(&authorities(ca_file, &read(ca_file)?)?);
    let shown = match identity {
        None => None,
        Some((chain, key)) => {
            Some((certificates(chain, &read(chain)?)?, private_key(key, &read(key)?)?))
        }
    };
    let config = broker_certificates::client_config(ServerCheck::ChainAndHost(trust.into()), shown);
    config.map(Arc::new).map_err(|fault| {
        let (certificate, key) = identity.cloned().unwrap_or_default();
        TlsError::Pair { certificate, key, reason: fault.to_string() }
    })
}
