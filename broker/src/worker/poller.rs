//! Polls a worker's client sockets with a dedicated epoll instance. IO.
//!
//! The runtime needs 256 bytes and a waker per registered socket, so only this epoll is registered;
//! its events identify the connection. Closing a socket deregisters it.

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsFd as _, RawFd};
use std::rc::Rc;
use std::time::Duration;

use mio::event::Event;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use tokio::net::unix::pipe;

use super::socket::Input;
use super::state::Worker;

/// Events handled before yielding to the worker's other tasks.
const EVENTS_MAX: usize = 1_024;

/// An edge-triggered epoll.
pub(super) struct Poller {
    poll: RefCell<Poll>,
    /// The same epoll. This type is the runtime's only safe way to watch any descriptor.
    watched: pipe::Receiver,
}

impl Poller {
    pub(super) fn new() -> io::Result<Self> {
        let poll = Poll::new()?;
        let copy = poll.registry().as_fd().try_clone_to_owned()?;
        Ok(Self { poll: poll.into(), watched: pipe::Receiver::from_owned_fd_unchecked(copy)? })
    }

    /// Registers a socket for input, including data already received.
    pub(super) fn watch_readable(&self, socket: RawFd, token: Token) -> io::Result<()> {
        self.poll.borrow().registry().register(&mut SourceFd(&socket), token, Interest::READABLE)
    }

    /// Also reports when a registered socket becomes writable.
    pub(super) fn watch_writable(&self, socket: RawFd, token: Token) -> io::Result<()> {
        let both = Interest::READABLE | Interest::WRITABLE;
        self.poll.borrow().registry().reregister(&mut SourceFd(&socket), token, both)
    }

    /// Waits for events. Returns whether more may be pending.
    async fn next(&self, events: &mut Events) -> io::Result<bool> {
        self.watched.readable().await?;
        events.clear();
        let taken = self.watched.try_io(|| {
            self.poll.borrow_mut().poll(events, Some(Duration::ZERO))?;
            match events.iter().count() {
                ..EVENTS_MAX => Err(io::ErrorKind::WouldBlock.into()),
                _ => Ok(()),
            }
        });
        match taken {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(error) if error.kind() != io::ErrorKind::Interrupted => Err(error),
            _ => Ok(true),
        }
    }
}

/// Dispatches events, even while reading is paused. Returns if epoll fails.
pub(super) async fn run(worker: Rc<Worker>) {
    let mut events = Events::with_capacity(EVENTS_MAX);
    loop {
        let has_more = match worker.poller.next(&mut events).await {
            Ok(has_more) => has_more,
            Err(error) => return tracing::error!(%error, "cannot poll sockets"),
        };
        super::pacing::record_input(&events);
        events.iter().for_each(|event| handle_event(&worker, event));
        if has_more {
            tokio::task::yield_now().await;
        }
    }
}

fn handle_event(worker: &Rc<Worker>, event: &Event) {
    let Some(socket) = worker.socket_by_token(event.token()) else { return };
    let is_closed = event.is_read_closed() || event.is_error();
    if (is_closed || event.is_readable())
        && socket.record_input(if is_closed { Input::Closed } else { Input::Bytes })
    {
        worker.ready_list.push(event.token());
    }
    if (event.is_writable() || event.is_write_closed()) && socket.awaits_writable.take() {
        worker.write_output(&socket);
        worker.flush.set();
    }
}
