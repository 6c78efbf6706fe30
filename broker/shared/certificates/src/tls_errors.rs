//! Readable messages for TLS errors, most of which rustls prints as `Debug` output.

use std::error::Error;
use std::fmt::Debug;
use std::io;

use rustls::AlertDescription;

use crate::chain_error::ChainError;

/// Finds the TLS error in an error's source chain.
#[must_use]
pub fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    error.downcast_ref().or_else(|| {
        // `io::Error::source` skips the wrapped error itself.
        match error.downcast_ref::<io::Error>() {
            Some(error) => tls_error(error.get_ref()?),
            None => tls_error(error.source()?),
        }
    })
}

/// Describes the TLS error in an error's source chain, with a remedy.
#[must_use]
pub fn describe_tls_error(error: &(dyn Error + 'static)) -> Option<String> {
    use rustls::Error as E;
    Some(match tls_error(error)? {
        E::InvalidCertificate(error) => format!("the certificate {}", ChainError::from(error)),
        E::AlertReceived(alert) => describe_alert(*alert),
        E::InvalidMessage(_) => {
            "the peer did not use TLS: check the port, and that the peer has TLS enabled".to_owned()
        }
        E::PeerIncompatible(why) => {
            format!("the peer's TLS settings are incompatible: {}", variant_to_words(why))
        }
        E::PeerMisbehaved(why) => {
            format!("the peer violated the TLS protocol: {}", variant_to_words(why))
        }
        E::General(text) => format!("TLS failed: {text}"),
        other => format!("TLS failed: {}", variant_to_words(other)),
    })
}

/// Replaces the message of an I/O error with a readable one if TLS caused it.
#[must_use]
pub fn explain_io_error(error: io::Error) -> io::Error {
    match describe_tls_error(&error) {
        Some(words) => io::Error::new(error.kind(), words),
        None => error,
    }
}

fn describe_alert(alert: AlertDescription) -> String {
    use AlertDescription as A;
    let advice = match alert {
        A::CertificateRequired => ": it requires a client certificate",
        A::UnknownCA
        | A::BadCertificate
        | A::UnsupportedCertificate
        | A::CertificateRevoked
        | A::CertificateExpired
        | A::CertificateUnknown => ": it rejected the certificate presented to it",
        A::HandshakeFailure | A::ProtocolVersion | A::InsufficientSecurity => {
            ": it requires a client certificate, or does not support TLS 1.2 with ECDHE and \
             AES-GCM or ChaCha20-Poly1305"
        }
        _ => "",
    };
    format!("the peer sent the TLS alert {}{advice}", alert_name(alert))
}

/// The name of an alert, in quotes.
#[must_use]
pub fn alert_name(alert: AlertDescription) -> String {
    format!("\"{}\"", variant_to_words(&alert))
}

/// The name of an enum's variant as words: `UnknownCA` becomes `unknown ca`.
pub(crate) fn variant_to_words(variant: &dyn Debug) -> String {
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
