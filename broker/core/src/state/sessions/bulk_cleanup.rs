//! Batched cleanup of very many sessions after a broker failure or a user change. Pure.
//!
//! The triggering entry records the cause. Later entries from the leader scan all sessions, in
//! shard and client ID order. A cleanup affects only connections that predate its cause.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_policy::realm::{login_name, record_name};
use broker_policy::{Impact, Policy, RecordKind};
use serde::{Deserialize, Serialize};

use super::detach::DisconnectOptions;
use super::record::SessionRecord;
use crate::cluster_state::Feature;
use crate::session::UserHash;
use crate::state::apply_cost::{CHANGE, LOOK, copy_cost};
use crate::state::bookkeeping::Bookkeeping;
use crate::state::{Applier, Ready, ReplicatedState, SHARDS, SessionKey};
use crate::topic::is_shared;
use crate::types::{Millis, NodeId};

/// Maximum pending cleanups. Beyond it, a user change removes its sessions immediately.
const SWEEPS_MAX: usize = 64;

/// A cleanup with more names is not merged into the next, which would copy them.
const NAMES_JOINED_MAX: usize = 4_096;

/// Sessions scanned per lock acquisition.
const PORTION: usize = 128;

/// The pending cleanups. Persisted in snapshots.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(in crate::state) struct Cleanups {
    /// The first one is under way.
    waiting: Vec<Cleanup>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Cleanup {
    cause: Arc<Cause>,
    /// The last attachment before the cause.
    attachment: u64,
    cursor: Cursor,
}

/// The position of a session scan.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(in crate::state) struct Cursor {
    pub(in crate::state) shard: usize,
    /// The last session scanned in that shard.
    passed: Option<SessionKey>,
}

impl Cursor {
    pub(in crate::state) fn last_visited(&self) -> Option<&str> {
        self.passed.as_ref().map(SessionKey::as_str)
    }

