//! The wills of sessions that are in a broker's memory, kept so that they survive it (ADR 21). Pure.
//!
//! Only an entry of the log publishes such a will, and only while no newer connection of the client has
//! called it off. The worker asks for that when the will is due, or the leader when the worker has gone.

mod table;
#[cfg(test)]
mod wills_test;

use std::sync::{Arc, Mutex, MutexGuard};

use broker_admin_api::PersonRequest;
use serde::{Deserialize, Serialize};

use super::publish::DueWill;
use super::sessions::record::StoredWill;
use super::work::CHANGE;
use super::{
    Applying, BatchOrigin, Operation, OperationOutcome, Ready, SessionHolder, SessionRef, WillForm,
    lock,
};
use crate::person::is_user;
use crate::router::Message;
use crate::types::{Claim, ClientId, NodeId};

use table::Kept;
pub(super) use table::Wills;

/// Bytes of operations at which a batch of [`WillStore::erasures`] ends.
const ERASURE_BYTES: usize = 32 << 10;

/// What a node does with the wills of its sessions in memory. Nothing that is replicated depends on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WillKeeping {
    /// It belongs to no cluster, and keeps them itself.
    #[default]
    StandAlone,
    /// It gives them to the state.
    Replicated,
    /// It serves without a quorum, so nothing may wait for the log.
    CutOff,
}

/// A connection's will on its way into the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepForm<'a> {
    /// Whose.
    pub client_id: &'a str,
    /// The user whose rights decide when it is due.
    pub username: Option<&'a str>,
    /// The connection's claim.
    pub claim: Claim,
    /// The worker that has the connection.
    pub worker: u8,
    /// Most bytes of all kept wills.
    pub bytes_max: u64,
    /// The will. The worker sees to its delay.
    #[serde(borrow)]
    pub will: WillForm<'a>,
}

/// A change of the kept wills. A form is never changed; new ones are added at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WillOperation<'a> {
    /// Drops the will of an earlier connection, and keeps this one. `Stale`: a newer connection is known.
    /// `Full`: there is no room.
    Keep(#[serde(borrow)] KeepForm<'a>),
    /// Ends the will of this connection, and drops that of an earlier one.
    End {
        /// Whose.
        client_id: &'a str,
        /// The connection's claim.
        claim: Claim,
        /// Whether the connection's own will is published.
        is_published: bool,
    },
    /// Publishes a slice of the wills whose brokers have gone.
    PublishOrphans,
    /// The connection has ended before its CONNACK. Its will is published only if it has replaced another:
    /// the client is not back after all.
    Abandon {
        /// Whose.
        client_id: &'a str,
        /// The connection's claim.
        claim: Claim,
    },
    /// Drops the will of a durable session's connection on a broker that can't be reached, because the
    /// client is back elsewhere.
    CallOff(#[serde(borrow)] SessionRef<'a>),
}

/// The wills of all brokers' in-memory sessions.
#[derive(Debug, Default)]
pub struct WillStore {
    table: Mutex<Wills>,
    keeping: Mutex<WillKeeping>,
}

impl WillStore {
    /// What this node does with wills.
    #[must_use]
    pub fn keeping(&self) -> WillKeeping {
        *lock(&self.keeping)
    }

    /// What [`Self::keeping`] says from now on.
    pub fn set_keeping(&self, keeping: WillKeeping) {
        *lock(&self.keeping) = keeping;
    }

    /// The number of kept wills, and the bytes that they count.
    #[must_use]
    pub fn totals(&self) -> (u64, u64) {
        self.lock().totals()
    }

    /// The connection whose will is kept for this client.
    #[must_use]
    pub fn holding(&self, client_id: &str) -> Option<(SessionHolder, Claim)> {
        self.lock().get(client_id).map(|(kept, holder)| (holder, kept.claim))
    }

    /// Whether a node has wills to end.
    #[must_use]
    pub fn has_any_of(&self, node: NodeId) -> bool {
        self.lock().holders().any(|holder| holder.node == node)
    }

    /// Whether [`WillOperation::PublishOrphans`] has work.
    #[must_use]
    pub fn has_orphans(&self) -> bool {
        self.lock().has_orphans()
    }

    /// Batches of encoded operations that drop a user's wills. It looks at all wills, without a lock.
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

impl Applying<'_> {
    pub(super) fn change_wills(&mut self, operation: WillOperation<'_>) -> OperationOutcome {
        match operation {
            WillOperation::Keep(form) => return self.keep_will(form),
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
                return self.with_current(session, |record| record.will = None);
            }
            WillOperation::PublishOrphans => {
                let orphans = self.store.wills.lock().next_orphans();
                let end = self.control.work.total + self.store.slice();
                for (client_id, claim) in orphans {
                    // Wills with many receivers end the slice early.
                    if self.control.work.total >= end {
                        self.store.wills.lock().go_on_at(client_id);
                        break;
                    }
                    // The worker may live after all. It then closes the connection.
                    let holder = self.end_will(client_id.as_str(), claim, true);
                    self.applied.ready.extend(holder.map(|holder| Ready { holder, client_id }));
                }
            }
        }
        OperationOutcome::Done
    }

    fn keep_will(&mut self, form: KeepForm<'_>) -> OperationOutcome {
        let KeepForm { client_id, username, claim, worker, bytes_max, will } = form;
        let is_newest = self.newest_claim(client_id, Some(claim)).is_some();
        let mut wills = self.store.wills.lock();
        let has_replaced = wills.get(client_id).is_some();
        if !is_newest || has_replaced && wills.remove(client_id, claim).is_none() {
            return OperationOutcome::Stale;
        }
        let BatchOrigin { node, start, .. } = self.origin;
        let holder = SessionHolder { node, start, worker };
        let kept = Kept {
            claim,
            username: username.map(Arc::from),
            message: Arc::new(will.message.message()),
            message_expiry_seconds: will.message_expiry_seconds,
            owner: wills.owner_of(holder),
            has_replaced,
        };
        if wills.totals().1 + kept.bytes(client_id) > bytes_max {
            return OperationOutcome::Full;
        }
        wills.insert(client_id, holder, kept);
        self.control.work.total += CHANGE;
        OperationOutcome::Done
    }

    /// See [`WillOperation::End`]. Gives the worker whose will it was.
    pub(super) fn end_will(
        &mut self,
        client_id: &str,
        claim: Claim,
        is_published: bool,
    ) -> Option<SessionHolder> {
        let (kept, holder) = self.store.wills.lock().remove(client_id, claim)?;
        self.control.work.total += CHANGE;
        let Kept { username, message, message_expiry_seconds, .. } = kept;
        if is_published && kept.claim == claim {
            if self.context.policy.admits(username.as_deref(), client_id).is_ok() {
                let will = StoredWill { message, message_expiry_seconds, delay_seconds: 0 };
                self.publish_will(DueWill { client_id: ClientId::new(client_id), username, will });
            } else {
                self.applied.drops.publish_denied += 1;
            }
        }
        Some(holder)
    }
}
