//! Encodes OCSP requests and verifies responses. Source: RFC 6960, RFC 5019. Pure.

use broker_certificates::{CertificateFields, format_date, is_signed_by, is_valid_signature};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use rustls::pki_types::CertificateDer;
use x509_cert::der::asn1::{AnyRef, Null, ObjectIdentifier, OctetString};
use x509_cert::der::{self, Decode as _, Encode as _, Reader as _, SliceReader, Tag};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoRef};
use x509_ocsp::{
    BasicOcspResponse, CertId, CertStatus, OcspGeneralizedTime, OcspRequest, OcspResponse,
    OcspResponseStatus, Request, TbsRequest,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry::OID_PKIX_ACCESS_DESCRIPTOR_OCSP;
use x509_parser::prelude::FromDer as _;

/// Used only to identify the issuer; the only hash that all responders support. Source: RFC 5019
/// section 2.1.1.
const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
const BASIC_RESPONSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1.1");
/// How far the responder's clock may be ahead, in seconds.
const AHEAD_MAX: i64 = 300;
/// Validity of a response without `nextUpdate`, in seconds.
const UNDATED_SECONDS: i64 = 3_600;
/// Maximum certificates in a response that are tried as its signer.
const SIGNERS_MAX: usize = 8;

/// The OCSP responder for one issuer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Responder {
    pub url: String,
    /// The issuer's name in DER.
    pub issuer: Vec<u8>,
    /// The issuer's SubjectPublicKeyInfo.
    pub key: Vec<u8>,
}

/// A certificate's OCSP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Good,
    Revoked,
    Unknown,
}

/// A verified response. Times are Unix seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VerifiedResponse {
    pub status: Status,
    pub this_update: i64,
    /// The last second of validity.
    pub valid_until: i64,
}

impl Responder {
    /// The responder for a verified certificate: its own if `from_certificate` allows that, else `url`.
    pub(crate) fn of(
        certificate: &[u8],
        issuer: &CertificateFields,
        url: Option<&str>,
        from_certificate: bool,
    ) -> Option<Self> {
        let own = from_certificate.then(|| responder_url(certificate)).flatten();
        let url = own.or_else(|| url.map(str::to_owned))?;
        Some(Self { url, issuer: issuer.subject.clone(), key: issuer.key.clone() })
    }

    fn cert_id(&self, serial: &[u8]) -> der::Result<CertId> {
        let hash =
            |bytes: &[u8]| OctetString::new(digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref());
        let key = SubjectPublicKeyInfoRef::from_der(&self.key)?;
        Ok(CertId {
            hash_algorithm: AlgorithmIdentifierOwned { oid: SHA1, parameters: Some(Null.into()) },
            issuer_name_hash: hash(&self.issuer)?,
            issuer_key_hash: hash(key.subject_public_key.raw_bytes())?,
            serial_number: AnyRef::new(Tag::Integer, serial)?.decode_as()?,
        })
    }

    /// Encodes a request for one certificate. It has no nonce, so responders may use their cache.
    pub(crate) fn encode_request(&self, serial: &[u8]) -> Result<Vec<u8>, String> {
        let request = self.cert_id(serial).and_then(|req_cert| {
            let request_list = vec![Request { req_cert, single_request_extensions: None }];
            let tbs_request = TbsRequest { request_list, ..TbsRequest::default() };
            OcspRequest { tbs_request, optional_signature: None }.to_der()
        });
        request.map_err(|error| format!("cannot build an OCSP request: {error}"))
    }

