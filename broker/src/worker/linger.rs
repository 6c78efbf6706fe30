//! Lingering close: sockets that the engine has released wait for the client to close.
//!
//! They are still read, so the client receives the final output: closing a socket with unread input
//! makes the kernel discard unsent data.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use mio::Token;
use tokio::time::Instant;

use super::socket::Socket;
use super::state::Worker;
use super::wake_flag::Signal;

/// Time allowed for a client to read its final output, and then to close.
pub(super) const LINGER: Duration = Duration::from_millis(1_000);

/// Lingering sockets. Each keeps its connection slot, which bounds their number.
#[derive(Default)]
pub(super) struct Lingering {
    sockets: RefCell<BTreeMap<Token, Rc<Socket>>>,
    /// In order, for all that began to linger within the last [`LINGER`].
    deadlines: RefCell<VecDeque<(Instant, Token)>>,
    added: Signal,
}

impl Lingering {
    pub(super) fn add(&self, socket: &Rc<Socket>) {
        self.sockets.borrow_mut().insert(socket.token(), Rc::clone(socket));
        self.deadlines.borrow_mut().push_back((Instant::now() + LINGER, socket.token()));
        self.added.set();
    }

    pub(super) fn get(&self, token: Token) -> Option<Rc<Socket>> {
        self.sockets.borrow().get(&token).cloned()
    }

    pub(super) fn remove(&self, token: Token) -> Option<Rc<Socket>> {
        self.sockets.borrow_mut().remove(&token)
    }

    pub(super) fn count(&self) -> usize {
        self.sockets.borrow().len()
    }
}

/// Closes sockets as their deadlines pass, until dropped.
pub(super) async fn run(worker: Rc<Worker>) {
    let lingering = &worker.lingering;
    loop {
        let next = lingering.deadlines.borrow_mut().pop_front();
        let Some((deadline, token)) = next else {
            lingering.added.wait().await;
            continue;
        };
        if lingering.get(token).is_some() {
            tokio::time::sleep_until(deadline).await;
        }
        if let Some(socket) = lingering.remove(token) {
            socket.set_unsent_data_timeout();
        }
    }
}
