//! Client transports: a stream socket with optional TLS and WebSocket layers.
//!
//! Layer: below the worker's sockets. IO, independent of MQTT. Nothing here blocks: the socket
//! supplies input, and writes may be partial.

mod handshake_socket;
mod raw_socket;
mod tls;
mod tls_handshake;
mod websocket;

use std::io;

use broker_cluster::inter_thread::ClientSocket;
use rustls::pki_types::CertificateDer;

pub(super) use handshake_socket::Stream;
pub(super) use raw_socket::RawSocket;
pub(super) use tls::Tls;
pub(super) use tls_handshake::TlsStream;
pub(super) use websocket::WebSocket;

/// A writable socket.
trait Sink {
    /// Writes without blocking.
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize>;
}

/// Whether the client may still send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Open,
    /// The client sent a TLS `close_notify` or WebSocket Close.
    Closed,
}

/// The layers between a client's socket and the engine.
pub(super) struct Transport {
    pub(super) wire: RawSocket,
    tls: Option<Box<Tls>>,
    websocket: Option<Box<WebSocket>>,
}

impl Transport {
    pub(super) fn new(
        wire: RawSocket,
        tls: Option<Box<Tls>>,
        websocket: Option<Box<WebSocket>>,
    ) -> Self {
        Self { wire, tls, websocket }
    }

    /// The client's certificate chain, from this handshake or the resumed session.
    pub(super) fn client_chain(&self) -> &[CertificateDer<'static>] {
        match (&self.tls, &self.wire) {
            (Some(tls), _) => tls.state().peer_certificates().unwrap_or_default(),
            (None, RawSocket::Memory(client)) => client.client_chain(),
            (None, RawSocket::Kernel(_)) => &[],
        }
    }

    /// Re-registers the socket with the runtime, for an HTTP client.
    pub(super) fn into_stream(self) -> io::Result<(Stream, Option<Box<Tls>>)> {
        let socket = match self.wire {
            RawSocket::Kernel(it) if it.local_addr()?.is_unix() => ClientSocket::Unix(it.into()),
            RawSocket::Kernel(it) => ClientSocket::Tcp(it.into()),
            RawSocket::Memory(client) => ClientSocket::Memory(client),
        };
        Ok((socket.try_into()?, self.tls))
    }

    /// Decodes raw socket data and passes the content to `take` in chunks.
    ///
    /// # Errors
    /// A TLS or WebSocket protocol violation.
    pub(super) fn read(&mut self, raw: &mut [u8], mut take: impl FnMut(&[u8])) -> io::Result<Side> {
        let side = match (&mut self.tls, &mut self.websocket) {
            (None, None) => {
                take(raw);
                return Ok(Side::Open);
            }
            (Some(tls), None) => tls.decrypt(raw, take),
            (None, Some(websocket)) => websocket.read(raw, take),
            (Some(tls), Some(websocket)) => {
                let mut side = Ok(Side::Open);
                let below = tls.decrypt(raw, |piece| {
                    if matches!(side, Ok(Side::Open)) {
                        side = websocket.read(piece, &mut take);
                    }
                })?;
                if below == Side::Closed { Ok(below) } else { side }
            }
        };
        // Send any alert, key update or pong. The remainder goes with the next write.
        let _ = self.flush();
        if self.websocket.as_ref().is_some_and(|websocket| websocket.is_over_output_limit()) {
            return Err(io::Error::other("the client sends pings but does not read"));
        }
        side
    }

    /// Passes on data received immediately after the TLS handshake.
    ///
    /// # Errors
    /// A WebSocket protocol violation.
    pub(super) fn read_early_data(&mut self, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let early = self.tls.as_mut().map(|tls| std::mem::take(&mut tls.early));
        let Some(early) = early.filter(|early| !early.is_empty()) else { return Ok(()) };
        match &mut self.websocket {
            None => take(&early),
            Some(websocket) => _ = websocket.read(&early, take)?,
        }
        Ok(())
    }

    /// Writes without blocking and returns the number of bytes accepted.
    ///
    /// # Errors
    /// `WouldBlock` when nothing could be taken; anything else means that the socket is broken.
    pub(super) fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match (&mut self.tls, &mut self.websocket) {
            (None, None) => return self.wire.try_write(bytes),
            (Some(tls), None) => return tls.write(&self.wire, bytes),
            (_, Some(_)) => self.flush()?,
        }
        let Some(websocket) = &mut self.websocket else { return Ok(0) };
        let taken = websocket.write(bytes)?;
        match self.flush() {
            // The accepted bytes are buffered, as `has_pending` reports.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(taken),
            other => other.map(|()| taken),
        }
    }

    /// Whether accepted bytes are still buffered.
    pub(super) fn has_pending(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.has_unsent())
            || self.websocket.as_ref().is_some_and(|websocket| !websocket.pending().is_empty())
    }

    /// Writes pending bytes.
    ///
    /// # Errors
    /// `WouldBlock` when some are left; anything else means that the socket is broken.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        if let Some(websocket) = &mut self.websocket {
            while !websocket.pending().is_empty() {
                let written = match &mut self.tls {
                    None => self.wire.try_write(websocket.pending())?,
                    Some(tls) => tls.write(&self.wire, websocket.pending())?,
                };
                websocket.consume_output(written);
            }
        }
        match &mut self.tls {
            None => Ok(()),
            Some(tls) => tls.flush(&self.wire),
        }
    }

    /// Closes the write side of every layer. Best effort: the client may be gone or not reading.
    pub(super) fn shut_down(&mut self) {
        if let Some(websocket) = &mut self.websocket {
            websocket.close();
            let _ = self.flush();
        }
        if let Some(tls) = &mut self.tls {
            tls.close(&self.wire);
        }
        self.wire.shut_down();
    }
}
