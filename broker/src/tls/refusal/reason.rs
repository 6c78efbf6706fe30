//! Why a handshake failed, and what to do. Pure.

use std::io;

use broker_sources::remote::certificate_advice;
use rustls::pki_types::CertificateDer;
use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};
use tokio_tungstenite::tungstenite;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::X509Name;

use crate::tls::facts::{Facts, date};
use crate::tls::key::{USABLE, unusable_key};

/// Longest name in a line, in characters.
const NAME_MAX: usize = 200;

/// Whether a client's certificate was refused, or what it signed to prove that it has the key.
pub(super) fn is_about_certificate(error: &io::Error) -> bool {
    matches!(tls(error), Some(Error::InvalidCertificate(_) | Error::InvalidCertRevocationList(_)))
}

fn tls(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// The subject of a certificate, whoever wrote it.
pub(in crate::tls) fn name_of(certificate: &CertificateDer<'_>) -> String {
    match X509Certificate::from_der(certificate) {
        Ok((_, parsed)) => printable(parsed.subject()),
        Err(_) => "(it can't be read)".to_owned(),
    }
}

fn printable(name: &X509Name<'_>) -> String {
    match name.iter().next() {
        None => "(no name)".to_owned(),
        Some(_) => {
            let shown = |char: char| if char.is_control() { '?' } else { char };
            name.to_string().chars().take(NAME_MAX).map(shown).collect()
        }
    }
}

/// Why a handshake failed; `certificate`: whose was refused.
pub(super) fn reason(error: &io::Error, certificate: Option<&CertificateDer<'static>>) -> String {
    if let Some(error) = tls(error) {
        return of_tls(error, certificate);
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

fn of_tls(error: &Error, certificate: Option<&CertificateDer<'static>>) -> String {
    match error {
        Error::InvalidCertificate(error) => match certificate {
            Some(certificate) => of_certificate(error, certificate),
            None => error.to_string(),
        },
        Error::InvalidCertRevocationList(error) => format!(
            "the revocation list for the client's certificate can't be used ({error:?}): renew crlfile \
             (client_crl)"
        ),
        Error::NoCertificatesPresented => format!(
            "the client shows no certificate that can be used, and this listener requires one: give it a \
             certificate and its key ({USABLE})"
        ),
        Error::AlertReceived(alert) => of_alert(*alert),
        Error::PeerIncompatible(reason) => of_incompatible(reason),
        Error::InvalidMessage(_) => {
            "what came is no TLS: turn TLS on in the client, or send it to a listener without"
                .to_owned()
        }
        other => other.to_string(),
    }
}

fn of_certificate(error: &CertificateError, certificate: &CertificateDer<'static>) -> String {
    use CertificateError as E;
    let Some(facts) = Facts::of(certificate) else {
        return format!("the client's certificate can't be read: {error}");
    };
    if let Some(key) = unusable_key(certificate) {
        return format!(
            "the key of the client's certificate is {key}, which is not taken: {USABLE}"
        );
    }
    match error {
        E::Expired | E::ExpiredContext { .. } => {
            format!(
                "the client's certificate, or one above it, is out of date (its own ends {}): renew it",
                date(facts.not_after)
            )
        }
        E::NotValidYet | E::NotValidYetContext { .. } => format!(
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
            "there is no revocation list of {}, which issued the client's certificate: add it to crlfile \
             (client_crl)",
            issuer_of(certificate)
        ),
        E::ExpiredRevocationList | E::ExpiredRevocationListContext { .. } => format!(
            "the revocation list of {} is out of date: renew crlfile (client_crl)",
            issuer_of(certificate)
        ),
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            "the client's certificate is not for clients: issue one whose key usage has \
             digitalSignature and whose extended key usage has clientAuth, or that has neither"
                .to_owned()
        }
        E::UnknownIssuer | E::Other(_) if facts.is_self_issued() => {
            "the client's certificate is self-signed and not listed here: issue it by an authority \
             that the listener trusts, or add it to cafile (client_ca)"
                .to_owned()
        }
        E::UnknownIssuer => format!(
            "this listener does not trust {}, which issued the client's certificate: add that to cafile \
             (client_ca), or have the client send the certificates between",
            issuer_of(certificate)
        ),
        E::BadSignature => format!(
            "the client's certificate is not signed by the {} that this listener trusts, but by another \
             of this name, or the client has another key: issue it anew",
            issuer_of(certificate)
        ),
        E::Other(_) if facts.is_version_1 => {
            "the client's certificate is of X.509 version 1, which only a broker that stands alone \
             takes: issue it with extensions (openssl x509 -extfile)"
                .to_owned()
        }
        E::Other(_) if facts.is_authority() => {
            "the client shows an authority's certificate (CA:TRUE), which only a broker that stands \
             alone takes: issue one of its own for it"
                .to_owned()
        }
        other => match certificate_advice(&other.to_string()) {
            Some(advice) => format!("the client's certificate {advice}"),
            None => format!("the client's certificate is refused: {other}"),
        },
    }
}

fn issuer_of(certificate: &CertificateDer<'_>) -> String {
    match X509Certificate::from_der(certificate) {
        Ok((_, parsed)) => format!("\"{}\"", printable(parsed.issuer())),
        Err(_) => "(it can't be read)".to_owned(),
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
        other => format!("the client ended it with the alert {other:?}"),
    }
}

fn of_incompatible(reason: &PeerIncompatible) -> String {
    use PeerIncompatible as P;
    match reason {
        // Clients of TLS 1.1 don't name the signatures that they take.
        P::SignatureAlgorithmsExtensionRequired
        | P::Tls12NotOffered
        | P::Tls12NotOfferedOrEnabled
        | P::SupportedVersionsExtensionRequired => {
            "the client speaks neither TLS 1.2 nor 1.3: renew its TLS library".to_owned()
        }
        P::NoCipherSuitesInCommon
        | P::NoKxGroupsInCommon
        | P::NamedGroupsExtensionRequired
        | P::EcPointsExtensionRequired
        | P::NoEcPointFormatsInCommon
        | P::UncompressedEcPointsRequired => {
            "the client offers no cipher that is held safe: turn on ECDHE (X25519, P-256 or P-384) with \
             AES-GCM or ChaCha20-Poly1305 in it"
                .to_owned()
        }
        P::NoSignatureSchemesInCommon => {
            "the client takes no signature that the broker's key makes: give the broker a certificate \
             with a key of another kind, RSA or ECDSA"
                .to_owned()
        }
        other => format!("the client and the broker have no TLS in common: {other:?}"),
    }
}
