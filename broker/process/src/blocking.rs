//! Runs work on Tokio's blocking pool, or on a dedicated thread.

use std::any::Any;
use std::io;

use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};

type Output = Box<dyn Any + Send>;

/// As [`tokio::task::spawn_blocking`], which compiles its task machinery again for each closure.
/// The work starts at once, and runs to its end even if the future is dropped.
///
/// # Errors
/// The work panicked, or the runtime shut down before it started.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    let task = spawn_erased(Box::new(|| Box::new(work())));
    async { Ok(*task.await?.downcast().expect("invariant: the work returns a T")) }
}

fn spawn_erased(work: Box<dyn FnOnce() -> Output + Send>) -> JoinHandle<Output> {
    tokio::task::spawn_blocking(work)
}

/// Runs `act` on a new thread, which continues if the future is dropped.
pub async fn run_on_new_thread<T: Send + 'static>(
    name: &str,
    stack_bytes: usize,
    act: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(stack_bytes);
    thread.spawn(move || drop(sender.send(act())))?;
    result.await.map_err(|_| io::Error::other("the background thread panicked"))
}
