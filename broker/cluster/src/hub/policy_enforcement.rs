//! Tracks the policy revision that all workers enforce. Pure except for its watch channel.

use std::collections::VecDeque;

use broker_policy::Revision;
use tokio::sync::watch;

use crate::inter_thread::WorkerId;

/// Tracks each policy sent to the workers until all of them enforce it.
#[derive(Debug)]
pub(super) struct Enforcement {
    /// Serials and revisions that some worker doesn't enforce yet, oldest first.
    sent: VecDeque<(u64, Revision)>,
    /// The serial that each worker enforces.
    workers: Vec<Option<u64>>,
    enforced: watch::Sender<Option<Revision>>,
}

impl Enforcement {
    pub(super) fn new(workers: usize) -> Self {
        let enforced = watch::Sender::new(None);
        Self { sent: VecDeque::new(), workers: vec![None; workers], enforced }
    }

    /// Wakes its reader at each new serial, even if the revision stays.
    pub(super) fn watch(&self) -> watch::Receiver<Option<Revision>> {
        self.enforced.subscribe()
    }

    /// The serial that the slowest worker enforces.
    pub(super) fn serial(&self) -> Option<u64> {
        self.workers.iter().copied().min().flatten()
    }

    /// Records that a policy was sent to every worker.
    pub(super) fn record_sent(&mut self, serial: u64, revision: Revision) {
        self.sent.push_back((serial, revision));
    }

    /// Records that a worker enforces a policy.
    pub(super) fn record_enforced(&mut self, worker: WorkerId, serial: u64) {
        let Some(own) = self.workers.get_mut(usize::from(worker.0)) else { return };
        *own = Some(serial);
        let everywhere = self.serial();
        while let Some((_, revision)) =
            self.sent.pop_front_if(|(sent, _)| Some(*sent) <= everywhere)
        {
            self.enforced.send_replace(Some(revision));
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_policy::Digest;

    use super::*;

    #[test]
    fn a_policy_counts_once_the_slowest_worker_enforces_it_even_if_its_revision_is_not_new() {
        let mut enforcement = Enforcement::new(2);
        let mut watched = enforcement.watch();
        let [one, two] = [b"1", b"2"].map(|content| Revision::of_buckets(&[Digest::of(content)]));
        let policies = [(0, one), (5, two), (6, two), (9, one)];
        for (serial, revision) in policies {
            enforcement.record_sent(serial, revision);
            enforcement.record_enforced(WorkerId(0), serial);
        }
        assert_eq!((*watched.borrow(), enforcement.serial()), (None, None));
        for (serial, revision) in policies {
            enforcement.record_enforced(WorkerId(1), serial);
            assert!(watched.has_changed().unwrap());
            assert_eq!(*watched.borrow_and_update(), Some(revision));
            assert_eq!(enforcement.serial(), Some(serial));
        }
        assert!(enforcement.sent.is_empty());
    }
}
