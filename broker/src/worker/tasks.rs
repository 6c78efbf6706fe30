//! Spawns and supervises a worker's tasks.
//!
//! The runtime confines a panic to its task, whose work would then stall while the thread keeps
//! accepting clients. A panic therefore stops the worker, which stops the process.

use std::cell::RefCell;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;

use futures::FutureExt as _;
use tokio::task::JoinHandle;

use super::socket::Socket;
use super::state::Worker;
use super::wake_flag::Signal;
use broker_process::critical_tasks::panic_message;

/// The worker's fatal error.
#[derive(Debug, Default)]
pub(super) struct Failure {
    reason: RefCell<Option<String>>,
    is_known: Signal,
}

impl Failure {
    /// Stops the worker, keeping the first reason.
    fn set(&self, reason: String) {
        self.reason.borrow_mut().get_or_insert(reason);
        self.is_known.set();
    }

    /// Waits until a task fails, and returns the reason.
    pub(super) async fn wait(&self) -> String {
        self.is_known.wait().await;
        self.reason.take().unwrap_or_default()
    }
}

impl Worker {
    /// Spawns a task. A panic stops the worker, because it may leave the engine inconsistent and a
    /// client unserved.
    pub(super) fn spawn(
        self: &Rc<Self>,
        name: &'static str,
        task: impl Future<Output = ()> + 'static,
    ) {
        self.spawn_supervised(name, task);
    }

    /// Spawns a socket's login task, which ends with the socket.
    pub(super) fn spawn_login(
        self: &Rc<Self>,
        socket: &Socket,
        task: impl Future<Output = ()> + 'static,
    ) {
        socket.login().task.set(Some(self.spawn_supervised("login", task)));
    }

    fn spawn_supervised(
        self: &Rc<Self>,
        name: &'static str,
        task: impl Future<Output = ()> + 'static,
    ) -> JoinHandle<()> {
        let worker = Rc::clone(self);
        tokio::task::spawn_local(async move {
            if let Err(reason) = supervised(name, task).await {
                worker.failure.set(reason);
            }
        })
    }

    /// Spawns an essential task. The worker stops if it exits.
    pub(super) fn spawn_service(
        self: &Rc<Self>,
        name: &'static str,
        service: impl Future<Output = ()> + 'static,
    ) {
        let worker = Rc::clone(self);
        self.spawn(name, async move {
            service.await;
            worker.failure.set(format!("its task {name:?} has ended"));
        });
    }
}

/// Runs a task, and describes its panic.
pub(super) fn supervised(
    name: &'static str,
    task: impl Future<Output = ()>,
) -> impl Future<Output = Result<(), String>> {
    AssertUnwindSafe(task).catch_unwind().map(move |ended| {
        ended.map_err(|panic| format!("its task {name:?} panicked: {}", panic_message(&*panic)))
    })
}

/// Catches panics while parsing unauthenticated input, so that only that connection fails. The
/// future must share no state that a panic could leave inconsistent.
pub(super) async fn catch_panic<T>(
    handshake: impl Future<Output = std::io::Result<T>>,
) -> std::io::Result<T> {
    let ended = AssertUnwindSafe(handshake).catch_unwind().await;
    ended.unwrap_or_else(|panic| {
        let message = panic_message(&*panic);
        tracing::error!(panic = message, "a handshake panicked: this is a bug, please report it");
        Err(std::io::Error::other(format!("the handshake panicked: {message}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_in_a_handshake_is_an_error_of_that_handshake() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let broken = async { panic!("odd bytes") };
        let error = runtime.block_on(catch_panic::<()>(broken)).unwrap_err();
        assert_eq!(error.to_string(), "the handshake panicked: odd bytes");
        assert_eq!(runtime.block_on(catch_panic(async { Ok(1) })).unwrap(), 1);
    }
}
