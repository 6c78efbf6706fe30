//! Applies a new policy, schemas and extensions, in batches between the worker's other tasks.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use broker_core::types::ConnectionId;
use broker_policy::Policy;
use tokio::sync::mpsc;

use super::state::Worker;
use broker_cluster::inter_thread::ToHub;
use broker_kinds::extensions::Loaded;
use broker_kinds::schemas::Compiled;

/// Maximum hook results queued for the worker, which handles them in one batch. Others wait.
const HOOK_RESULTS_MAX: usize = 256;

/// Tells the engine that a client has logged in.
type Answer = Box<dyn FnOnce(&Worker)>;

/// Policies whose ACLs are active but not yet confirmed to the hub.
#[derive(Default)]
pub(super) struct PolicyEnforcement {
    /// Serials of policies whose session scan is in progress, oldest first.
    serials: RefCell<Vec<u64>>,
    /// Serials of policies that await only their schemas and extensions, oldest first.
    scanned: RefCell<Vec<u64>>,
    /// The newest policy.
    policy: RefCell<Option<Arc<Policy>>>,
    /// The newest policy whose schemas and extensions are active.
    covered: RefCell<Option<Arc<Policy>>>,
    /// The logins of users that it lacks.
    logins: RefCell<Vec<(ConnectionId, Answer)>>,
    /// The schemas that the engine validates with.
    schemas: RefCell<Arc<Compiled>>,
    /// The extensions behind the engine's hooks.
    pub(super) extensions: RefCell<Arc<Loaded>>,
}

/// Replaces the engine's validator whenever the schemas change.
pub(super) async fn watch_schemas(worker: Rc<Worker>) {
    let mut changes = worker.shared.schemas.watch();
    loop {
        let compiled = Arc::clone(&changes.borrow_and_update());
        worker.engine.borrow_mut().set_validator(compiled.validator());
        worker.enforcing.schemas.replace(compiled);
        worker.report_policy_if_ready();
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Replaces the engine's hooks when extensions change, and delivers deferred hook results.
pub(super) async fn watch_extensions(worker: Rc<Worker>) {
    let (mut changes, mut taken) = (worker.shared.extensions.watch(), Vec::new());
    let (hook_results, mut queue) = mpsc::channel(HOOK_RESULTS_MAX);
    changes.mark_changed();
    loop {
        tokio::select! {
            biased;
            Ok(()) = changes.changed() => {
                let loaded = Arc::clone(&changes.borrow_and_update());
                worker.engine.borrow_mut().set_hooks(loaded.worker_hooks(worker.id().0.into(), &hook_results));
                worker.enforcing.extensions.replace(loaded);
                worker.report_policy_if_ready();
            }
            _ = queue.recv_many(&mut taken, HOOK_RESULTS_MAX) => {
                for (ticket, hook_result) in taken.drain(..) {
                    worker.engine.borrow_mut().on_hook_result(worker.now(), ticket, hook_result);
                }
                worker.flush.set();
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Worker {
    /// Rechecks every session against the policy, then notifies the hub. Sockets, inter-thread
    /// messages and timers are served meanwhile.
    pub(super) fn enforce_policy(self: &Rc<Self>, policy: Arc<Policy>) {
        let serial = policy.serial();
        self.shared.tls.revoked().apply_policy(&policy);
        self.enforcing.policy.replace(Some(Arc::clone(&policy)));
        if policy.is_provisional() {
            self.enforcing.covered.take();
            if self.id().0 == 0 {
                tracing::info!("logins wait until the operator has replaced the restored policy");
            }
        }
        self.engine.borrow_mut().begin_policy_update(self.now(), policy);
        let is_going_on = self.continue_policy_scan();
        let is_first = {
            let mut serials = self.enforcing.serials.borrow_mut();
            serials.push(serial);
            serials.len() == 1
        };
        match is_going_on {
            false => self.finish_policy_scan(),
            // Otherwise a running task picks up this policy.
            true if is_first => {
                let worker = Rc::clone(self);
                self.spawn("policy", async move {
                    loop {
                        tokio::task::yield_now().await;
                        if !worker.continue_policy_scan() {
                            return worker.finish_policy_scan();
                        }
                    }
                });
            }
            true => {}
        }
    }

    /// Checks the next batch of sessions and certificates; `false` when done.
    fn continue_policy_scan(&self) -> bool {
        let has_sessions = self.engine.borrow_mut().continue_policy_update(self.now());
        self.flush.set();
        self.continue_revocation_scan() || has_sessions
    }

    fn finish_policy_scan(&self) {
        self.enforcing.scanned.borrow_mut().extend(self.enforcing.serials.take());
        self.report_policy_if_ready();
    }

    /// Completes a login, once the schemas and extensions that came with its user are active.
    pub(super) fn complete_login(
        &self,
        connection: ConnectionId,
        username: Option<&str>,
        client_id: &str,
        answer: impl FnOnce(&Self) + 'static,
    ) {
        let PolicyEnforcement { policy, covered, logins, .. } = &self.enforcing;
        // Every policy admits external users, so their roles tell.
        let is_known = |covered: &Arc<Policy>| {
            let has_same_roles = |(newest, name): (&Arc<Policy>, _)| {
                newest.roles_of(name, client_id) == covered.roles_of(name, client_id)
            };
            covered.admits(username, client_id).is_ok()
                && policy.borrow().as_ref().zip(username).is_none_or(has_same_roles)
        };
        if self.can_complete_logins() || covered.borrow().as_ref().is_some_and(is_known) {
            return answer(self);
        }
        let mut logins = logins.borrow_mut();
        if logins.len() == logins.capacity() {
            logins.retain(|it| self.socket(it.0).is_some());
            let waiting = logins.len();
            logins.reserve(waiting);
        }
        logins.push((connection, Box::new(answer)));
    }

    /// Whether no login has to wait. A backup's policy may lack schemas that were applied with it.
    fn can_complete_logins(&self) -> bool {
        self.are_validators_current()
            && !self.enforcing.policy.borrow().as_ref().is_some_and(|it| it.is_provisional())
    }

    /// Whether the newest policy's schemas and extensions are active.
    fn are_validators_current(&self) -> bool {
        let PolicyEnforcement { policy, schemas, extensions, .. } = &self.enforcing;
        policy.borrow().as_ref().is_none_or(|it| {
            schemas.borrow().is_current_for(it) && extensions.borrow().is_current_for(it)
        })
    }

    fn report_policy_if_ready(&self) {
        let PolicyEnforcement { scanned, policy, covered, logins, .. } = &self.enforcing;
        if self.can_complete_logins() {
            covered.replace(policy.borrow().clone());
            logins.take().into_iter().for_each(|(_, answer)| answer(self));
        }
        if self.are_validators_current() {
            for serial in scanned.take() {
                self.hub.push(ToHub::PolicyEnforced { worker: self.id(), serial });
            }
        }
    }
}
