//! Puts a new policy into force, in portions between the worker's other work.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use broker_policy::Policy;

use super::state::Worker;
use crate::threads::ToHub;

/// Serials of policies whose rights hold already, and for which sessions are still looked at, oldest first.
#[derive(Debug, Default)]
pub(super) struct Enforcing(RefCell<Vec<u64>>);

impl Worker {
    /// Holds every session to the policy, and tells the hub when that is done. Sockets, messages of
    /// other threads and timers have their turn meanwhile.
    pub(super) fn enforce(self: &Rc<Self>, policy: Arc<Policy>) {
        let serial = policy.serial();
        let is_going_on = {
            let (now, mut engine) = (self.now(), self.engine.borrow_mut());
            engine.begin_policy(now, policy);
            engine.continue_policy(now)
        };
        self.flush.set();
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
                        let now = worker.now();
                        let is_going_on = worker.engine.borrow_mut().continue_policy(now);
                        worker.flush.set();
                        if !is_going_on {
                            return worker.report_enforced();
                        }
                    }
                });
            }
            true => {}
        }
    }

    fn report_enforced(&self) {
        for serial in self.enforcing.0.take() {
            self.hub.push(ToHub::PolicyEnforced { worker: self.id(), serial });
        }
    }
}
