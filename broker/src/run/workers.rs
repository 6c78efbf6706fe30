//! Starts, supervises and stops the worker threads.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use broker_config::{Config, Durability};
use broker_policy::Policy;
use broker_policy::bad_placeholders::PlaceholderError;
use tokio::sync::mpsc;

use super::StartError;
use super::config::engine_config;
use crate::worker::{self, WorkerShared};
use broker_cluster::inter_thread::{Clock, ToHub, ToWorker, WorkerHandle};
use broker_cluster::raft::RaftGroup;
use broker_kinds::schemas::ActiveSchemas;
use broker_process::critical_tasks::{self, panic_message};
use broker_services::login::{Logins, PasswordPool};
use broker_tls::TlsStore;

/// Limits the threads that hash passwords, so that logins cannot starve the workers.
const PASSWORD_THREADS_MAX: usize = 4;

type Inboxes = Vec<mpsc::Receiver<ToWorker>>;

/// Builds the state shared by all workers.
pub(super) fn build_shared_state(
    config: &Config,
    clock: Clock,
    tls: &Arc<TlsStore>,
    raft: &RaftGroup,
    hub: mpsc::Sender<ToHub>,
    workers: &Arc<[WorkerHandle]>,
) -> Result<WorkerShared, StartError> {
    let threads = workers.len().min(PASSWORD_THREADS_MAX);
    let passwords = PasswordPool::start(threads)
        .map(Arc::new)
        .map_err(|source| StartError::Thread { name: "password", source })?;
    let logins = Arc::new(Logins::start(config, clock, &passwords)?);
    tls.share_tickets(raft.secret());
    // A separate statement avoids a deadlock: the borrow blocks the state machine from publishing a
    // policy, and `retained` waits for the state machine.
    let policy = raft.policy().borrow().policy.clone();
    log_bad_placeholders(&policy);
    Ok(WorkerShared {
        clock,
        engine: engine_config(config),
        listeners: config.listeners.clone().into(),
        tls: Arc::clone(tls),
        passwords,
        logins,
        http: Arc::default(),
        secret: raft.secret(),
        policy,
        schemas: ActiveSchemas::default(),
        extensions: Default::default(),
        retained: raft.retained(),
        sessions: (config.durability != Durability::Memory).then(|| raft.state()),
        feeds: raft.state(),
        control: None,
        hub,
        workers: Arc::clone(workers),
    })
}

/// Versions before 0.3.0 stored ACLs with other brokers' placeholders.
fn log_bad_placeholders(policy: &Policy) {
    const ROLES_MAX: usize = 20;
    let mistakes = policy.roles().filter_map(|role| {
        let mut denials = role.acls.iter().filter(|acl| !acl.allow);
        let mistake = denials
            .find_map(|acl| PlaceholderError::in_topic(&acl.topic, false, role.substitution));
        Some((&role.name, mistake?))
    });
    for (role, error) in mistakes.take(ROLES_MAX) {
        tracing::warn!(role, %error, "a stored Deny has an unsupported placeholder");
    }
}

/// Running worker threads.
pub(super) struct Workers {
    handles: Arc<[WorkerHandle]>,
    threads: Vec<JoinHandle<io::Result<()>>>,
    logins: Arc<Logins>,
    pub(super) budgets: broker_core::engine::Budgets,
    pub(super) http: Arc<worker::HttpShared>,
    pub(super) schemas: ActiveSchemas,
    pub(super) extensions: broker_kinds::extensions::ActiveExtensions,
    /// Closed when the cluster hub stopped.
    hub: mpsc::Sender<ToHub>,
}

