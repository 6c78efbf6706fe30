//! Errors of TLS in words. rustls writes most of them as Rust's debug text.

use std::error::Error;
use std::fmt::Debug;
use std::io;

use rustls::AlertDescription;

use crate::fault::Fault;

/// The error of TLS among the causes of another.
#[must_use]
pub fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    error.downcast_ref().or_else(|| {
        // The source of an I/O error is that of the error which it holds.
        match error.downcast_ref::<io::Error>() {
            Some(error) => tls_error(error.get_ref()?),
            None => tls_error(error.source()?),
        }
    })
}

/// What went wrong and what to do, if TLS is among the causes of an error.
#[must_use]
pub fn in_words(error: &(dyn Error + 'static)) -> Option<String> {
    use rustls::Error as E;
    Some(match tls_error(error)? {
        E::InvalidCertificate(error) => format!("the certificate {}", Fault::from(error)),
        E::AlertReceived(alert) => of_alert(*alert),
        E::InvalidMessage(_) => {
            "what came is no TLS: check the port, and whether the other side has TLS".to_owned()
        }
        E::PeerIncompatible(why) => format!("both sides have no TLS in common: {}", spelled(why)),
        E::PeerMisbehaved(why) => {
            format!("the other side breaks the rules of TLS: {}", spelled(why))
        }
        E::General(text) => format!("TLS failed: {text}"),
        other => format!("TLS failed: {}", spelled(other)),
    })
}

/// The same error, with its cause in words if that is one of TLS.
#[must_use]
pub fn explained(error: io::Error) -> io::Error {
    match in_words(&error) {
        Some(words) => io::Error::new(error.kind(), words),
        None => error,
    }
}

fn of_alert(alert: AlertDescription) -> String {
    use AlertDescription as A;
    let advice = match alert {
        A::CertificateRequired => ": it wants a certificate of this side",
        A::UnknownCA
        | A::BadCertificate
        | A::UnsupportedCertificate
        | A::CertificateRevoked
        | A::CertificateExpired
        | A::CertificateUnknown => ": it refuses the certificate of this side",
        A::HandshakeFailure | A::ProtocolVersion | A::InsufficientSecurity => {
            ": it wants a certificate of this side, or lacks TLS 1.2 with ECDHE and AES-GCM or \
             ChaCha20-Poly1305"
        }
        _ => "",
    };
    format!("the other side ended TLS with the alert {}{advice}", alert_in_words(alert))
}

/// The name of an alert, in quotes.
#[must_use]
pub fn alert_in_words(alert: AlertDescription) -> String {
    format!("\"{}\"", spelled(&alert))
}

/// The name of an enum's variant as words: `UnknownCA` becomes `unknown ca`.
pub(crate) fn spelled(variant: &dyn Debug) -> String {
    let (mut words, mut is_in_word) = (String::new(), false);
    for letter in format!("{variant:?}").chars().take_while(char::is_ascii_alphanumeric) {
        if is_in_word && letter.is_ascii_uppercase() {
            words.push(' ');
        }
        is_in_word = !letter.is_ascii_uppercase();
        words.push(letter.to_ascii_lowercase());
    }
    words
}
