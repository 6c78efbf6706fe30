//! Runs work on Tokio's blocking pool.

use std::any::Any;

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
