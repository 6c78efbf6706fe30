//! The enrolment CA, which signs client certificates. It uses randomness; time is a parameter.

use std::time::Duration;

use broker_revocation::KeyId;
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SerialNumber, SignatureAlgorithm,
};
use ring::rand::SecureRandom as _;
use rustls::SignatureScheme;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, Signer};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use broker_tls::enrolment::{Anchors, is_authority, validity_error};

/// Certificates are backdated by this many seconds to allow for clock skew.
const BACKDATED_SECONDS: i64 = 300;

/// A CA's key. rustls reads more formats of keys than rcgen does.
struct CaKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public: Vec<u8>,
}

impl CaKey {
    fn from_key_pair(pair: &CertifiedKey, public: Vec<u8>) -> Option<Self> {
        let kinds = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let (signer, algorithm) = kinds.into_iter().find_map(|(scheme, algorithm)| {
            Some((pair.key.choose_scheme(&[scheme])?, algorithm))
        })?;
        Some(Self { signer, algorithm, public })
    }
}

impl PublicKeyData for CaKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for CaKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

/// A CA that is known to work.
pub(super) struct EnrolmentCa {
    issuer: Issuer<'static, CaKey>,
    /// Its certificate, followed by its issuers.
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// Trusts this CA, and not its issuers.
    pub(super) anchors: Anchors,
    /// Unix seconds.
    pub(super) not_after: i64,
}

/// A new certificate.
pub(super) struct Issued {
    pub(super) certificate: CertificateDer<'static>,
    /// In lower-case hex.
    pub(super) serial: String,
    /// Unix seconds.
    pub(super) not_after: i64,
}

impl EnrolmentCa {
    /// Checks the CA by signing a test certificate. The error follows "the enrolment CA in FILE".
    pub(super) fn new(pair: CertifiedKey, now: i64) -> Result<Self, String> {
        let unreadable = || "cannot be read: specify a CA certificate".to_owned();
        let der = pair.cert.first().ok_or_else(unreadable)?;
        let (_, parsed) = X509Certificate::from_der(der).map_err(|_| unreadable())?;
        // rcgen panics on an empty name component.
        if parsed.subject().iter().any(|part| part.iter().next().is_none()) {
            return Err(unreadable());
        }
        if !is_authority(der) {
            return Err("is not a CA: it needs basicConstraints CA:TRUE and keyCertSign".to_owned());
        }
        // Accept a CA that is not valid yet, because its issuer's clock may be ahead.
        let not_after = parsed.validity().not_after.timestamp();
        if let Some(reason) = validity_error(der, now).filter(|_| not_after < now) {
            return Err(format!("{reason}: renew it with the same key"));
        }
        let public = parsed.public_key().subject_public_key.data.to_vec();
        let key = CaKey::from_key_pair(&pair, public).ok_or_else(unreadable)?;
        let odd_subject = || {
            "has a subject that cannot be copied into certificates: use one without repeated \
             attributes"
                .to_owned()
        };
        let issuer = Issuer::from_ca_cert_der(der, key).map_err(|_| odd_subject())?;
        let anchors = Anchors::of(der).map_err(|reason| format!("cannot be used: it {reason}"))?;
        let authority = Self { issuer, chain: pair.cert.clone(), anchors, not_after };
        let trial = KeyPair::generate().and_then(|key| authority.issue("trial", &key, 3_600, now));
        let trial = trial.map_err(|error| format!("cannot sign: {error}"))?;
        let is_named = X509Certificate::from_der(&trial.certificate)
            .is_ok_and(|(_, trial)| trial.issuer().as_raw() == parsed.subject().as_raw());
        if is_named { Ok(authority) } else { Err(odd_subject()) }
    }

    /// Signs a client certificate that expires no later than the CA.
    pub(super) fn issue(
        &self,
        name: &str,
        key: &impl PublicKeyData,
        lifetime_seconds: u32,
        now: i64,
    ) -> Result<Issued, rcgen::Error> {
        let mut random = [0; 8];
        let filled = ring::rand::SystemRandom::new().fill(&mut random);
        filled.map_err(|_| rcgen::Error::RingUnspecified)?;
        let serial = KeyId::of(&key.subject_public_key_info()).serial(random);
        let not_after = now.saturating_add(lifetime_seconds.into()).min(self.not_after);
        let date = |unix: i64| {
            rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(unix.max(0).cast_unsigned())
        };
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(SerialNumber::from_slice(serial.as_bytes()));
        params.not_before = date(now.saturating_sub(BACKDATED_SECONDS).min(not_after));
        params.not_after = date(not_after);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(key, &self.issuer)?.der().clone();
        Ok(Issued { certificate, serial: serial.to_string(), not_after })
    }
}
