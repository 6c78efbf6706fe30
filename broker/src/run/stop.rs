//! Graceful shutdown: clients first, then the cluster thread, each with a timeout.

use std::thread::JoinHandle;
use std::time::Duration;

use broker_process::blocking::spawn_blocking;

use super::Broker;
use crate::worker;

/// Hard shutdown deadline, below the Kubernetes grace period of 30 s.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for publishing the clients' wills. The leader publishes any that remain.
const WILLS_TIMEOUT: Duration = Duration::from_secs(2);

/// Stops accepting, disconnects clients, transfers leadership and releases resources.
pub(super) async fn stop(broker: Broker) {
    tracing::info!("stopping");
    let Broker { cluster, workers, kinds, mut tasks, .. } = broker;
    // Cancelling the acceptors and the admin API releases their ports.
    tasks.shutdown().await;
    let all = async {
        // Replicated wills return through the Raft log and need a worker to route them.
        if cluster.raft.state().wills().has_any_of(cluster.raft.node_id()) {
            workers.disconnect_clients().await;
        }
        let _ = tokio::time::timeout(WILLS_TIMEOUT, cluster.raft.wait_own_wills_delivered()).await;
        let (threads, ()) = tokio::join!(workers.stop(), kinds.integrations.stop());
        // The cluster thread keeps running to forward the clients' last messages.
        if join_threads(threads, worker::STOP_TIMEOUT * 2).await.is_err() {
            tracing::warn!("workers did not stop in time");
        }
        join_threads(vec![cluster.stop()], STOP_TIMEOUT).await
    };
    match tokio::time::timeout(STOP_TIMEOUT, all).await {
        Ok(Ok(())) => tracing::info!("stopped"),
        Ok(Err(_)) | Err(_) => tracing::warn!("the cluster thread did not stop in time"),
    }
}

/// Joins threads without blocking this one.
async fn join_threads<T: Send + 'static>(
    threads: Vec<JoinHandle<T>>,
    timeout: Duration,
) -> Result<(), tokio::time::error::Elapsed> {
    let joining = spawn_blocking(move || {
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("a thread has panicked");
            }
        }
    });
    tokio::time::timeout(timeout, joining).await.map(drop)
}
