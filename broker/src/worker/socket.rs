//! One client's socket: reads and writes that never wait, and what must be remembered of it.

use std::cell::{Cell, Ref, RefCell};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use broker_core::types::ConnectionId;
use tokio::io::{AsyncRead as _, ReadBuf};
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

/// A client's socket and what the worker must remember of it.
pub(super) struct Socket {
    pub(super) connection: ConnectionId,
    pub(super) listener: ListenerId,
    transport: RefCell<Transport>,
    phase: Cell<Phase>,
    /// The engine wants no bytes from it now.
    is_paused: Cell<bool>,
    /// A task waits until the socket takes bytes again.
    awaits_room: Cell<bool>,
    /// That task, to be woken when the socket is forgotten.
    room_waiter: Cell<Option<Waker>>,
    pub(super) place: ConnectionPermit,
    exchange: Cell<Option<Box<Exchange>>>,
    /// The certificate of a source of identity, from the handshake until CONNECT.
    pub(super) certificate: Cell<Option<Box<OutsideCertificate>>>,
    /// The task that asks the sources of identity about this client.
    pub(super) login: Cell<Option<JoinHandle<()>>>,
    /// Leads to that task, if the source decides about topics.
    pub(super) questions: RefCell<Option<Questions>>,
    /// Bytes of MQTT packets from the client.
    pub(super) bytes_in: Cell<u64>,
    /// Bytes of MQTT packets to the client.
    pub(super) bytes_out: Cell<u64>,
    /// Has the socket read.
    waker: Waker,
    _slot: ConnectionSlot,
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
    /// All that was there; the waker is woken when there is more.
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
        waker: Waker,
        slot: ConnectionSlot,
        place: ConnectionPermit,
    ) -> Self {
        Self {
            connection,
            listener,
            transport: RefCell::new(transport),
            phase: Cell::new(Phase::Open),
            is_paused: Cell::new(false),
            awaits_room: Cell::new(false),
            room_waiter: Cell::new(None),
            place,
            exchange: Cell::new(None),
            certificate: Cell::new(None),
            login: Cell::new(None),
            questions: RefCell::new(None),
            bytes_in: Cell::new(0),
            bytes_out: Cell::new(0),
            waker,
            _slot: slot,
        }
    }

    /// Where the client is: as the proxy in front said, or as the system says. `None` for a program
    /// of this machine, and where the client is gone.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.place.proxied().or_else(|| self.transport.borrow().address())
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
        self.transport.borrow().give_up_after(UNREAD_TIMEOUT);
    }

    /// The engine has forgotten it: whoever waits for the client to read gives up.
    pub(super) fn let_go(&self) {
        self.phase.set(Phase::Gone);
        if let Some(login) = self.login.take() {
            login.abort();
        }
        if self.awaits_room() {
            self.limit_unread();
        }
        self.place.waits_for_client();
        if let Some(waiter) = self.room_waiter.take() {
            waiter.wake();
        }
    }

    /// Keeps an exchange, or none; gives the one before.
    pub(super) fn set_exchange(&self, exchange: Option<Box<Exchange>>) -> Option<Box<Exchange>> {
        self.exchange.replace(exchange)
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
        self.wake_reader();
    }

    /// What has the socket read when it is woken.
    pub(super) fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Has the socket read, after those that were woken before.
    pub(super) fn wake_reader(&self) {
        self.waker.wake_by_ref();
    }

    /// Notes that a task waits for room; `false` when one does already.
    pub(super) fn start_awaiting_room(&self) -> bool {
        !self.awaits_room.replace(true)
    }

    pub(super) fn stop_awaiting_room(&self) {
        self.awaits_room.set(false);
        self.room_waiter.set(None);
    }

    pub(super) fn awaits_room(&self) -> bool {
        self.awaits_room.get()
    }

    /// Reads once and hands what came to `take`, in one or more pieces. Registers the waker when
    /// there is nothing.
    pub(super) fn poll_read(
        &self,
        context: &mut Context<'_>,
        scratch: &mut Scratch,
        take: impl FnMut(&[u8]),
    ) -> Poll<ReadProgress> {
        let mut transport = self.transport.borrow_mut();
        let mut buffer = ReadBuf::new(&mut scratch.raw);
        let read = Pin::new(transport.stream_mut()).poll_read(context, &mut buffer);
        if ready!(read).is_err() || buffer.filled().is_empty() {
            return Poll::Ready(ReadProgress::Ended);
        }
        let is_full = buffer.remaining() == 0;
        let side = transport.read(buffer.filled_mut(), take);
        if !matches!(side, Ok(Side::Open)) {
            return Poll::Ready(ReadProgress::Ended);
        }
        Poll::Ready(if is_full { ReadProgress::Filled } else { ReadProgress::Drained })
    }

    /// Reads and forgets; ready when the client has closed its side.
    pub(super) fn poll_discard(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut sink = [0; 4096];
        loop {
            let mut buffer = ReadBuf::new(&mut sink);
            let mut transport = self.transport.borrow_mut();
            let read = Pin::new(transport.stream_mut()).poll_read(context, &mut buffer);
            if ready!(read).is_err() || buffer.filled().is_empty() {
                return Poll::Ready(());
            }
        }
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

    /// Ready when the socket takes bytes again, is broken, or is forgotten.
    pub(super) fn poll_room(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.phase() == Phase::Gone {
            return Poll::Ready(());
        }
        self.room_waiter.set(Some(context.waker().clone()));
        self.transport.borrow().poll_room(context)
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
