//! The operator's client certificate and trusted CA for the admin API.

use std::path::Path;
use std::sync::Arc;

use broker_certificates::{KeyPairError, ServerCheck, Trust, client_config, pem};
use operator_pki::SecretData;
use rustls::ClientConfig;

/// The operator's TLS client configuration for one cluster. `Debug` omits the contents.
#[derive(Clone)]
pub struct AdminIdentity {
    config: Arc<ClientConfig>,
}

/// Why the operator's certificate can't be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// An entry is missing or damaged.
    #[error("{entry} of the operator's certificate is unusable: {problem}")]
    Entry {
        /// The entry of the Secret.
        entry: &'static str,
        /// A description of the problem.
        problem: String,
    },
    /// The certificate and key are not a valid pair.
    #[error("cannot use the operator's certificate")]
    Tls {
        /// The cause.
        source: KeyPairError,
    },
}

impl std::fmt::Debug for AdminIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AdminIdentity")
    }
}

impl AdminIdentity {
    /// Loads `tls.crt`, `tls.key` and `ca.crt`, the only trusted CA, from a Secret.
    ///
    /// # Errors
    /// [`IdentityError`]: an entry is missing, invalid, or does not match the others.
    pub fn from_secret_data(data: &SecretData) -> Result<Self, IdentityError> {
        Self::new(data, true)
    }

    /// An identity that trusts the same CA but presents no client certificate.
    pub(crate) fn anonymous(data: &SecretData) -> Result<Self, IdentityError> {
        Self::new(data, false)
    }

    fn new(data: &SecretData, has_certificate: bool) -> Result<Self, IdentityError> {
        let mut config = tls_config(data, has_certificate)?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self { config: Arc::new(config) })
    }

    pub(super) fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }
}

/// A client that trusts the Secret's `ca.crt`, and presents its `tls.crt` if `has_certificate`.
pub(crate) fn tls_config(
    data: &SecretData,
    has_certificate: bool,
) -> Result<ClientConfig, IdentityError> {
    let entry = |name: &'static str| {
        data.get(name)
            .map(Vec::as_slice)
            .ok_or(IdentityError::Entry { entry: name, problem: "it is missing".to_owned() })
    };
    let damaged = |entry: &'static str| {
        move |error: pem::PemFileError| IdentityError::Entry { entry, problem: error.reason }
    };
    let read = |name| pem::certificates(Path::new(name), entry(name)?).map_err(damaged(name));
    let trust = Trust::strict(&read("ca.crt")?).map_err(|fault| IdentityError::Entry {
        entry: "ca.crt",
        problem: format!("a certificate in it {fault}"),
    })?;
    let mut identity = None;
    if has_certificate {
        let chain = read("tls.crt")?;
        let key = pem::private_key(Path::new("tls.key"), entry("tls.key")?);
        identity = Some((chain, key.map_err(damaged("tls.key"))?));
    }
    client_config(ServerCheck::ChainAndHost(trust.into()), identity)
        .map_err(|source| IdentityError::Tls { source })
}
