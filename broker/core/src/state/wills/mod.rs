//! Replication of in-memory sessions' wills, so that they survive a broker failure (ADR 21). Pure.
//!
//! Only a Raft log entry publishes such a will, and only if no newer connection has cancelled it.
//! The worker proposes that entry when the will is due, or the leader does if the worker has
//! failed.

mod table;
#[cfg(test)]
mod wills_test;

use std::sync::{Arc, Mutex, MutexGuard};

use broker_admin_api::PersonRequest;
use serde::{Deserialize, Serialize};

use super::apply_cost::CHANGE;
use super::deferred_publish::DueWill;
use super::sessions::record::StoredWill;
use super::{
    Applier, BatchOrigin, Operation, OperationOutcome, Ready, SessionHolder, SessionRef, WillForm,
    lock,
};
use crate::budget::{Holding, Load};
use crate::loss_reason::LossReason;
use crate::personal_data::is_user;
use crate::router::Message;
use crate::types::{Claim, ClientId, NodeId};

use table::WillEntry;
pub(super) use table::Wills;

/// Bytes of operations at which a batch of [`WillStore::erasures`] ends.
const ERASURE_BYTES: usize = 32 << 10;

/// Where a node stores its in-memory sessions' wills. Does not affect replicated state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WillStorage {
    /// Locally, because the node is stand-alone.
    #[default]
    StandAlone,
    /// In the replicated state.
    Replicated,
    /// The node is serving without a quorum, so it must not wait for the Raft log.
    CutOff,
}

/// A will to store in the replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepForm<'a> {
    /// The client ID.
    pub client_id: &'a str,
    /// The user whose ACLs are checked when the will is due.
    pub username: Option<&'a str>,
    /// The connection's claim.
    pub claim: Claim,
    /// The worker that has the connection.
    pub worker: u8,
    /// Maximum bytes of all replicated wills.
    pub bytes_max: u64,
    /// The will. The worker handles its delay.
    #[serde(borrow)]
    pub will: WillForm<'a>,
}

