//! TLS on rustls's unbuffered API: ciphertext in, plaintext out. IO only in `write` and `flush`.
//!
//! The buffered API keeps 4 KiB for each connection. Here records are decrypted in the worker's buffer,
//! and a connection owns a buffer only while a record is incomplete or its socket is full.

use std::io;
use std::sync::Arc;

use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic,
};
use rustls::{CommonState, ServerConfig};

use super::{Side, Sink};

/// Buffer limit for an incomplete record or handshake message, as in the buffered API.
const INCOMPLETE_BYTES_MAX: usize = 0xFFFF;

/// Maximum plaintext per write, and so roughly the most buffered for a full socket.
const WRITE_BYTES_MAX: usize = 64 * 1024;

/// Maximum record overhead per write. A key update needs more.
const WRITE_OVERHEAD_BYTES: usize = 128;

/// The server's side of one TLS connection.
pub(in crate::worker) struct Tls {
    connection: UnbufferedServerConnection,
    /// The start of a record or handshake message. rustls must get it again at every call.
    incomplete: Vec<u8>,
    /// Records not yet written to the socket.
    pub(super) unsent: Vec<u8>,
    /// Plaintext received before the connection was registered with the engine.
    pub(super) early: Vec<u8>,
    client: Side,
    /// After a fatal error nothing is decrypted or encrypted. rustls leaves that to its caller.
    has_failed: bool,
}

impl Tls {
    pub(super) fn new(config: Arc<ServerConfig>) -> io::Result<Box<Self>> {
        Ok(Box::new(Self {
            connection: UnbufferedServerConnection::new(config).map_err(io::Error::other)?,
            incomplete: Vec::new(),
            unsent: Vec::new(),
            early: Vec::new(),
            client: Side::Open,
            has_failed: false,
        }))
    }

    /// The negotiated connection state.
    pub(in crate::worker) fn state(&self) -> &CommonState {
        &self.connection
    }

    /// Whether the client may still send.
    pub(super) const fn client_side(&self) -> Side {
        self.client
    }

    /// Decrypts socket data into `take`. Responses are buffered until [`Self::flush`].
    ///
    /// # Errors
    /// A current or earlier TLS protocol violation.
    pub(super) fn decrypt(&mut self, raw: &mut [u8], take: impl FnMut(&[u8])) -> io::Result<Side> {
        if self.has_failed {
            return Err(invalid("TLS has already failed"));
        }
        let decrypted = self.join_and_process(raw, take);
        if decrypted.is_err() {
            self.has_failed = true;
            self.queue_alert();
        }
        decrypted.map(|()| self.client)
    }

    fn join_and_process(&mut self, raw: &mut [u8], take: impl FnMut(&[u8])) -> io::Result<()> {
        let mut joined = std::mem::take(&mut self.incomplete);
        if joined.is_empty() {
            let used = self.process(raw, take)?;
            self.incomplete = raw[used..].to_vec();
        } else {
            joined.extend_from_slice(raw);
            self.incomplete = match self.process(&mut joined, take)? {
                0 => joined,
                used => joined[used..].to_vec(),
            };
        }
        match self.incomplete.len() {
            ..=INCOMPLETE_BYTES_MAX => Ok(()),
            _ => Err(invalid("a handshake message is too long")),
        }
    }

    /// Processes all complete records. Returns the number of bytes consumed.
    fn process(&mut self, bytes: &mut [u8], mut take: impl FnMut(&[u8])) -> io::Result<usize> {
        let mut used = 0;
        loop {
            let UnbufferedStatus { discard, state } =
                self.connection.process_tls_records(&mut bytes[used..]);
            used += discard;
            match state.map_err(invalid)? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record.map_err(invalid)?;
                        used += record.discard;
                        take(record.payload);
                    }
                }
                ConnectionState::EncodeTlsData(record) => append(record, &mut self.unsent),
                // `unsent` keeps the order of all records.
                ConnectionState::TransmitTlsData(records) => records.done(),
                ConnectionState::PeerClosed => self.client = Side::Closed,
                ConnectionState::WriteTraffic(_)
                | ConnectionState::BlockedHandshake
                | ConnectionState::Closed => break,
                _ => return Err(invalid("the client sent early data, which is not accepted")),
            }
        }
        // What follows `close_notify` is ignored. Spec: RFC 8446 section 6.1.
        Ok(if self.client == Side::Closed { bytes.len() } else { used })
    }

    /// Queues the alert for a fatal error.
    fn queue_alert(&mut self) {
        // rustls emits queued output before it processes input.
        while self.connection.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(record)) =
                self.connection.process_tls_records(&mut []).state
        {
            append(record, &mut self.unsent);
        }
    }

    /// Appends the records that `seal` produces, given their approximate size.
    fn seal(
        &mut self,
        bytes: usize,
        seal: impl Fn(&mut Traffic<'_>, &mut [u8]) -> Result<usize, EncryptError>,
    ) -> io::Result<()> {
        if self.has_failed {
            // The client has its alert. The reader ends the connection.
            return Ok(());
        }
        let state = self.connection.process_tls_records(&mut self.incomplete).state;
        let Ok(ConnectionState::WriteTraffic(mut traffic)) = state else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let (start, mut bytes_left) = (self.unsent.len(), bytes + WRITE_OVERHEAD_BYTES);
        loop {
            self.unsent.resize(start + bytes_left, 0);
            let sealed = seal(&mut traffic, &mut self.unsent[start..]);
            self.unsent.truncate(start + sealed.as_ref().map_or(0, |written| *written));
            match sealed {
                Err(EncryptError::InsufficientSize(size)) => bytes_left = size.required_size,
                sealed => return sealed.map(drop).map_err(io::Error::other),
            }
        }
    }

    /// Encrypts and writes without blocking, buffering any accepted but unwritten data.
    ///
    /// # Errors
    /// `WouldBlock` when nothing could be taken; anything else means that the socket is broken.
    pub(super) fn write(&mut self, stream: &impl Sink, bytes: &[u8]) -> io::Result<usize> {
        self.flush(stream)?;
        let taken = &bytes[..bytes.len().min(WRITE_BYTES_MAX)];
        self.seal(taken.len(), |traffic, out| traffic.encrypt(taken, out))?;
        match self.flush(stream) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken.len()),
        }
    }

    /// Whether records wait for the socket.
    pub(super) const fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Writes records until none is left or the socket would block.
    pub(super) fn flush(&mut self, stream: &impl Sink) -> io::Result<()> {
        while self.has_unsent() {
            let written = stream.try_write(&self.unsent)?;
            self.unsent.drain(..written);
        }
        self.unsent = Vec::new();
        Ok(())
    }

    /// Sends `close_notify` if the socket is writable.
    pub(super) fn close(&mut self, stream: &impl Sink) {
        let _ = self.seal(0, |traffic, out| traffic.queue_close_notify(out));
        let _ = self.flush(stream);
    }
}

type Traffic<'a> = WriteTraffic<'a, ServerConnectionData>;

fn append(mut record: EncodeTlsData<'_, ServerConnectionData>, unsent: &mut Vec<u8>) {
    let start = unsent.len();
    // The first call only returns the required size.
    while let Err(EncodeError::InsufficientSize(size)) = record.encode(&mut unsent[start..]) {
        unsent.resize(start + size.required_size, 0);
    }
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
