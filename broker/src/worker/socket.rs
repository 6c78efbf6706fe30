//! A client socket: non-blocking reads and writes, and per-connection state.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::io;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::task::Waker;
use std::time::Duration;

use broker_core::types::ConnectionId;
use mio::Token;
use tokio::task::JoinHandle;

use super::external_acl::Questions;
use super::scram::Exchange;
use super::transport::{Side, Transport};
use broker_cluster::inter_thread::{ConnectionPermit, ConnectionSlot, ListenerId};
use broker_tls::ExternalCertificate;

/// The connection's lifecycle phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Reading and writing.
    Open,
    /// Closed by the engine; remaining output is being written.
    Closing,
    /// Removed from the engine.
    Gone,
}

/// Read readiness, cached because the poller is edge-triggered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Input {
    /// Nothing, until the next event.
    Nothing,
    /// Data is available. A short read drains it.
    Bytes,
    /// The client has closed, possibly after unread data. No event follows.
    Closed,
}

/// A client's socket and its worker-side state.
pub(super) struct Socket {
    pub(super) connection: ConnectionId,
    pub(super) listener: ListenerId,
    transport: RefCell<Transport>,
    phase: Cell<Phase>,
    /// The engine has paused reading.
    is_paused: Cell<bool>,
    input: Cell<Input>,
    /// The TLS or WebSocket layer has closed or failed, even if the socket is open.
    has_ended: Cell<bool>,
    /// Output is waiting for the socket to become writable.
    pub(super) awaits_writable: Cell<bool>,
    pub(super) permit: ConnectionPermit,
    /// A certificate from an identity provider's CA, kept from the handshake until CONNECT.
    pub(super) certificate: Cell<Option<Box<ExternalCertificate>>>,
    login: OnceCell<Box<Login>>,
    /// Bytes of MQTT packets from the client.
    pub(super) bytes_in: Cell<u64>,
    /// Bytes of MQTT packets to the client.
    pub(super) bytes_out: Cell<u64>,
    /// `None` for a login on an HTTP connection, which holds the slot itself.
    _slot: Option<ConnectionSlot>,
}

const _: () = assert!(size_of::<Socket>() <= 144, "the allocator's next size has 32 bytes more");

/// State needed only for multi-step authentication.
#[derive(Default)]
pub(super) struct Login {
    pub(super) exchange: Cell<Option<Box<Exchange>>>,
    /// The task that queries the identity providers for this client.
    pub(super) task: Cell<Option<JoinHandle<()>>>,
    /// Channel to that task, if the provider authorises topics.
    pub(super) acl_requests: RefCell<Option<Questions>>,
}

/// A worker's buffer, shared by all its sockets: an idle connection owns none.
pub(super) struct Scratch {
    /// Allocated by the first read.
    raw: Vec<u8>,
}

/// How long the kernel keeps sending unread data after the socket is closed.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes read from a socket at a time.
const RAW_BYTES: usize = 64 * 1024;

impl Scratch {
    pub(super) const fn new() -> Self {
        Self { raw: Vec::new() }
    }
}

/// The outcome of a read.
pub(super) enum ReadProgress {
    /// All available data was read.
    Drained,
    /// The buffer was filled; more data may be available.
    Filled,
    /// The client has closed its side, or broken TLS.
    Ended,
}

impl Socket {
    pub(super) fn new(
        connection: ConnectionId,
        listener: ListenerId,
        transport: Transport,
        slot: Option<ConnectionSlot>,
        permit: ConnectionPermit,
    ) -> Self {
        Self {
            connection,
            listener,
            transport: RefCell::new(transport),
            phase: Cell::new(Phase::Open),
            is_paused: Cell::new(false),
            awaits_writable: Cell::new(false),
            input: Cell::new(Input::Nothing),
            has_ended: Cell::new(false),
            permit,
            certificate: Cell::new(None),
            login: OnceCell::new(),
            bytes_in: Cell::new(0),
            bytes_out: Cell::new(0),
            _slot: slot,
        }
    }

