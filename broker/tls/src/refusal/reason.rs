//! Why a handshake failed, and what to do. Pure.

use std::io;

use broker_certificates::name::printable_der;
use broker_certificates::{Facts, Fault, USABLE, alert_in_words, date, in_words, tls_error};
use rustls::pki_types::CertificateDer;
use rustls::{AlertDescription, CertificateError, Error};
use tokio_tungstenite::tungstenite;

/// Whether a client's certificate was refused, or what it signed to prove that it has the key.
pub(super) fn is_about_certificate(error: &io::Error) -> bool {
    matches!(tls_error(error), Some(Error::InvalidCertificate(_)))
}

/// Why a handshake failed; `certificate`: whose was refused.
pub(super) fn reason(error: &io::Error, certificate: Option<&CertificateDer<'static>>) -> String {
    let for_listeners = tls_error(error).and_then(|error| of_tls(error, certificate));
    if let Some(words) = for_listeners.or_else(|| in_words(error)) {
        return words;
    }
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<tungstenite::Error>());
    if let Some(error) = inner {
        return of_websocket(error);
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe => {
            "the client ended the connection in the middle of it, as some do that don't trust the \
             broker's certificate"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

fn of_websocket(error: &tungstenite::Error) -> String {
    let body = match error {
        tungstenite::Error::Http(response) => response.body().as_ref(),
        _ => None,
    };
    match body {
        Some(body) => String::from_utf8_lossy(body).trim_end().to_owned(),
        None => format!("it is no opening of a WebSocket: {error}"),
    }
}

/// `None`: a listener has no better words than any other user of TLS.
fn of_tls(error: &Error, certificate: Option<&CertificateDer<'static>>) -> Option<String> {
    Some(match error {
        Error::InvalidCertificate(error) => of_certificate(error, &Facts::of(certificate?)?),
        Error::NoCertificatesPresented => format!(
            "the client shows no certificate that can be used, and this listener requires one: give it a \
             certificate and its key ({USABLE})"
        ),
        Error::AlertReceived(alert) => of_alert(*alert),
        Error::InvalidMessage(_) => {
            "what came is no TLS: turn TLS on in the client, or send it to a listener without"
                .to_owned()
        }
        _ => return None,
    })
}

fn of_certificate(error: &CertificateError, facts: &Facts) -> String {
    use CertificateError as E;
    let issuer = format!("\"{}\"", printable_der(&facts.issuer));
    if let Some(key) = facts.unverifiable_key() {
        return format!(
            "the key of the client's certificate is {key}, which is not taken: {USABLE}"
        );
    }
    match error {
        E::Expired => {
            format!(
                "the client's certificate, or one above it, is out of date (its own ends {}): renew it",
                date(facts.not_after)
            )
        }
        E::NotValidYet => format!(
            "the client's certificate is valid from {} on: look at the clocks of the broker and of who \
             issued it",
            date(facts.not_before)
        ),
        E::Revoked => {
            "the client's certificate is revoked: if that is wrong, renew the revocation list, else \
             give the client another certificate"
                .to_owned()
        }
        E::UnknownRevocationStatus => format!(
            "there is no revocation list of {issuer}, which issued the client's certificate: add it to crlfile \
             (client_crl)"
        ),
        E::ExpiredRevocationList => format!(
            "the revocation list of {issuer} is out of date: renew crlfile (client_crl)"
        ),
        E::InvalidPurpose => {
            "the client's certificate is not for clients: issue one whose key usage has \
             digitalSignature and whose extended key usage has clientAuth, or that has neither"
                .to_owned()
        }
        E::UnknownIssuer if facts.is_self_issued() => {
            "the client's certificate is self-signed and not listed here: issue it by an authority \
             that the listener trusts, or add it to cafile (client_ca)"
                .to_owned()
        }
        E::UnknownIssuer => format!(
            "this listener does not trust {issuer}, which issued the client's certificate: add that to cafile \
             (client_ca), or have the client send the certificates between"
        ),
        E::BadSignature => format!(
            "the client's certificate is not signed by the {issuer} that this listener trusts, but by another \
             of this name, or the client has another key: issue it anew"
        ),
        other => format!("the client's certificate {}", Fault::from(other)),
    }
}

/// The client's words on what the broker has shown.
fn of_alert(alert: AlertDescription) -> String {
    use AlertDescription as A;
    match alert {
        A::UnknownCA => {
            "the client does not trust who issued the broker's certificate: give it that authority's \
             certificate, or complete the chain in certfile (server_certificate)"
                .to_owned()
        }
        A::CertificateExpired => {
            "the client finds the broker's certificate out of date: renew it, or set the client's clock"
                .to_owned()
        }
        A::BadCertificate | A::CertificateUnknown | A::UnsupportedCertificate => {
            "the client refuses the broker's certificate: is the name that the client connects to in \
             it, and does the client trust who issued it?"
                .to_owned()
        }
        A::RecordOverflow => {
            "a TLS record is too large for the client: set the listener's tls_record_bytes_max, or \
             shorten the broker's certificate chain"
                .to_owned()
        }
        other => format!("the client ended it with the alert {}", alert_in_words(other)),
    }
}