    /// Verifies the response for one certificate.
    ///
    /// # Errors
    /// Why the response is invalid, with a remedy.
    pub(crate) fn verify(
        &self,
        response: &[u8],
        serial: &[u8],
        now: i64,
    ) -> Result<VerifiedResponse, String> {
        let response = OcspResponse::from_der(response).map_err(unreadable)?;
        if response.response_status != OcspResponseStatus::Successful {
            let status = response.response_status;
            return Err(format!("the responder returned {status:?}: check that it serves this CA"));
        }
        let bytes = response.response_bytes.filter(|bytes| bytes.response_type == BASIC_RESPONSE);
        let bytes = bytes.ok_or("the response is not of the basic type")?.response;
        let basic = BasicOcspResponse::from_der(bytes.as_bytes()).map_err(unreadable)?;
        let signer_end = self.signer_expiry(bytes.as_bytes(), &basic, now).map_err(unreadable)?;
        let signer_end = signer_end.ok_or(
            "the response is signed neither by the issuer nor by a valid delegated OCSP signer: \
             check the URL and the responder's certificate. SHA-1 is not accepted",
        )?;
        let id = self.cert_id(serial).map_err(unreadable)?;
        let data = &basic.tbs_response_data;
        let about = data.responses.iter().filter(|single| is_same_cert_id(&single.cert_id, &id));
        let single =
            about.max_by_key(|single| matches!(single.cert_status, CertStatus::Revoked(_)));
        let single =
            single.ok_or("the response is for another certificate: check the responder")?;
        let extensions = data.response_extensions.iter().chain(&single.single_extensions);
        if extensions.flatten().any(|extension| extension.critical) {
            return Err("the response has an unknown critical extension".to_owned());
        }
        let this_update = seconds(single.this_update);
        let end = single.next_update.map_or(this_update.saturating_add(UNDATED_SECONDS), seconds);
        if this_update > now.saturating_add(AHEAD_MAX) || end < now {
            return Err(format!(
                "the response is valid only from {} to {}: check the clocks of the broker and the \
                 responder",
                format_date(this_update),
                format_date(end),
            ));
        }
        let status = match single.cert_status {
            CertStatus::Good(_) => Status::Good,
            CertStatus::Revoked(_) => Status::Revoked,
            CertStatus::Unknown(_) => Status::Unknown,
        };
        Ok(VerifiedResponse { status, this_update, valid_until: end.min(signer_end) })
    }

    /// When the signer's authorisation by the issuer expires; `None` if it is not authorised.
    fn signer_expiry(
        &self,
        raw: &[u8],
        basic: &BasicOcspResponse,
        now: i64,
    ) -> der::Result<Option<i64>> {
        // The signature covers the raw bytes as received.
        let mut reader = SliceReader::new(AnyRef::from_der(raw)?.value())?;
        let message = reader.tlv_bytes()?;
        let algorithm = AnyRef::from_der(reader.tlv_bytes()?)?.value();
        let Some(signature) = basic.signature.as_bytes() else { return Ok(None) };
        if is_valid_signature(message, algorithm, signature, &self.key) {
            return Ok(Some(i64::MAX));
        }
        for certificate in basic.certs.iter().flatten().take(SIGNERS_MAX) {
            let certificate = CertificateDer::from(certificate.to_der()?);
            if let Some(facts) = CertificateFields::parse(&certificate)
                && facts.issuer == self.issuer
                && facts.is_valid_at(now)
                && has_ocsp_signing_usage(&certificate)
                && is_signed_by(&certificate, &self.key)
                && is_valid_signature(message, algorithm, signature, &facts.key)
            {
                return Ok(Some(facts.not_after));
            }
        }
        Ok(None)
    }
}

fn unreadable(_: der::Error) -> String {
    "the OCSP response is malformed or truncated: check the URL".to_owned()
}

/// The parameters of the hash may be absent or NULL.
fn is_same_cert_id(one: &CertId, other: &CertId) -> bool {
    one.hash_algorithm.oid == other.hash_algorithm.oid
        && one.issuer_name_hash == other.issuer_name_hash
        && one.issuer_key_hash == other.issuer_key_hash
        && one.serial_number == other.serial_number
}

fn seconds(time: OcspGeneralizedTime) -> i64 {
    i64::try_from(time.0.to_unix_duration().as_secs()).unwrap_or(i64::MAX)
}

/// Source: RFC 6960 section 4.2.2.2.
fn has_ocsp_signing_usage(certificate: &[u8]) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| {
        matches!(parsed.extended_key_usage(), Ok(Some(usage)) if usage.value.ocsp_signing)
    })
}

/// The first HTTP responder in a certificate's authority information access.
fn responder_url(certificate: &[u8]) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let access = parsed.extensions().iter().find_map(|one| match one.parsed_extension() {
        ParsedExtension::AuthorityInfoAccess(access) => Some(access),
        _ => None,
    })?;
    let mut ocsp = access.iter().filter(|one| one.access_method == OID_PKIX_ACCESS_DESCRIPTOR_OCSP);
    ocsp.find_map(|one| match &one.access_location {
        GeneralName::URI(url) if broker_config::is_revocation_url(url) => Some((*url).to_owned()),
        _ => None,
    })
}
