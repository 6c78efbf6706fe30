//! Runs admin queries and commands on worker threads. Each task must be short: clients wait for it.

use broker_admin_api::Reason;
use broker_cluster::inter_thread::{EngineTask, ToWorker, WorkerHandle, WorkerView};
use broker_core::engine::{Engine, Inspector};
use broker_core::types::Millis;
use futures::future::try_join_all;
use tokio::sync::oneshot;

use super::AdminContext;
use super::api_error::ApiError;

/// Runs a task that may change the worker's engine.
pub(super) async fn command<T: Send + 'static>(
    worker: &WorkerHandle,
    task: impl FnOnce(&mut Engine, Millis, &dyn WorkerView) -> T + Send + 'static,
) -> Result<T, ApiError> {
    let (reply, result) = oneshot::channel();
    let task = EngineTask(Box::new(|engine, now, view| drop(reply.send(task(engine, now, view)))));
    // A stopped worker drops the task, and `reply` with it.
    let _ = worker.inbox.send(ToWorker::Inspect(task)).await;
    result.await.map_err(|_| ApiError::new(Reason::Unavailable, "the broker is stopping"))
}

/// Runs a read-only task.
pub(super) async fn inspect<T: Send + 'static>(
    worker: &WorkerHandle,
    task: impl FnOnce(Inspector<'_>, Millis, &dyn WorkerView) -> T + Send + 'static,
) -> Result<T, ApiError> {
    command(worker, |engine, now, view| task(engine.inspect(), now, view)).await
}

/// A worker for a task that has the same result on every engine.
pub(super) fn any_worker(context: &AdminContext) -> Result<&WorkerHandle, ApiError> {
    let stopped = || ApiError::new(Reason::Unavailable, "the broker has no worker");
    context.workers.first().ok_or_else(stopped)
}

/// Runs `batch` on each worker, from the cursor `first` until it returns no cursor. Clients are served
/// between batches. `new` creates the accumulator for the worker with this index.
pub(super) async fn scan<S: Send + 'static, C: Copy + Send + Sync + 'static>(
    workers: &[WorkerHandle],
    first: C,
    new: impl Fn(usize) -> S,
    batch: fn(Inspector<'_>, Millis, &mut S, C) -> Option<C>,
) -> Result<Vec<S>, ApiError> {
    let mut scans = Vec::new();
    for (index, worker) in workers.iter().enumerate() {
        let (mut state, mut next) = (new(index), Some(first));
        scans.push(async move {
            while let Some(from) = next {
                (next, state) =
                    inspect(worker, move |it, now, _| (batch(it, now, &mut state, from), state))
                        .await?;
            }
            Ok(state)
        });
    }
    try_join_all(scans).await
}

/// Runs a task on every worker.
pub(super) async fn on_each_worker<T: Send + 'static>(
    context: &AdminContext,
    task: impl FnOnce(&mut Engine, Millis, &dyn WorkerView) -> T + Clone + Send + 'static,
) -> Result<Vec<T>, ApiError> {
    let tasks: Vec<_> = context.workers.iter().map(|it| command(it, task.clone())).collect();
    try_join_all(tasks).await
}

/// Passes a value through the batches of all workers, one after the other.
pub(super) async fn fold<T: Send + 'static, C: Copy + Send + 'static>(
    context: &AdminContext,
    mut value: T,
    first: C,
    batch: fn(Inspector<'_>, Millis, &mut T, C) -> Option<C>,
) -> Result<T, ApiError> {
    for worker in context.workers.iter() {
        let mut next = Some(first);
        while let Some(from) = next {
            let step = move |it: Inspector<'_>, now| (batch(it, now, &mut value, from), value);
            (next, value) = inspect(worker, |it, now, _| step(it, now)).await?;
        }
    }
    Ok(value)
}