/// An operation on replicated wills. Persisted: never change a variant, and only append new ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WillOperation<'a> {
    /// Stores this will, replacing an earlier connection's. The outcome is `Stale` if a newer
    /// connection exists, or `Full` at the limit.
    Keep(#[serde(borrow)] KeepForm<'a>),
    /// Removes this connection's will, and drops that of an earlier connection.
    End {
        /// The client ID.
        client_id: &'a str,
        /// The connection's claim.
        claim: Claim,
        /// Whether the connection's own will is published.
        is_published: bool,
    },
    /// Publishes a batch of the wills of failed brokers.
    PublishOrphans,
    /// The connection closed before its CONNACK. Its will is published only if it replaced another,
    /// since the reconnection then failed.
    Abandon {
        /// The client ID.
        client_id: &'a str,
        /// The connection's claim.
        claim: Claim,
    },
    /// Cancels a durable session's will on an unreachable broker, because the client has
    /// reconnected elsewhere.
    CallOff(#[serde(borrow)] SessionRef<'a>),
}

/// The wills of all brokers' in-memory sessions.
#[derive(Debug, Default)]
pub struct WillStore {
    table: Mutex<Wills>,
    storage: Mutex<WillStorage>,
}

impl WillStore {
    /// Where this node stores wills.
    #[must_use]
    pub fn storage(&self) -> WillStorage {
        *lock(&self.storage)
    }

    /// Sets [`Self::storage`].
    pub fn set_storage(&self, keeping: WillStorage) {
        *lock(&self.storage) = keeping;
    }

    /// The number of stored wills, and their accounted bytes.
    #[must_use]
    pub fn totals(&self) -> (u64, u64) {
        self.lock().totals()
    }

    /// The connection whose will is kept for this client.
    #[must_use]
    pub fn connection_of(&self, client_id: &str) -> Option<(SessionHolder, Claim)> {
        self.lock().get(client_id).map(|(kept, holder)| (holder, kept.claim))
    }

    /// Visits all wills, without a lock.
    pub fn visit_usage(&self, mut visit: impl FnMut(Holding<'_>)) {
        let wills = self.lock().clone();
        for (client_id, kept) in wills.iter().map(|(id, kept)| (id.as_str(), kept)) {
            visit(Holding::of_client(
                client_id,
                kept.username.as_deref(),
                Load::one(kept.bytes(client_id)),
            ));
        }
    }

    /// Whether a node has stored wills.
    #[must_use]
    pub fn has_any_of(&self, node: NodeId) -> bool {
        self.lock().live_workers().any(|holder| holder.node == node)
    }

    /// Whether [`WillOperation::PublishOrphans`] has work.
    #[must_use]
    pub fn has_orphans(&self) -> bool {
        self.lock().has_orphans()
    }

    /// Batches of encoded operations that drop a user's wills. Scans all wills without a lock.
    #[must_use]
    pub fn erasures(&self, person: &PersonRequest) -> Vec<Vec<u8>> {
        let mut batches: Vec<Vec<u8>> = Vec::new();
        for (client_id, claim, _) in self.of_user(person) {
            let mut batch = batches.pop_if(|last| last.len() < ERASURE_BYTES).unwrap_or_default();
            let (client_id, is_published) = (client_id.as_str(), false);
            let end = Operation::Will(WillOperation::End { client_id, claim, is_published });
            let _ = end.encode(&mut batch);
            batches.push(batch);
        }
        batches
    }

    pub(super) fn of_user(&self, person: &PersonRequest) -> Vec<(ClientId, Claim, Arc<Message>)> {
        let wills = self.lock().clone();
        let own = wills.iter().filter(|(_, kept)| is_user(person, kept.username.as_deref()));
        own.map(|(id, kept)| (id.clone(), kept.claim, Arc::clone(&kept.message))).collect()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Wills> {
        lock(&self.table)
    }
}

impl Applier<'_> {
    pub(super) fn change_wills(&mut self, operation: WillOperation<'_>) -> OperationOutcome {
        match operation {
            WillOperation::Keep(form) => return self.store_will(form),
            WillOperation::End { client_id, claim, is_published } => {
                self.end_will(client_id, claim, is_published);
            }
            WillOperation::Abandon { client_id, claim } => {
                let has_replaced = self
                    .store
                    .wills
                    .lock()
                    .get(client_id)
                    .is_some_and(|(kept, _)| kept.has_replaced);
                self.end_will(client_id, claim, has_replaced);
            }
            WillOperation::CallOff(session) => {
                if !self.is_attached(session) {
                    return OperationOutcome::Stale;
                }
                let client_id = session.client_id;
                self.store.sessions.shard(client_id).change(client_id, |record| record.will = None);
            }
            WillOperation::PublishOrphans => {
                let orphans = self.store.wills.lock().next_orphans();
                let end = self.bookkeeping.work.total + self.store.batch_budget();
                for (client_id, claim) in orphans {
                    // Wills with many recipients end the batch early.
                    if self.bookkeeping.work.total >= end {
                        self.store.wills.lock().resume_at(client_id);
                        break;
                    }
                    // If the worker is still alive, it closes the connection.
                    let holder = self.end_will(client_id.as_str(), claim, true);
                    self.applied.ready.extend(holder.map(|holder| Ready { holder, client_id }));
                }
            }
        }
        OperationOutcome::Done
    }

    fn store_will(&mut self, form: KeepForm<'_>) -> OperationOutcome {
        let KeepForm { client_id, username, claim, worker, bytes_max, will } = form;
        let is_newest = self.newest_claim(client_id, Some(claim)).is_some();
        let mut wills = self.store.wills.lock();
        let has_replaced = wills.get(client_id).is_some();
        if !is_newest || has_replaced && wills.remove(client_id, claim).is_none() {
            return OperationOutcome::Stale;
        }
        let BatchOrigin { node, start, .. } = self.origin;
        let holder = SessionHolder { node, start, worker };
        let kept = WillEntry {
            claim,
            username: username.map(Arc::from),
            message: Arc::new(will.message.to_message()),
            message_expiry_seconds: will.message_expiry_seconds,
            owner: wills.owner_of(holder),
            has_replaced,
        };
        if !wills.has_capacity(client_id, &kept, bytes_max, self.store.quotas(self.context.policy))
        {
            return OperationOutcome::Full;
        }
        wills.insert(client_id, holder, kept);
        self.bookkeeping.work.total += CHANGE;
        OperationOutcome::Done
    }

    /// See [`WillOperation::End`]. Returns the worker that owned the will.
    pub(super) fn end_will(
        &mut self,
        client_id: &str,
        claim: Claim,
        is_published: bool,
    ) -> Option<SessionHolder> {
        let (kept, holder) = self.store.wills.lock().remove(client_id, claim)?;
        self.bookkeeping.work.total += CHANGE;
        let WillEntry { username, message, message_expiry_seconds, .. } = kept;
        if is_published && kept.claim == claim {
            if self.context.policy.admits(username.as_deref(), client_id).is_ok() {
                let will = StoredWill { message, message_expiry_seconds, delay_seconds: 0 };
                self.publish_will(DueWill {
                    client_id: ClientId::new(client_id),
                    username,
                    attachment: u64::MAX,
                    will,
                });
            } else {
                self.applied.drops.add_deferred(
                    ClientId::new(client_id),
                    username,
                    LossReason::WillDenied,
                    &message,
                );
            }
        }
        Some(holder)
    }
}
