//! Verifies peer certificates, and turns them away by name.

use std::fmt;
use std::sync::Arc;

use broker_certificates::hosts::dns_names;
use broker_certificates::name::common_name;
use broker_certificates::{Fault, Purpose, Trust, unix_seconds, verify_signatures};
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
    /// Cluster identities (in lower case) that it carries a peer name of.
    pub cluster_ids: Vec<String>,
}

/// Reads the names out of a certificate, trusted or not.
pub fn certificate_names(certificate: &CertificateDer<'_>) -> CertificateNames {
    let names = dns_names(certificate);
    let cluster_ids = names.iter().filter_map(|name| name.strip_suffix(PEER_SUFFIX));
    CertificateNames {
        common_name: common_name(certificate).map(|name| name.to_string()),
        cluster_ids: cluster_ids.map(str::to_owned).collect(),
    }
}

/// A certificate that was turned away, by name; travels inside the rustls error.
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

/// An authority of the same name with another key makes a bad signature, one of another name an unknown
/// issuer.
fn name_refusal(certificate: &CertificateDer<'_>, fault: &Fault) -> rustls::Error {
    let reason = match fault {
        Fault::BadSignature | Fault::UnknownIssuer => {
            "it is not signed by this cluster's peer authority: give the broker a certificate that is"
                .to_owned()
        }
        other => format!("it {other}"),
    };
    let refused = RefusedCertificate { names: certificate_names(certificate), reason };
    rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(refused))))
}

/// The alert by which the other side ended a TLS handshake, where one came: its reason lies with what
/// this side showed.
pub fn alert_received(error: &std::io::Error) -> Option<AlertDescription> {
    match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::AlertReceived(alert) => Some(*alert),
        _ => None,
    }
}

/// The refusal inside an error of a TLS handshake, where a certificate is the reason.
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
pub(super) struct PeerVerifier(pub(super) Trust);

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verdict = self.0.verify_host(end_entity, intermediates, server_name, unix_seconds(now));
        verdict.map_err(|fault| name_refusal(end_entity, &fault))?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.hints()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verdict = self.0.verify(end_entity, intermediates, Purpose::Client, unix_seconds(now));
        verdict.map_err(|fault| name_refusal(end_entity, &fault))?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
