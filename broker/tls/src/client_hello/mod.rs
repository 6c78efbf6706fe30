//! Adapts a listener's TLS configuration to a client's ClientHello. Pure.
//!
//! rustls ignores the extensions that ask for small records, and doesn't expose them. So the broker
//! reads the ClientHello first. Only rustls validates it.

#[cfg(test)]
mod hello_test;
mod mismatch;

use std::sync::Arc;

use broker_config::Listener;
use rustls::ServerConfig;

pub(super) use self::mismatch::record_server_key;
use super::tickets::NoTickets;
use super::wire_reader::WireReader;

/// A ClientHello that is incomplete after so many bytes gets the listener's settings unchanged.
const HELLO_BYTES_MAX: usize = 16 * 1024;

/// The range of limits on a record's plaintext. Source: RFC 8449 section 4.
const RECORD_BYTES_MIN: usize = 63;
const RECORD_BYTES_MAX: usize = 16 * 1024;
const RECORD_HEADER_BYTES: usize = 5;

const HANDSHAKE_RECORD: u8 = 22;
const CLIENT_HELLO: u8 = 1;

const MAX_FRAGMENT_LENGTH: usize = 1;
const SUPPORTED_GROUPS: usize = 10;
const SIGNATURE_ALGORITHMS: usize = 13;
const RECORD_SIZE_LIMIT: usize = 28;
const SUPPORTED_VERSIONS: usize = 43;
const PSK_KEY_EXCHANGE_MODES: usize = 45;

/// wolfSSL sends these extensions in this order.
const WOLFSSL_ORDER: [usize; 4] =
    [PSK_KEY_EXCHANGE_MODES, SUPPORTED_VERSIONS, SIGNATURE_ALGORITHMS, SUPPORTED_GROUPS];

/// The client's offered parameters and requested limits. The default requests nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ClientHello {
    offers_tls12: bool,
    suites: Vec<u16>,
    /// The key exchange groups, in order of preference.
    pub(super) curves: Vec<u16>,
    record_bytes_max: Option<usize>,
    is_wolfssl: bool,
}

impl ClientHello {
    /// Reads the first bytes of a connection; `None`: more are needed. Anything that is not a
    /// ClientHello gives the default.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (messages, rest) = handshake_records(bytes);
        let is_hello = messages.first().is_none_or(|kind| *kind == CLIENT_HELLO);
        if is_hello && let Some(body) = messages.get(1..).and_then(|it| WireReader(it).prefixed(3))
        {
            return Some(Self::parse(body).unwrap_or_default());
        }
        let continues = matches!(
            rest,
            [] | [HANDSHAKE_RECORD]
                | [HANDSHAKE_RECORD, 3]
                | [HANDSHAKE_RECORD, 3, _]
                | [HANDSHAKE_RECORD, 3, _, ..=0x40, ..]
        );
        (!is_hello || !continues || bytes.len() >= HELLO_BYTES_MAX).then(Self::default)
    }

    /// Spec: RFC 8446 section 4.1.2.
    fn parse(body: &[u8]) -> Option<Self> {
        let mut body = WireReader(body);
        let offers_tls12 = body.number(2)? >= 0x0303;
        let _random = body.take(32)?;
        let session_id = body.prefixed(1)?;
        let codes =
            |list: &[u8]| list.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
        let (suites, mut curves) = (codes(body.prefixed(2)?), Vec::new());
        let _compression = body.prefixed(1)?;
        let mut extensions = WireReader(body.prefixed(2).unwrap_or_default());
        let (mut fragment, mut record, mut offers_psk_ke) = (None, None, false);
        let mut order = &WOLFSSL_ORDER[..];
        while let Some(kind) = extensions.number(2) {
            order = order.strip_prefix(&[kind]).unwrap_or(order);
            match (kind, extensions.prefixed(2)?) {
                (MAX_FRAGMENT_LENGTH, &[code @ 1..=4]) => fragment = Some(256 << code),
                // In TLS 1.3 the limit includes one byte for the content type.
                (RECORD_SIZE_LIMIT, limit) => record = WireReader(limit).number(2)?.checked_sub(1),
                (PSK_KEY_EXCHANGE_MODES, [_, modes @ ..]) => offers_psk_ke = modes.contains(&0),
                (SUPPORTED_GROUPS, [_, _, list @ ..]) => curves = codes(list),
                _ => {}
            }
        }
        // Clients that shuffle their extensions send a session ID, and don't offer psk_ke.
        let is_wolfssl = order.is_empty() && (session_id.is_empty() || offers_psk_ke);
        let record_bytes_max = record.into_iter().chain(fragment).min();
        Some(Self { offers_tls12, suites, curves, record_bytes_max, is_wolfssl })
    }

    /// The configuration for this client on `listener`. It is copied only if it changes.
    #[must_use]
    pub fn adapt_config(
        &self,
        mut config: Arc<ServerConfig>,
        listener: &Listener,
    ) -> Arc<ServerConfig> {
        let limits = listener.tls_record_bytes_max.map(|bytes| bytes as usize).into_iter();
        if let Some(bytes @ ..RECORD_BYTES_MAX) = limits.chain(self.record_bytes_max).min() {
            let bytes = bytes.max(RECORD_BYTES_MIN) + RECORD_HEADER_BYTES;
            Arc::make_mut(&mut config).max_fragment_size = Some(bytes);
        }
        if !listener.tls_session_tickets {
            Arc::make_mut(&mut config).ticketer = Arc::new(NoTickets);
        }
        // wolfSSL closes the connection at a ticket nonce of more than 8 bytes. rustls's has 32.
        if !listener.tls_session_tickets || self.is_wolfssl {
            Arc::make_mut(&mut config).send_tls13_tickets = 0;
        }
        config
    }
}

/// Puts each unencrypted handshake message of a server's flight into a record of its own.
///
/// rustls joins the messages and cuts them at the record limit, but Mbed TLS 2 can't reassemble a
/// handshake message. Encrypted messages come after a record of another type, and stay as they are.
#[must_use]
pub fn one_message_per_record(flight: &[u8]) -> Vec<u8> {
    let (messages, rest) = handshake_records(flight);
    let (mut messages, mut records) = (WireReader(&messages), Vec::new());
    while let Some(length) = messages.0.get(1..).and_then(|it| WireReader(it).number(3))
        && let Some(message) = messages.take(4 + length)
    {
        for fragment in message.chunks(RECORD_BYTES_MAX) {
            records.extend([HANDSHAKE_RECORD, 3, 3]);
            records.extend((fragment.len() as u16).to_be_bytes());
            records.extend(fragment);
        }
    }
    records.extend(rest);
    records
}

/// The content of the complete handshake records at the start of `bytes`, and what follows them.
fn handshake_records(mut bytes: &[u8]) -> (Vec<u8>, &[u8]) {
    let mut content = Vec::new();
    while let [HANDSHAKE_RECORD, 3, _, record @ ..] = bytes
        && let Some(fragment) = WireReader(record).prefixed(2)
    {
        content.extend(fragment);
        bytes = &bytes[RECORD_HEADER_BYTES + fragment.len()..];
    }
    (content, bytes)
}
