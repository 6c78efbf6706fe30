//! Diagnoses why a client and a listener share no TLS parameters.
//!
//! rustls reports the first failed check, which is often not the cause: a PSK client fails for its
//! missing curves, and an RSA-only client for its cipher suites.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;

use broker_certificates::{provider, tls_error};
use rustls::{Error, PeerIncompatible as P, SignatureAlgorithm};

use super::ClientHello;

thread_local! {
    /// The type of the server key that this thread selected last. rustls compares the key with the
    /// ClientHello in the same call.
    static SERVER_KEY: Cell<Option<SignatureAlgorithm>> = const { Cell::new(None) };
}

pub(crate) fn record_server_key(algorithm: SignatureAlgorithm) {
    SERVER_KEY.set(Some(algorithm));
}

impl ClientHello {
    /// Replaces rustls's error with its cause, if the ClientHello shows one.
    #[must_use]
    pub fn explain_error(&self, error: io::Error) -> io::Error {
        let Some(Error::PeerIncompatible(why)) = tls_error(&error) else { return error };
        self.mismatch_cause(why, SERVER_KEY.take()).map_or(error, io::Error::other)
    }

    fn mismatch_cause(&self, why: &P, key: Option<SignatureAlgorithm>) -> Option<String> {
        if self.suites.is_empty() {
            return None;
        }
        let provider = provider();
        let shared =
            || provider.cipher_suites.iter().filter(|it| self.suites.contains(&it.suite().into()));
        let cause = match why {
            _ if !self.offers_tls12 => "supports neither TLS 1.2 nor 1.3: upgrade its TLS library",
            P::SupportedVersionsExtensionRequired | P::Tls12NotOfferedOrEnabled => {
                "does not offer TLS 1.3, which this listener requires: enable it in the client, or \
                 remove tls13_only (tls_version)"
            }
            _ if shared().next().is_none() => return Some(self.unsupported_suites()),
            P::NoCipherSuitesInCommon
                if shared()
                    .any(|it| key.is_some_and(|key| it.usable_for_signature_algorithm(key))) =>
            {
                "offers no supported cipher suite for its highest TLS version: enable AES-GCM or \
                 ChaCha20-Poly1305 for that version"
            }
            P::NoCipherSuitesInCommon | P::NoSignatureSchemesInCommon => {
                return key.map(key_mismatch_message);
            }
            P::NoKxGroupsInCommon | P::NamedGroupsExtensionRequired => {
                "offers no supported curve for the key exchange: enable X25519, P-256 or P-384"
            }
            P::SignatureAlgorithmsExtensionRequired => {
                "sends no signature_algorithms extension, so it accepts only SHA-1 or a PSK: \
                 enable certificates with SHA-256 in the client"
            }
            _ => return None,
        };
        Some(format!("the client {cause}"))
    }

    fn unsupported_suites(&self) -> String {
        let kinds: BTreeSet<_> =
            self.suites.iter().copied().filter_map(unsupported_suite_reason).collect();
        format!(
            "the client offers only unsupported cipher suites ({}): enable ECDHE with AES-GCM or \
             ChaCha20-Poly1305 in the client, or terminate its TLS at a proxy",
            Vec::from_iter(kinds).join(", ")
        )
    }
}

fn key_mismatch_message(key: SignatureAlgorithm) -> String {
    let (has, other, needed) = match key {
        SignatureAlgorithm::RSA => ("RSA", "EC", "ECDHE-RSA and RSA-PSS with SHA-256"),
        SignatureAlgorithm::ECDSA => ("EC", "RSA", "ECDSA with that key's curve"),
        _ => ("Ed25519", "RSA or EC", "Ed25519"),
    };
    format!(
        "the server certificate has an {has} key, whose signatures the client does not accept: use \
         a server certificate with an {other} key, or enable {needed} in the client"
    )
}

/// Why a cipher suite is unsupported, by IANA number; `None` for signalling values.
const fn unsupported_suite_reason(suite: u16) -> Option<&'static str> {
    Some(match suite {
        0xFF | 0x5600 => return None,
        0x2C..=0x2E | 0x8A..=0x95 | 0xA8..=0xB9 | 0xC033..=0xC03B | 0xC064..=0xC071 => "PSK",
        0xC08E..=0xC09B | 0xC0A4..=0xC0AB | 0xCCAB..=0xCCAE | 0xD001..=0xD005 => "PSK",
        0x0A | 0x2F..=0x3A | 0x3C..=0x46 | 0x67..=0x6D | 0x84..=0x89 | 0xBA..=0xC5 => "CBC",
        0xC008..=0xC00A | 0xC012..=0xC014 | 0xC023..=0xC02A | 0xC072..=0xC079 => "CBC",
        0x1304 | 0x1305 | 0xC09C..=0xC0A3 | 0xC0AC..=0xC0AF => "CCM",
        0x9C | 0x9D => "RSA key exchange",
        0x9E | 0x9F | 0xCCAA => "DHE",
        _ => "other",
    })
}