    /// The client's address, from the proxy or the OS. `None` for a Unix socket or a disconnected
    /// client.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.permit.proxied().or_else(|| self.transport.borrow().wire.address())
    }

    pub(super) fn transport(&self) -> Ref<'_, Transport> {
        self.transport.borrow()
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase.get()
    }

    pub(super) fn set_phase(&self, phase: Phase) {
        self.phase.set(phase);
    }

    /// Limits how long the kernel retains unread output. Otherwise it keeps trying as long as the
    /// peer responds, even after the socket is closed.
    pub(super) fn set_unsent_data_timeout(&self) {
        self.transport.borrow().wire.set_unsent_data_timeout(UNREAD_TIMEOUT);
    }

    /// Marks the socket as removed from the engine; output no longer waits for the client.
    pub(super) fn mark_removed(&self) {
        self.phase.set(Phase::Gone);
        if let Some(task) = self.login.get().and_then(|login| login.task.take()) {
            task.abort();
        }
        if self.awaits_writable.take() {
            self.set_unsent_data_timeout();
        }
        self.permit.mark_waiting_for_client();
    }

    /// The first call allocates it.
    pub(super) fn login(&self) -> &Login {
        self.login.get_or_init(Box::default)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused.get()
    }

    pub(super) fn pause(&self) {
        self.is_paused.set(true);
    }

    /// Resumes reading.
    pub(super) fn resume(&self) {
        self.is_paused.set(false);
    }

    /// Its key in poller events and the read queue.
    pub(super) const fn token(&self) -> Token {
        Token(self.connection.0 as usize)
    }

    /// The descriptor to poll; `None` for an in-memory client.
    pub(super) fn descriptor(&self) -> Option<RawFd> {
        self.transport.borrow().wire.descriptor()
    }

    /// Records an event, and returns whether the reader must be woken.
    pub(super) fn record_input(&self, input: Input) -> bool {
        self.input.replace(self.input.get().max(input)) < input
    }

    /// Reads once and passes the data to `take` in chunks; a removed socket discards it. After
    /// `None`, the poller or an in-memory client's waker signals new input.
    pub(super) fn read(
        &self,
        scratch: &mut Scratch,
        waker: impl FnOnce() -> Waker,
        take: impl FnMut(&[u8]),
    ) -> Option<ReadProgress> {
        if self.has_ended.get() {
            return Some(ReadProgress::Ended);
        }
        if self.input.get() == Input::Nothing && self.descriptor().is_some() {
            return None;
        }
        let mut transport = self.transport.borrow_mut();
        if scratch.raw.is_empty() {
            scratch.raw = vec![0; RAW_BYTES];
        }
        let count = match transport.wire.try_read(&mut scratch.raw, waker) {
            Ok(count @ 1..) => count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.input.set(Input::Nothing);
                return None;
            }
            Ok(0) | Err(_) => return Some(ReadProgress::Ended),
        };
        if self.phase() != Phase::Gone
            && !matches!(transport.read(&mut scratch.raw[..count], take), Ok(Side::Open))
        {
            self.has_ended.set(true);
            return Some(ReadProgress::Ended);
        }
        if count == RAW_BYTES {
            return Some(ReadProgress::Filled);
        }
        if self.input.get() == Input::Bytes {
            self.input.set(Input::Nothing);
        }
        Some(ReadProgress::Drained)
    }

    /// Writes without blocking and returns the number of bytes accepted.
    ///
    /// # Errors
    /// `WouldBlock` when nothing could be taken; anything else means that the socket is broken.
    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.transport.borrow_mut().try_write(bytes)
    }

    /// Whether accepted bytes are still buffered.
    pub(super) fn has_pending(&self) -> bool {
        self.transport.borrow().has_pending()
    }

    /// Writes pending bytes.
    ///
    /// # Errors
    /// `WouldBlock` when some are left; anything else means that the socket is broken.
    pub(super) fn flush_pending(&self) -> io::Result<()> {
        self.transport.borrow_mut().flush()
    }

    /// Shuts down the write side.
    pub(super) fn shut_down(&self) {
        self.transport.borrow_mut().shut_down();
    }

    /// Passes on data received immediately after the handshake.
    ///
    /// # Errors
    /// A WebSocket protocol violation.
    pub(super) fn take_early_data(&self, take: impl FnMut(&[u8])) -> io::Result<()> {
        self.transport.borrow_mut().read_early_data(take)
    }
}

#[cfg(test)]
#[path = "socket_test.rs"]
mod tests;
