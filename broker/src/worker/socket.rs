//! One client's socket: reads and writes that never wait, and what must be remembered of it.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::io;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::task::Waker;
use std::time::Duration;

use broker_core::types::ConnectionId;
use mio::Token;
use tokio::task::JoinHandle;

use super::outside_topics::Questions;
use super::scram::Exchange;
use super::transport::{Side, Transport};
use broker_cluster::threads::{ConnectionPermit, ConnectionSlot, ListenerId};
use broker_tls::OutsideCertificate;

/// Where a connection stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Bytes come and go.
    Open,
    /// The engine is done with it; what is left of its output is being written.
    Closing,
    /// The engine has forgotten it.
    Gone,
}

/// What a socket may have to read. The poller reports only changes, so this remembers them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Input {
    /// Nothing, until the next event.
    Nothing,
    /// Bytes. A short read takes all of them.
    Bytes,
    /// The client has closed, perhaps behind some bytes. No event follows.
    Closed,
}

/// A client's socket and what the worker must remember of it.
pub(super) struct Socket {
    pub(super) connection: ConnectionId,
    pub(super) listener: ListenerId,
    transport: RefCell<Transport>,
    phase: Cell<Phase>,
    /// The engine wants no bytes from it now.
    is_paused: Cell<bool>,
    input: Cell<Input>,
    /// The client has ended or broken TLS or WebSocket, whether or not it closes the socket.
    has_ended: Cell<bool>,
    /// Output waits until the poller says that the socket takes bytes again.
    pub(super) awaits_room: Cell<bool>,
    pub(super) place: ConnectionPermit,
    /// The certificate of a source of identity, from the handshake until CONNECT.
    pub(super) certificate: Cell<Option<Box<OutsideCertificate>>>,
    login: OnceCell<Box<Login>>,
    /// Bytes of MQTT packets from the client.
    pub(super) bytes_in: Cell<u64>,
    /// Bytes of MQTT packets to the client.
    pub(super) bytes_out: Cell<u64>,
    /// `None` for a login on an HTTP connection, which holds the slot itself.
    _slot: Option<ConnectionSlot>,
}

const _: () = assert!(size_of::<Socket>() <= 144, "the allocator's next size has 32 bytes more");

/// What only a login in several steps needs.
#[derive(Default)]
pub(super) struct Login {
    pub(super) exchange: Cell<Option<Box<Exchange>>>,
    /// The task that asks the sources of identity about this client.
    pub(super) task: Cell<Option<JoinHandle<()>>>,
    /// Leads to that task, if the source decides about topics.
    pub(super) questions: RefCell<Option<Questions>>,
}

/// A worker's buffer, shared by all its sockets: an idle connection owns none.
pub(super) struct Scratch {
    raw: Box<[u8]>,
}

/// How long the kernel goes on offering a client what it has not read, once its socket is closed.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes read from a socket at a time.
const RAW_BYTES: usize = 64 * 1024;

impl Scratch {
    pub(super) fn new() -> Self {
        Self { raw: vec![0; RAW_BYTES].into_boxed_slice() }
    }
}

/// What a read has brought.
pub(super) enum ReadProgress {
    /// All that was there.
    Drained,
    /// As much as the buffer holds: there may be more right now.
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
        place: ConnectionPermit,
    ) -> Self {
        Self {
            connection,
            listener,
            transport: RefCell::new(transport),
            phase: Cell::new(Phase::Open),
            is_paused: Cell::new(false),
            awaits_room: Cell::new(false),
            input: Cell::new(Input::Nothing),
            has_ended: Cell::new(false),
            place,
            certificate: Cell::new(None),
            login: OnceCell::new(),
            bytes_in: Cell::new(0),
            bytes_out: Cell::new(0),
            _slot: slot,
        }
    }

    /// Where the client is: as the proxy in front said, or as the system says. `None` for a program
    /// of this machine, and where the client is gone.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.place.proxied().or_else(|| self.transport.borrow().wire.address())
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

    /// Has the kernel give up, before long, on what the client does not read: it would offer what it
    /// holds for as long as the client's side answers, also when the socket is closed.
    pub(super) fn limit_unread(&self) {
        self.transport.borrow().wire.give_up_after(UNREAD_TIMEOUT);
    }

    /// The engine has forgotten it, so nothing waits for the client to read any more.
    pub(super) fn let_go(&self) {
        self.phase.set(Phase::Gone);
        if let Some(task) = self.login.get().and_then(|login| login.task.take()) {
            task.abort();
        }
        if self.awaits_room.take() {
            self.limit_unread();
        }
        self.place.waits_for_client();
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

    /// Lets reading go on.
    pub(super) fn resume(&self) {
        self.is_paused.set(false);
    }

    /// Its name in the poller's events and the reader's queue.
    pub(super) const fn token(&self) -> Token {
        Token(self.connection.0 as usize)
    }

    /// What the poller watches; `None` for a client in memory.
    pub(super) fn descriptor(&self) -> Option<RawFd> {
        self.transport.borrow().wire.descriptor()
    }

    /// Takes an event in, and says whether it is news for the reader.
    pub(super) fn note_input(&self, input: Input) -> bool {
        self.input.replace(self.input.get().max(input)) < input
    }

    /// Reads once and hands what came to `take`, in one or more pieces. A socket that is gone discards it.
    /// After `None` the poller, or the waker of a client in memory, tells of new input.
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

    /// Writes from `bytes` what goes without waiting; the number that needs not be given again.
    ///
    /// # Errors
    /// `WouldBlock` when nothing could be taken; anything else means that the socket is broken.
    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.transport.borrow_mut().try_write(bytes)
    }

    /// Whether bytes that were taken still wait for the socket.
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

    /// Tells the client that no more bytes come.
    pub(super) fn shut_down(&self) {
        self.transport.borrow_mut().shut_down();
    }

    /// Hands out what the client sent right behind its handshake.
    ///
    /// # Errors
    /// The client broke WebSocket.
    pub(super) fn take_early(&self, take: impl FnMut(&[u8])) -> io::Result<()> {
        self.transport.borrow_mut().read_early(take)
    }
}

#[cfg(test)]
#[path = "socket_test.rs"]
mod tests;
