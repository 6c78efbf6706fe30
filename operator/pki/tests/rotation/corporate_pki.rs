//! A simulated corporate PKI that issues external CAs.

use jiff::Timestamp;
use operator_pki::{Purpose, SecretData};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

use super::world::{DAY, start};

pub(crate) struct Ca {
    params: CertificateParams,
    pub(crate) key: KeyPair,
    pub(crate) pem: String,
}

/// Sets a certificate's validity period.
pub(crate) fn valid(params: &mut CertificateParams, from: Timestamp, until: Timestamp) {
    let time = |at: Timestamp| rcgen::date_time_ymd(1970, 1, 1) + at.as_duration().unsigned_abs();
    (params.not_before, params.not_after) = (time(from), time(until));
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    valid(&mut params, start() - DAY, start() + DAY * 365);
    params
}

impl Ca {
    pub(crate) fn root(name: &str) -> Self {
        let (mut params, key) = (params(name), generate_key());
        valid(&mut params, start() - DAY, start() + DAY * 3_650);
        Self { pem: params.self_signed(&key).unwrap().pem(), params, key }
    }

    pub(crate) fn issue(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = params(name);
        change(&mut params);
        self.sign(params, generate_key())
    }

    /// The same name and key, for two years.
    pub(crate) fn reissue(&self, ca: &Self) -> Self {
        self.reissue_with(ca, |params| valid(params, start() - DAY, start() + DAY * 730))
    }

    /// The same name and key.
    pub(crate) fn reissue_with(
        &self,
        ca: &Self,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Self {
        let mut params = ca.params.clone();
        change(&mut params);
        self.sign(params, KeyPair::from_pem(&ca.key.serialize_pem()).unwrap())
    }

    fn sign(&self, params: CertificateParams, key: KeyPair) -> Self {
        let issuer = Issuer::from_params(&self.params, &self.key);
        Self { pem: params.signed_by(&key, &issuer).unwrap().pem(), params, key }
    }

    /// The Secret of one CA below this root.
    pub(crate) fn secret(&self, ca: &Self) -> SecretData {
        let entries = [
            ("tls.crt", ca.pem.clone()),
            ("tls.key", ca.key.serialize_pem()),
            ("ca.crt", self.pem.clone()),
        ];
        entries.map(|(name, text)| (name.to_owned(), text.into_bytes())).into()
    }

    /// The Secret of four intermediates below this root.
    pub(crate) fn four(&self) -> SecretData {
        let mut data = SecretData::from([("root.crt".to_owned(), self.pem.clone().into_bytes())]);
        for purpose in Purpose::ALL {
            put(&mut data, purpose, &self.issue(purpose.as_str(), |_| {}));
        }
        data
    }
}

/// Puts an intermediate into a Secret, without its last line break.
pub(crate) fn put(data: &mut SecretData, purpose: Purpose, ca: &Ca) {
    data.insert(format!("{purpose}.crt"), ca.pem.trim_end().into());
    data.insert(format!("{purpose}.key"), ca.key.serialize_pem().into_bytes());
}

/// ring verifies a P-256 signature far faster than one of rcgen's default curve, P-384.
fn generate_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}