impl Workers {
    pub(super) fn start(
        shared: WorkerShared,
        handles: Arc<[WorkerHandle]>,
        inboxes: Inboxes,
    ) -> Result<Self, StartError> {
        let (hub, budgets) = (shared.hub.clone(), shared.engine.budgets.clone());
        let threads = handles
            .iter()
            .zip(inboxes)
            .map(|(handle, inbox)| worker::start(shared.clone(), handle.clone(), inbox))
            .collect::<io::Result<_>>()
            .map_err(|source| StartError::Thread { name: "worker", source })?;
        let WorkerShared { logins, http, schemas, extensions, .. } = shared;
        Ok(Self { budgets, handles, threads, logins, http, schemas, extensions, hub })
    }

    pub(super) fn logins(&self) -> Arc<Logins> {
        Arc::clone(&self.logins)
    }

    pub(super) fn handles(&self) -> Arc<[WorkerHandle]> {
        Arc::clone(&self.handles)
    }

    pub(super) fn count(&self) -> usize {
        self.handles.len()
    }

    /// Waits until a worker or one of its dependencies exits, and returns the reason. Cancel-safe.
    pub(super) async fn wait_for_failure(&mut self) -> String {
        // The inbox closes with the thread, however that ends.
        let closed = self.handles.iter().map(|worker| Box::pin(worker.inbox.closed()));
        let number = tokio::select! {
            biased;
            reason = critical_tasks::wait_for_panic() => return reason,
            ((), number, _) = futures::future::select_all(closed) => number,
            () = self.hub.closed() => return "the cluster hub stopped".to_owned(),
        };
        let thread = self.threads.swap_remove(number);
        match thread.join() {
            Ok(Ok(())) => format!("worker {number} was told to stop"),
            Ok(Err(error)) => format!("worker {number} has ended: {error}"),
            Err(panic) => format!("worker {number} has panicked: {}", panic_message(&*panic)),
        }
    }

    /// Makes every worker disconnect its clients.
    pub(super) async fn disconnect_clients(&self) {
        for worker in self.handles.iter() {
            let _ = worker.inbox.send(ToWorker::Leave).await;
        }
    }

    /// Makes every worker notify its clients and exit. Returns the join handles.
    pub(super) async fn stop(self) -> Vec<JoinHandle<io::Result<()>>> {
        for worker in self.handles.iter() {
            // The worker may have exited.
            let _ = worker.inbox.send(ToWorker::Stop).await;
        }
        self.threads
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Work = fn(&mpsc::Receiver<ToWorker>) -> io::Result<()>;

    /// The error of a broker whose second worker runs `work`.
    fn failure(work: Work) -> String {
        let (handles, mut inboxes) = WorkerHandle::create_queues(2);
        let (hub, _queue) = mpsc::channel(1);
        let (second, _first) = (inboxes.remove(1), inboxes.remove(0));
        let idle = std::thread::spawn(|| Ok(()));
        let threads = vec![idle, std::thread::spawn(move || work(&second))];
        wait(handles, threads, hub)
    }

    fn wait(
        handles: Arc<[WorkerHandle]>,
        threads: Vec<JoinHandle<io::Result<()>>>,
        hub: mpsc::Sender<ToHub>,
    ) -> String {
        let (logins, http, schemas, extensions, budgets) = Default::default();
        let mut workers =
            Workers { handles, threads, logins, http, schemas, extensions, budgets, hub };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(workers.wait_for_failure())
    }

    #[test]
    fn a_worker_that_ends_by_itself_is_reported_with_the_reason() {
        let failed = failure(|_| Err(io::Error::other("its task \"flush\" panicked: odd")));
        assert_eq!(failed, "worker 1 has ended: its task \"flush\" panicked: odd");
        assert_eq!(failure(|_| panic!("odd {}", 1)), "worker 1 has panicked: odd 1");
    }

    #[test]
    fn workers_without_a_hub_are_reported() {
        let (handles, _inboxes) = WorkerHandle::create_queues(1);
        let (hub, queue) = mpsc::channel(1);
        drop(queue);
        assert_eq!(wait(handles, Vec::new(), hub), "the cluster hub stopped");
    }
}
