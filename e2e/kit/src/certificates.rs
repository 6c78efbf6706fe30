//! An in-memory CA, and TLS clients that trust a given CA.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rcgen::KeyUsagePurpose::{CrlSign, KeyCertSign};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationList,
    CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod, KeyPair, RevokedCertParams,
    SerialNumber, date_time_ymd,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// A validity period, in seconds since the start of 2030.
pub type Dates = (i64, i64);

/// In seconds.
pub const HOUR: i64 = 3_600;
/// In seconds.
pub const DAY: i64 = 24 * HOUR;
/// From long before every test until long after it.
pub const ALWAYS: Dates = (-9_000 * DAY, 9_000 * DAY);

/// The Unix time of one of the [`Dates`].
pub fn unix(seconds: i64) -> Duration {
    Duration::from_secs((date_time_ymd(2030, 1, 1).unix_timestamp() + seconds).cast_unsigned())
}

/// Certificate parameters for these hosts.
pub fn params(hosts: &[&str], (from, until): Dates) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).expect("names of hosts");
    params.not_before = date_time_ymd(1970, 1, 1) + unix(from);
    params.not_after = date_time_ymd(1970, 1, 1) + unix(until);
    params
}

/// Certificate parameters with a common name.
pub fn named(name: &str, hosts: &[&str], dates: Dates) -> CertificateParams {
    let mut params = params(hosts, dates);
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn authority(name: &str, dates: Dates) -> CertificateParams {
    let mut params = named(name, &[], dates);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyCertSign, CrlSign];
    params
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key")
}

/// A certificate and its key, as PEM.
pub struct Leaf {
    /// The certificate.
    pub alone: String,
    /// The certificate with its intermediate, if it has one.
    pub chain: String,
    /// The key.
    pub key: String,
}

impl Leaf {
    /// A self-signed certificate.
    pub fn self_signed(params: &CertificateParams) -> Self {
        let key = new_key();
        let alone = params.self_signed(&key).expect("a certificate").pem();
        Self { chain: alone.clone(), alone, key: key.serialize_pem() }
    }

    /// Writes `STEM.key` and `STEM.crt`. Returns the paths of the certificate and the key.
    pub fn write(&self, dir: &Path, stem: &str) -> (PathBuf, PathBuf) {
        let [chain, key] = ["crt", "key"].map(|ending| dir.join(format!("{stem}.{ending}")));
        std::fs::write(&key, &self.key).expect("a writable folder");
        std::fs::write(&chain, &self.chain).expect("a writable folder");
        (chain, key)
    }

    /// The key as rustls takes it.
    pub fn key_der(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::from_pem_slice(self.key.as_bytes()).expect("a key")
    }
}

/// A root, or an intermediate.
pub struct Ca {
    /// Its certificate.
    pub pem: String,
    name: String,
    is_root: bool,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    /// A new root.
    pub fn root(name: &str) -> Self {
        let (params, key) = (authority(name, ALWAYS), new_key());
        let pem = params.self_signed(&key).expect("a certificate").pem();
        Self { name: name.to_owned(), pem, is_root: true, issuer: Issuer::new(params, key) }
    }

    /// A new CA below this one.
    #[must_use]
    pub fn intermediate(&self, name: &str, dates: Dates) -> Self {
        let (params, key) = (authority(name, dates), new_key());
        let pem = self.certify(&params, &key).alone;
        Self { name: name.to_owned(), pem, is_root: false, issuer: Issuer::new(params, key) }
    }

    /// Another certificate for `other`, with its name and key.
    pub fn reissue(&self, other: &Self) -> String {
        self.certify(&authority(&other.name, (ALWAYS.0, ALWAYS.1 + DAY)), other.issuer.key()).alone
    }

    /// A certificate for this key.
    pub fn certify(&self, params: &CertificateParams, key: &KeyPair) -> Leaf {
        let alone = params.signed_by(key, &self.issuer).expect("a certificate").pem();
        let chain = format!("{alone}{}", if self.is_root { "" } else { &self.pem });
        Leaf { alone, chain, key: key.serialize_pem() }
    }

    /// A certificate for a new key.
    pub fn issue(&self, params: &CertificateParams) -> Leaf {
        self.certify(params, &new_key())
    }

    /// A certificate for `localhost`.
    pub fn localhost(&self, dates: Dates) -> Leaf {
        self.issue(&params(&["localhost"], dates))
    }

    /// Issues a CRL with this number.
    pub fn list(
        &self,
        number: u64,
        revoked: impl IntoIterator<Item = impl Into<SerialNumber>>,
        dates: Dates,
    ) -> CertificateRevocationList {
        let dates = params(&[], dates);
        let revoked = revoked.into_iter().map(|serial| RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: dates.not_before,
            next_update: dates.not_after,
            crl_number: number.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).expect("a list")
    }
}

/// The first certificate of a PEM text.
pub fn der(pem: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate")
}

/// The certificates of a PEM text, as trust anchors.
pub fn roots(pem: &[u8]) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        roots.add(certificate?)?;
    }
    Ok(roots)
}

/// The crypto provider of test clients and servers, without the broker's additions. It prefers
/// X25519, as most TLS libraries of devices do.
#[must_use]
#[expect(deprecated, reason = "the broker uses ring too")]
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups = vec![X25519, SECP256R1, SECP384R1];
    Arc::new(provider)
}

/// A client that trusts `ca` and optionally presents a chain and key, all in PEM.
pub fn tls_client(ca: &[u8], shows: Option<(&[u8], &[u8])>) -> Result<Arc<ClientConfig>> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots(ca)?);
    let Some((chain, key)) = shows else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>()?;
    Ok(Arc::new(builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key)?)?))
}
