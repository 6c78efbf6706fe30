//! Translates handshake errors into messages with a cause and remedy. Pure.

use std::io;

use broker_certificates::name::printable_der;
use broker_certificates::{
    CertificateFields, ChainError, USABLE, alert_name, describe_tls_error, format_date, tls_error,
};
use rustls::pki_types::CertificateDer;
use rustls::{AlertDescription, CertificateError, Error};
use tokio_tungstenite::tungstenite;

/// The settings of an MqttCluster, `broker.toml` and `mosquitto.conf`.
const CA_SETTINGS: &str = "spec.authentication[].certificates (stand-alone: client_ca or cafile)";
const CRL_SETTINGS: &str =
    "spec.authentication[].certificates (stand-alone: client_crl or crlfile)";

/// Whether the client certificate or its proof of key possession was rejected.
pub(super) fn is_certificate_error(error: &io::Error) -> bool {
    matches!(tls_error(error), Some(Error::InvalidCertificate(_)))
}

/// Explains a handshake failure. `certificate` is the rejected certificate, if any.
pub(super) fn reason(error: &io::Error, certificate: Option<&CertificateDer<'static>>) -> String {
    let for_listeners = tls_error(error).and_then(|error| explain_tls_error(error, certificate));
    if let Some(words) = for_listeners.or_else(|| describe_tls_error(error)) {
        return words;
    }
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<tungstenite::Error>());
    if let Some(error) = inner {
        return explain_websocket_error(error);
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe => {
            "the client closed the connection during the handshake, possibly because it does not \
             trust the broker's certificate. Browsers also do this if the listener requests client \
             certificates: set clientCertificates (client_certificates) to none"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

fn explain_websocket_error(error: &tungstenite::Error) -> String {
    let body = match error {
        tungstenite::Error::Http(response) => response.body().as_ref(),
        _ => None,
    };
    match body {
        Some(body) => String::from_utf8_lossy(body).trim_end().to_owned(),
        None => format!("invalid WebSocket handshake: {error}"),
    }
}

/// Returns `None` if there is no listener-specific explanation.
fn explain_tls_error(
    error: &Error,
    certificate: Option<&CertificateDer<'static>>,
) -> Option<String> {
    Some(match error {
        Error::InvalidCertificate(error) => {
            explain_certificate_error(error, &CertificateFields::parse(certificate?)?)
        }
        Error::NoCertificatesPresented => format!(
            "the client presented no usable certificate, and this listener requires one: configure \
             a client certificate and key ({USABLE})"
        ),
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::InvalidMessage(_) => {
            "the client did not use TLS: enable TLS in the client, or use a plaintext listener"
                .to_owned()
        }
        _ => return None,
    })
}

fn explain_certificate_error(error: &CertificateError, facts: &CertificateFields) -> String {
    use CertificateError as E;
    let issuer = format!("\"{}\"", printable_der(&facts.issuer));
    if let Some(key) = facts.unverifiable_key() {
        return format!(
            "the key of the client's certificate is {key}, which is not supported: {USABLE}"
        );
    }
    match error {
        E::Expired => {
            format!(
                "the client's certificate (valid until {}) or one of its issuers has expired: renew it",
                format_date(facts.not_after)
            )
        }
        E::NotValidYet => format!(
            "the client's certificate is not valid until {}: check the clocks of the broker and \
             the issuer",
            format_date(facts.not_before)
        ),
        E::Revoked => {
            "the client's certificate is revoked: issue a new certificate, or update the CRL if \
             the revocation is a mistake"
                .to_owned()
        }
        E::UnknownRevocationStatus => format!(
            "there is no CRL of {issuer}, which issued the client's certificate: add it to \
             {CRL_SETTINGS}"
        ),
        E::ExpiredRevocationList => {
            format!("the CRL of {issuer} has expired: update {CRL_SETTINGS}")
        }
        E::InvalidPurpose => {
            "the client's certificate is not valid for clients: issue one whose key usage has \
             digitalSignature and whose extended key usage has clientAuth, or omit both extensions"
                .to_owned()
        }
        E::UnknownIssuer if facts.is_self_issued() => format!(
            "the client's certificate is self-signed and not trusted: issue it from a CA that the \
             listener trusts, or add it to {CA_SETTINGS}"
        ),
        E::UnknownIssuer => format!(
            "this listener does not trust {issuer}, which issued the client's certificate: add \
             that CA to {CA_SETTINGS}, or have the client send its intermediate certificates"
        ),
        E::BadSignature => format!(
            "the client's certificate is not signed by the {issuer} that this listener trusts but \
             by another CA of that name, or the client's key does not match: reissue it"
        ),
        other => format!("the client's certificate {}", ChainError::from(other)),
    }
}

/// Explains an alert sent by the client.
fn explain_alert(alert: AlertDescription) -> String {
    use AlertDescription as A;
    match alert {
        A::UnknownCA => {
            "the client does not trust the issuer of the broker's certificate: add that CA to the \
             client's trust store, or complete the chain in certfile (server_certificate)"
                .to_owned()
        }
        A::CertificateExpired => {
            "the client reports that the broker's certificate has expired: renew it, or correct \
             the client's clock"
                .to_owned()
        }
        A::BadCertificate | A::CertificateUnknown | A::UnsupportedCertificate => {
            "the client rejected the broker's certificate: check that it covers the hostname that \
             the client uses, and that the client trusts its issuer"
                .to_owned()
        }
        A::RecordOverflow => {
            "a TLS record is too large for the client: set the listener's tls_record_bytes_max, or \
             shorten the broker's certificate chain"
                .to_owned()
        }
        other => format!("the client aborted with the alert {}", alert_name(other)),
    }
}
