//! Puts a new policy into force, in portions between the worker's other work.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use broker_policy::Policy;

use super::state::Worker;
use broker_cluster::threads::ToHub;

/// Serials of policies whose rights hold already, and for which sessions are still looked at, oldest first.
#[derive(Debug, Default)]
pub(super) struct Enforcing(RefCell<Vec<u64>>);

impl Worker {
    /// Holds every session to the policy, and tells the hub when that is done. Sockets, messages of
    /// other threads and timers have their turn meanwhile.
    pub(super) fn enforce(self: &Rc<Self>, policy: Arc<Policy>) {
        let serial = policy.serial();
        self.shared.tls.revoked().follow(&policy);
        self.engine.borrow_mut().begin_policy(self.now(), policy);
        let is_going_on = self.continue_enforcing();
        let is_first = {
            let mut serials = self.enforcing.0.borrow_mut();
            serials.push(serial);
            serials.len() == 1
        };
        match is_going_on {
            false => self.report_enforced(),
            // Otherwise a task is at it, and goes on with this one.
            true if is_first => {
                let worker = Rc::clone(self);
                self.spawn("policy", async move {
                    loop {
                        tokio::task::yield_now().await;
                        if !worker.continue_enforcing() {
                            return worker.report_enforced();
                        }
                    }
                });
            }
            true => {}
        }
    }

    /// Looks at some more sessions and certificates; `false` when all are done.
    fn continue_enforcing(&self) -> bool {
        let has_sessions = self.engine.borrow_mut().continue_policy(self.now());
        self.flush.set();
        self.continue_sweep() || has_sessions
    }

    fn report_enforced(&self) {
        for serial in self.enforcing.0.take() {
            self.hub.push(ToHub::PolicyEnforced { worker: self.id(), serial });
        }
    }
}
