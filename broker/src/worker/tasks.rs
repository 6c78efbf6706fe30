//! A worker's tasks, and what becomes of the worker when one of them fails.
//!
//! The runtime keeps a panic to its task. Whatever that task was there for would then wait for ever,
//! in a thread that goes on accepting clients. So a panic ends the worker, and that ends the process.

use std::cell::RefCell;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;

use futures::FutureExt as _;
use tokio::task::JoinHandle;

use super::signal::Signal;
use super::socket::Socket;
use super::state::Worker;
use broker_process::vital::panic_message;

/// Why the worker can't go on.
#[derive(Debug, Default)]
pub(super) struct Failure {
    reason: RefCell<Option<String>>,
    is_known: Signal,
}

impl Failure {
    /// Ends the worker. The first reason stays.
    fn set(&self, reason: String) {
        self.reason.borrow_mut().get_or_insert(reason);
        self.is_known.set();
    }

    /// Waits until a task has failed; says which and why.
    pub(super) async fn wait(&self) -> String {
        self.is_known.wait().await;
        self.reason.take().unwrap_or_default()
    }
}

impl Worker {
    /// Runs a task beside the others. A panic in it ends the worker: the engine may be left half
    /// changed, and a client without anybody who looks after it.
    pub(super) fn spawn(
        self: &Rc<Self>,
        name: &'static str,
        task: impl Future<Output = ()> + 'static,
    ) {
        self.start(name, task);
    }

    /// Runs the task that looks after a socket's login. It ends with the socket.
    pub(super) fn spawn_login(
        self: &Rc<Self>,
        socket: &Socket,
        task: impl Future<Output = ()> + 'static,
    ) {
        socket.login().task.set(Some(self.start("login", task)));
    }

    fn start(
        self: &Rc<Self>,
        name: &'static str,
        task: impl Future<Output = ()> + 'static,
    ) -> JoinHandle<()> {
        let worker = Rc::clone(self);
        tokio::task::spawn_local(async move {
            if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
                worker
                    .failure
                    .set(format!("its task {name:?} panicked: {}", panic_message(&*panic)));
            }
        })
    }

    /// Runs a task that the worker needs for as long as it lives: its end, too, ends the worker.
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

/// Keeps a panic to what a stranger's first bytes are read by: it costs the stranger's connection
/// alone, as any other error does. Nothing may be shared with it that a panic leaves half changed.
pub(super) async fn contained<T>(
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
        let error = runtime.block_on(contained::<()>(broken)).unwrap_err();
        assert_eq!(error.to_string(), "the handshake panicked: odd bytes");
        assert_eq!(runtime.block_on(contained(async { Ok(1) })).unwrap(), 1);
    }
}