    /// Advances past a session or, given `None`, to the next shard.
    pub(super) fn advance(&mut self, session: Option<SessionKey>) {
        self.shard += usize::from(session.is_none());
        self.passed = session;
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Cause {
    /// This process and the node's earlier ones have terminated. Their sessions are detached.
    Gone { node: NodeId, start: u64 },
    /// The policy changed for these users, or for all. Sessions that it no longer admits are
    /// removed. Sessions of `barred` users are removed even if the name is readmitted meanwhile.
    Unadmitted { users: Option<BTreeSet<String>>, barred: BTreeSet<String> },
    /// The user is erased. Its sessions end.
    Forgotten { name: String },
    /// The orphaned sessions of the user with this record are deleted. Since feature level 10.
    Purged { name: String },
}

impl Cleanup {
    /// Whether this cleanup can merge into that of the next policy. It cannot if a barred name is
    /// readmitted, since it would remove that user's new sessions.
    fn can_merge_into_next(&self, policy: &Policy) -> bool {
        let Cause::Unadmitted { users, barred } = &*self.cause else { return false };
        let is_still_barred = |name: &String| match policy.client(name) {
            Some(client) => client.disabled,
            None => policy.admits(Some(name), name).is_err(),
        };
        (self.cursor.shard, self.cursor.last_visited()) == (0, None)
            && users.as_ref().map_or(0, BTreeSet::len) + barred.len() <= NAMES_JOINED_MAX
            && barred.iter().all(is_still_barred)
    }

    fn should_detach(&self, record: &SessionRecord) -> bool {
        let Cause::Gone { node, start } = *self.cause else { return false };
        record.attachment <= self.attachment
            && record.holder.is_some_and(|holder| holder.node == node && holder.start <= start)
    }

    fn should_remove(&self, record: &SessionRecord, policy: &Policy) -> bool {
        let username = record.username.as_deref();
        let is_meant = match &*self.cause {
            Cause::Gone { .. } => false,
            Cause::Forgotten { name } => login_name(username) == Some(name),
            Cause::Purged { name } => username.map(record_name) == Some(name),
            Cause::Unadmitted { users, barred } => {
                is_among(users.as_ref(), username)
                    && (username.is_some_and(|name| barred.contains(name))
                        || policy.admits(username, record.client_id.as_str()).is_err())
            }
        };
        is_meant && record.attachment <= self.attachment && !record.is_remnant()
    }
}

/// `users` are names of records, and `None` stands for everyone.
fn is_among(users: Option<&BTreeSet<String>>, username: Option<&str>) -> bool {
    users.is_none_or(|users| username.is_some_and(|name| users.contains(record_name(name))))
}

impl Cleanups {
    pub(in crate::state) const fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether a pending cleanup detaches the sessions of this process.
    pub(in crate::state) fn is_detaching(&self, process: (NodeId, u64)) -> bool {
        self.waiting.iter().any(|sweep| {
            matches!(*sweep.cause, Cause::Gone { node, start } if node == process.0 && start >= process.1)
        })
    }
}

impl Bookkeeping {
    fn begin_cleanup(&mut self, cause: Cause) {
        // Wills are urgent.
        let at = if matches!(cause, Cause::Gone { .. }) { 0 } else { self.cleanups.waiting.len() };
        let (cause, attachment) = (Arc::new(cause), self.attachments);
        self.cleanups.waiting.insert(at, Cleanup { cause, attachment, cursor: Cursor::default() });
    }
}

impl ReplicatedState {
    /// Below feature level 10, ends the sessions within `impact` whose users are deleted or no longer
    /// admitted.
    pub(crate) fn end_denied(&self, impact: &Impact, earlier: &Policy, policy: &Policy) {
        let users = match impact {
            Impact::Everyone => None,
            Impact::Users(users) => Some(users),
        };
        let is_deleted =
            |name: &str| earlier.client(name).is_some() && policy.client(name).is_none();
        let hashes = users.map(|users| UserHash::all(users.iter().map(String::as_str)));
        if !self
            .needs_bulk_cleanup(&self.bookkeeping(), hashes.as_ref(), |name| is_among(users, name))
        {
            return self.end_sessions_of(impact, |record| {
                let (name, client_id) = (record.username.as_deref(), record.client_id.as_str());
                is_among(users, name)
                    && (name.is_some_and(is_deleted) || policy.admits(name, client_id).is_err())
            });
        }
        let mut barred = BTreeSet::new();
        for key in policy.records().keys_changed_since(earlier.records()) {
            let is_suspended = policy.client(key.name()).is_some_and(|client| client.disabled);
            if key.kind() == RecordKind::Client && (is_suspended || is_deleted(key.name())) {
                barred.insert(key.name().to_owned());
            }
        }
        let mut control = self.bookkeeping();
        let mut users = users.cloned();
        if self.has_feature(Feature::BoundedSearches)
            && let Some(last) =
                control.cleanups.waiting.pop_if(|last| last.can_merge_into_next(policy))
            && let Cause::Unadmitted { users: others, barred: more } = &*last.cause
        {
            users = users.zip(others.as_ref()).map(|(users, others)| &users | others);
            barred.extend(more.iter().cloned());
        }
        control.begin_cleanup(Cause::Unadmitted { users, barred });
        control.wake_work_proposer();
    }

    /// Defers the deletion of a user's sessions up to an attachment to a cleanup, if it has many.
    fn try_defer_purge(&self, control: &mut Bookkeeping, name: &str, attachment: u64) -> bool {
        let users = UserHash::all([name].into_iter());
        let are_many =
            self.needs_bulk_cleanup(control, Some(&users), |it| it.map(record_name) == Some(name));
        if are_many {
            let cause = Arc::new(Cause::Purged { name: name.to_owned() });
            control.cleanups.waiting.push(Cleanup { cause, attachment, cursor: Cursor::default() });
        }
        are_many
    }

    /// Deletes a user's sessions up to an attachment, outside of a batch.
    pub(in crate::state) fn end_sessions_until(&self, name: &str, attachment: u64) {
        if !self.try_defer_purge(&mut self.bookkeeping(), name, attachment) {
            self.end_sessions_of(&Impact::Users([name.to_owned()].into()), |it| {
                it.attachment <= attachment && it.username.as_deref().map(record_name) == Some(name)
            });
        }
    }

    /// Whether these users (or all) have too many sessions for one batch, and a cleanup can start.
    fn needs_bulk_cleanup(
        &self,
        control: &Bookkeeping,
        users: Option<&BTreeSet<UserHash>>,
        is_meant: impl Fn(Option<&str>) -> bool,
    ) -> bool {
        let few = (self.batch_size / 10) as usize;
        let count = |users, number| {
            let shard = self.sessions.shard_at(number);
            shard
                .of_users(users)
                .filter(|it| is_meant(it.username.as_deref()))
                .take(few + 1)
                .count()
        };
        self.has_feature(Feature::Sweeps)
            && control.cleanups.waiting.len() < SWEEPS_MAX
            && control.totals.sessions > few as u64
            && users.is_none_or(|users| (0..SHARDS).map(|at| count(users, at)).sum::<usize>() > few)
    }

    /// Removes sessions immediately, dropping their wills. Tests at least those within `impact`.
    pub(in crate::state) fn end_sessions_of(
        &self,
        impact: &Impact,
        is_gone: impl Fn(&SessionRecord) -> bool,
    ) {
        let users = match impact {
            Impact::Everyone => None,
            Impact::Users(users) => Some(UserHash::all(users.iter().map(String::as_str))),
        };
        let key_if_gone = |it: &Arc<SessionRecord>| {
            (!it.is_remnant() && is_gone(it)).then(|| it.client_id.clone())
        };
        for number in 0..SHARDS {
            let gone: Vec<SessionKey> = match &users {
                Some(users) => {
                    self.sessions.shard_at(number).of_users(users).filter_map(key_if_gone).collect()
                }
                None => self.sessions.shard_at(number).iter().filter_map(key_if_gone).collect(),
            };
            for key in gone {
                let mut control = self.bookkeeping();
                let window = self.sessions.take_send_window(key.as_str());
                let mut record = self.remove(&mut control, key.as_str());
                // A group's messages go to its other members.
                if self.has_feature(Feature::WorkQueues)
                    && let Some(member) = record.take_if(|it| {
                        it.messages > 0 && it.subscriptions.iter().any(|it| is_shared(&it.filter))
                    })
                {
                    let mut member = Arc::unwrap_or_clone(member);
                    if member.holder.is_some() {
                        member.record_sent(None, window);
                    }
                    self.insert(&mut control, member.into_remnant(Millis(0)));
                    control.wake_work_proposer();
                }
                if let Some(record) = &record {
                    control.ended_messages += record.own_messages(record.queue.len());
                    control.queues.release_all(record);
                }
                control.garbage.push(Box::new(record));
                self.publish_totals(&control);
            }
        }
    }
}

impl Applier<'_> {
    /// Detaches the connections of this process and of the node's earlier processes.
    pub(in crate::state) fn on_process_gone(&mut self, node: NodeId, start: u64) {
        self.remove_feed_members(|holder| holder.node == node && holder.start <= start);
        self.remove_group_members(node, start);
        self.store
            .wills
            .lock()
            .mark_orphaned(|holder| holder.node == node && holder.start <= start);
        self.fail_devices(|holder| holder.node == node && holder.start <= start);
        let holds_any =
            self.bookkeeping.connected.range((node, 0)..=(node, start)).next().is_some();
        if !holds_any || self.bookkeeping.cleanups.is_detaching((node, start)) {
            return;
        }
        let is_earlier =
            |it: &Cleanup| matches!(*it.cause, Cause::Gone { node: of, .. } if of == node);
        self.bookkeeping.cleanups.waiting.retain(|sweep| !is_earlier(sweep));
        self.bookkeeping.begin_cleanup(Cause::Gone { node, start });
        match self.store.has_feature(Feature::Sweeps) {
            true => self.advance_cleanup(
                self.store.batch_budget().saturating_sub(self.bookkeeping.work.entry_cost()),
            ),
            false => self.advance_cleanup(u64::MAX),
        }
    }

    /// Defers the erasure of a user's sessions to a bulk cleanup if there are many.
    pub(in crate::state) fn try_defer_erasure(&mut self, name: &str) -> bool {
        let cause = Cause::Forgotten { name: name.to_owned() };
        if self.bookkeeping.cleanups.waiting.iter().any(|sweep| *sweep.cause == cause) {
            return true;
        }
        let users = UserHash::all([name].into_iter());
        let are_many = self
            .store
            .needs_bulk_cleanup(&self.bookkeeping, Some(&users), |it| login_name(it) == Some(name));
        if are_many {
            self.bookkeeping.begin_cleanup(cause);
        }
        are_many
    }

    /// Deletes a user's sessions up to an attachment, without their wills.
    pub(in crate::state) fn erase_sessions_until(&mut self, name: &str, attachment: u64) {
        if self.store.try_defer_purge(&mut self.bookkeeping, name, attachment) {
            return;
        }
        let mut keys = BTreeSet::new();
        self.store.visit_sessions_of(name, |it| {
            it.attachment > attachment || keys.insert(it.client_id.clone())
        });
        for key in keys {
            self.store
                .sessions
                .shard(key.as_str())
                .change(key.as_str(), |record| record.will = None);
            self.erase_session(key.as_str());
        }
    }

    /// Removes a session now if a pending cleanup would, so it cannot resume or publish its will.
    pub(in crate::state) fn remove_if_cleanup_pending(&mut self, client_id: &str) {
        let ends = |sweep: &Cleanup| {
            !matches!(*sweep.cause, Cause::Gone { .. })
                && self
                    .store
                    .sessions
                    .shard(client_id)
                    .get(client_id)
                    .is_some_and(|it| sweep.should_remove(it, self.context.policy))
        };
        if self.bookkeeping.cleanups.waiting.iter().any(ends) {
            self.store.sessions.shard(client_id).change(client_id, |record| record.will = None);
            self.erase_session(client_id);
        }
    }

    /// Drops the will of a failed broker's client that reconnects before the cleanup reaches it.
    /// `is_back` receives the session's user.
    pub(super) fn drop_will_on_reconnect(
        &self,
        client_id: &str,
        is_back: impl Fn(Option<&str>) -> bool,
    ) {
        let sweeps = &self.bookkeeping.cleanups.waiting;
        if !sweeps.is_empty()
            && let mut shard = self.store.sessions.shard(client_id)
            && let Some(record) = shard.get(client_id)
            && sweeps.iter().any(|sweep| sweep.should_detach(record))
            && is_back(record.username.as_deref())
        {
            shard.change(client_id, |record| record.will = None);
        }
    }

    /// Advances the first cleanup within the `work` budget.
    pub(in crate::state) fn advance_cleanup(&mut self, work: u64) {
        let Some(mut sweep) = self.bookkeeping.cleanups.waiting.first().cloned() else { return };
        let end = self.bookkeeping.work.total.saturating_add(work);
        while sweep.cursor.shard < SHARDS && self.bookkeeping.work.total < end {
            let passed = self.clean_up_batch(&sweep, end);
            sweep.cursor.advance(passed);
        }
        let sweeps = &mut self.bookkeeping.cleanups;
        match sweep.cursor.shard {
            SHARDS.. => drop(sweeps.waiting.remove(0)),
            _ => sweeps.waiting[0] = sweep,
        }
    }

    /// Processes the next few sessions of a shard, and returns the last.
    fn clean_up_batch(&mut self, sweep: &Cleanup, end: u64) -> Option<SessionKey> {
        let shard = self.store.sessions.shard_at(sweep.cursor.shard);
        let records: Vec<_> = shard.iter_after(sweep.cursor.last_visited()).take(PORTION).collect();
        let last = records.last()?.client_id.clone();
        self.bookkeeping.work.total += records.len() as u64 * LOOK;
        let meant = records
            .iter()
            .filter(|it| sweep.should_detach(it) || sweep.should_remove(it, self.context.policy));
        let meant: Vec<_> =
            meant.map(|it| (it.client_id.clone(), it.holder, copy_cost(it))).collect();
        drop(shard);
        for (key, holder, copy) in meant {
            self.remove_if_cleanup_pending(key.as_str());
            if let (Cause::Gone { .. }, Some(holder)) = (&*sweep.cause, holder) {
                // The process may be alive and merely unreachable.
                self.applied.ready.push(Ready { holder, client_id: key.clone() });
                self.detach_session(key.as_str(), None, DisconnectOptions::default(), &[]);
                self.bookkeeping.work.total += CHANGE + copy;
            }
            if self.bookkeeping.work.total >= end {
                return Some(key);
            }
        }
        Some(last)
    }
}
