//! Compares the checksums of the brokers' states at the same log entry. IO. See ADR 20.
//!
//! The leader proposes [`Command::Checksum`]. Each broker copies its state after that entry, hashes
//! the copy on another thread, and requests the voters' results.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::cluster_state::{Command, StateSnapshot, majority_checksum};
use broker_core::types::NodeId;
use broker_process::poison_free_lock::lock;
use bytes::Bytes;
use openraft::{AsyncRuntime, Instant};
use tokio::sync::Notify;

use super::RaftGroup;
use super::backup_restore::CompactionGuard;
use super::encoding::{decode_form, encode_form};
use super::open_storage::Stores;
use super::proposals::{InstantOf, ProposalQueue};
use super::rejoin::ReplicaGuard;
use super::rpc_client::kind;
use super::status::StatusReader;
use super::type_config::{LogId, Raft};
use crate::runtime_traits::{Environment, PeerLinks};
use crate::storage_health::{Health, Part};

/// The interval is at least this multiple of the time that a checksum takes.
const COST_FACTOR: u32 = 50;

/// Attempts per interval to collect a majority's checksums.
const POLLS: u32 = 16;

/// Timeout for a peer's response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The checksum of the state after a log entry.
#[derive(Debug, Clone, Copy, serde::Serialize, serde::Deserialize)]
struct Checksum {
    term: u64,
    log_index: u64,
    value: u64,
}

/// A state copy that awaits hashing.
pub(super) type PendingChecksum = (LogId, StateSnapshot, CompactionGuard);

/// A broker's newest checksum, and the input of the next.
#[derive(Default)]
pub(super) struct Checksums {
    pending: Mutex<Option<PendingChecksum>>,
    offered: Notify,
    newest: Mutex<Option<Checksum>>,
    cost: Mutex<Duration>,
}

impl Checksums {
    /// Returns the earlier copy, if hashing has not started.
    pub(super) fn offer(&self, pending: PendingChecksum) -> Option<PendingChecksum> {
        let earlier = lock(&self.pending).replace(pending);
        self.offered.notify_one();
        earlier
    }

    /// Handles [`kind::CHECKSUM`].
    pub(super) fn handle_checksum_request(&self) -> io::Result<Bytes> {
        encode_form(&*lock(&self.newest))
    }

    fn interval(&self, minimum: Duration) -> Duration {
        minimum.max(*lock(&self.cost) * COST_FACTOR)
    }
}

/// Reports or clears a divergence that no majority can resolve.
fn report_agreement(health: &Health, agrees: bool) {
    if agrees {
        health.report_repaired(Part::State, "checksum");
    } else {
        health.report_damage(Part::State, "checksum", "no checksum had a majority to rebuild from");
    }
}

impl<E: Environment> RaftGroup<E> {
    /// The index of the last applied entry, and the state's checksum. Slow for a large state.
    #[must_use]
    pub fn state_checksum(&self) -> Option<(u64, u64)> {
        self.machine.copy().map(|(log_id, state)| (log_id.index, state.checksum()))
    }
}

/// On the leader, starts a comparison in each interval.
pub(super) async fn propose_checksums<E: Environment>(
    raft: Raft<E>,
    status: Arc<StatusReader<E>>,
    stores: Arc<Stores<E>>,
    proposals: ProposalQueue<E>,
    interval: Duration,
) {
    loop {
        E::Runtime::sleep(stores.machine.checksums.interval(interval)).await;
        if status.get().members.len() <= 1 {
            report_agreement(&stores.health, true);
        } else if raft.is_leader() {
            let _ = proposals.propose(&Command::Checksum).await;
        }
    }
}

/// The task that compares this broker's checksums with the voters'.
pub(super) struct ChecksumVerifier<E: Environment> {
    checksums: Arc<Checksums>,
    links: E::Links,
    status: Arc<StatusReader<E>>,
    guard: ReplicaGuard<E>,
    health: Health,
}

impl<E: Environment> ChecksumVerifier<E> {
    pub(super) fn new(
        stores: &Stores<E>,
        links: E::Links,
        status: Arc<StatusReader<E>>,
        guard: ReplicaGuard<E>,
    ) -> Self {
        let (checksums, health) = (Arc::clone(&stores.machine.checksums), stores.health.clone());
        Self { checksums, links, status, guard, health }
    }

    pub(super) async fn run(self, interval: Duration) {
        let checksums = &self.checksums;
        loop {
            checksums.offered.notified().await;
            let Some((log_id, state, pin)) = lock(&checksums.pending).take() else { continue };
            let started = InstantOf::<E>::now();
            let Ok(value) = E::blocking(move || Ok(state.checksum())).await else { return };
            drop(pin);
            let own = Checksum { term: log_id.leader_id.term, log_index: log_id.index, value };
            *lock(&checksums.newest) = Some(own);
            *lock(&checksums.cost) = started.elapsed();
            for _ in 0..POLLS {
                E::Runtime::sleep(checksums.interval(interval) / POLLS).await;
                let is_outdated = lock(&checksums.pending).is_some();
                if is_outdated || self.compare(own).await {
                    break;
                }
            }
        }
    }

    /// Returns false if more checksums are needed for a decision.
    async fn compare(&self, own: Checksum) -> bool {
        let (status, log_index) = (self.status.get(), own.log_index);
        if !status.is_membership_settled {
            return false;
        }
        let voters = status.members.iter().filter(|member| member.is_voter);
        let requests: Vec<_> = voters.map(|voter| self.checksum_of(voter.node, own)).collect();
        let values = futures::future::join_all(requests).await;
        match majority_checksum(&values) {
            Some(value) if value != own.value => {
                let reason =
                    format!("the state at log index {log_index} differs from the majority's");
                self.guard.rebuild(Part::State, &reason);
            }
            None if values.contains(&None) => return false,
            None if values.iter().any(|value| *value != Some(own.value)) => {
                tracing::error!(log_index, "state checksums differ, and none has a majority");
                report_agreement(&self.health, false);
            }
            _ => report_agreement(&self.health, true),
        }
        true
    }

    /// A voter's checksum for the same log entry, if it has one.
    async fn checksum_of(&self, voter: NodeId, own: Checksum) -> Option<u64> {
        if voter == self.links.node_id() {
            return Some(own.value);
        }
        let request = self.links.request(voter, kind::CHECKSUM, &[]);
        let body = E::Runtime::timeout(REQUEST_TIMEOUT, request).await.ok()?.ok()?;
        let theirs = decode_form::<Option<Checksum>>("checksum", &body).ok()??;
        ((theirs.term, theirs.log_index) == (own.term, own.log_index)).then_some(theirs.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn divergence_without_a_majority_is_reported_until_checksums_agree() {
        use broker_admin_api::RepairState::{Repaired, Repairing};
        let health = Health::default();
        let states = [true, false, false, true].map(|agrees| {
            report_agreement(&health, agrees);
            Vec::from_iter(health.report().repairs.iter().map(|it| it.state))
        });
        assert_eq!(states, [vec![], vec![Repairing], vec![Repairing], vec![Repaired]]);
    }
}
