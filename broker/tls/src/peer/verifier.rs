//! Verifies peer certificates, and reports the names in rejected ones.

use std::fmt;
use std::sync::Arc;

use broker_certificates::hosts::dns_names;
use broker_certificates::name::common_name;
use broker_certificates::{
    CertificateFields, ChainError, Purpose, Trust, unix_seconds, verify_signatures,
};
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{AlertDescription, CertificateError, DistinguishedName, OtherError};

use super::PEER_SUFFIX;

/// Names in a peer certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CertificateNames {
    /// The subject's common name.
    pub common_name: Option<String>,
    /// The lower-case cluster IDs from its peer DNS names.
    pub cluster_ids: Vec<String>,
}

/// Extracts the names from a certificate without verifying it.
pub fn certificate_names(certificate: &CertificateDer<'_>) -> CertificateNames {
    let names = dns_names(certificate);
    let cluster_ids = names.iter().filter_map(|name| name.strip_suffix(PEER_SUFFIX));
    CertificateNames {
        common_name: common_name(certificate).map(|name| name.to_string()),
        cluster_ids: cluster_ids.map(str::to_owned).collect(),
    }
}

/// Identifies a rejected certificate. Carried inside the rustls error.
#[derive(Debug)]
pub struct RefusedCertificate {
    pub names: CertificateNames,
    reason: String,
}

impl fmt::Display for RefusedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for RefusedCertificate {}

/// A foreign CA yields a bad signature if it has the same name, otherwise an unknown issuer.
fn rejection_with_names(certificate: &CertificateDer<'_>, fault: &ChainError) -> rustls::Error {
    let reason = match fault {
        ChainError::BadSignature | ChainError::UnknownIssuer => {
            "it is not signed by this cluster's peer CA: issue the broker's certificate from that CA"
                .to_owned()
        }
        other => format!("it {other}"),
    };
    let refused = RefusedCertificate { names: certificate_names(certificate), reason };
    rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(refused))))
}

/// The alert with which the peer aborted a handshake, if any. It concerns this broker's
/// certificate.
pub fn alert_received(error: &std::io::Error) -> Option<AlertDescription> {
    match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::AlertReceived(alert) => Some(*alert),
        _ => None,
    }
}

/// Extracts the rejected certificate from a handshake error, if that was the cause.
pub fn refused_certificate(error: &std::io::Error) -> Option<&RefusedCertificate> {
    match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) => {
            inner.downcast_ref::<RefusedCertificate>()
        }
        _ => None,
    }
}

/// Verifies the peers that this broker dials, and those that dial it.
#[derive(Debug)]
pub(super) struct PeerVerifier {
    trust: Trust,
    /// The start of this broker's own certificate, in Unix seconds.
    own_not_before: i64,
}

impl PeerVerifier {
    pub(super) fn new(trust: Trust, own_chain: &[CertificateDer<'_>]) -> Self {
        Self { trust, own_not_before: own_chain.first().map_or(i64::MIN, not_before) }
    }

    /// The date on which to verify a peer. A clock that precedes the broker's own certificate is
    /// behind, and the broker can only learn the date from its peers. A later date never admits an
    /// expired certificate.
    fn verification_time(&self, now: UnixTime, peer: &CertificateDer<'_>) -> i64 {
        let now = unix_seconds(now);
        if now < self.own_not_before { self.own_not_before.max(not_before(peer)) } else { now }
    }
}

fn not_before(certificate: &CertificateDer<'_>) -> i64 {
    CertificateFields::parse(certificate).map_or(i64::MIN, |fields| fields.not_before)
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let now = self.verification_time(now, end_entity);
        let verdict = self.trust.verify_host(end_entity, intermediates, server_name, now);
        verdict.map_err(|fault| rejection_with_names(end_entity, &fault))?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trust.ca_name_hints()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let now = self.verification_time(now, end_entity);
        let verdict = self.trust.verify(end_entity, intermediates, Purpose::Client, now);
        verdict.map_err(|fault| rejection_with_names(end_entity, &fault))?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
