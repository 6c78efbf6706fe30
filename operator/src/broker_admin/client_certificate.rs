//! The operator's own certificate for the admin API, and whom it trusts there.

use std::path::Path;
use std::sync::Arc;

use broker_certificates::{PairFault, ServerCheck, Trust, client_config, pem};
use operator_pki::SecretData;
use rustls::ClientConfig;

/// The TLS configuration of the operator towards the brokers of one cluster. `Debug` shows nothing of it.
#[derive(Clone)]
pub struct AdminIdentity {
    config: Arc<ClientConfig>,
}

/// Why the operator's certificate can't be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// An entry is missing or damaged.
    #[error("{entry} of the operator's certificate can't be used: {problem}")]
    Entry {
        /// The entry of the Secret.
        entry: &'static str,
        /// What is wrong with it.
        problem: String,
    },
    /// The entries don't fit together.
    #[error("the operator's certificate can't be used")]
    Tls {
        /// Why.
        source: PairFault,
    },
}

impl std::fmt::Debug for AdminIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AdminIdentity")
    }
}

impl AdminIdentity {
    /// The identity that a Secret holds: `tls.crt`, `tls.key`, and `ca.crt`, the only authority that is trusted.
    ///
    /// # Errors
    /// [`IdentityError`]: an entry is missing, damaged, or does not fit the others.
    pub fn from_secret_data(data: &SecretData) -> Result<Self, IdentityError> {
        Self::new(data, true)
    }

    /// One that trusts the same brokers, and shows them no certificate.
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

/// A client that trusts the Secret's `ca.crt`, and shows its `tls.crt` if `has_certificate`.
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
        move |error: pem::Unusable| IdentityError::Entry { entry, problem: error.reason }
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
