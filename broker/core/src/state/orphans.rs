//! Orphans: streams, consumer groups and feeds whose definitions were removed. Deterministic.
//!
//! An orphan is added back to each declaration, without topic filters. It therefore stays in its
//! store, where retention, erasure, repair and snapshots treat it like any other data.

use std::collections::{BTreeMap, BTreeSet};

use broker_admin_api::Orphan;
use broker_config::Limits;
use serde::{Deserialize, Serialize};

use super::orphaned_users::{self, OrphanedUsers};
use super::streams::StreamSpec;
use super::{Applier, OperationOutcome, ReplicatedState, lock};
use crate::cluster_state::Feature;
use crate::feed::FeedSpec;
use crate::types::Millis;

/// An operation on orphans. Persisted: never change a variant, and only append new ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrphanOperation<'a> {
    /// Sets the retention period of all orphans, in seconds.
    SetRetention(u32),
    /// Deletes the orphan with this name. The outcome is `NoFeed` if there is none.
    Purge(&'a str),
}

/// The replicated list of orphans.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Orphans {
    retention_seconds: u32,
    /// The start of each retention period, by [`Orphan::name`]. `None` starts at the next `Expire`.
    since: BTreeMap<String, Option<Millis>>,
    /// A separate part of a snapshot, from feature level 10.
    #[serde(skip)]
    pub(super) users: OrphanedUsers,
}

impl Default for Orphans {
    fn default() -> Self {
        Self {
            retention_seconds: Limits::ORPHAN_RETENTION_SECONDS,
            since: BTreeMap::new(),
            users: OrphanedUsers::default(),
        }
    }
}

impl Orphans {
    /// Restarts all retention periods.
    pub(crate) fn restart_retention(&mut self) {
        self.since.values_mut().for_each(|since| *since = None);
        self.users.restart_retention();
    }

    pub(super) fn next_due(&self) -> Option<Millis> {
        let earliest = self.since.values().copied().chain(self.users.earliest_start()).min()?;
        Some(earliest.map_or(Millis(0), |since| self.deadline(since)))
    }

    pub(super) fn deadline(&self, since: Millis) -> Millis {
        since.plus(u64::from(self.retention_seconds) * 1_000)
    }
}

fn stream_name(stream: &str) -> String {
    format!("stream/{stream}")
}

fn group_name(stream: &str, group: &str) -> String {
    format!("group/{stream}/{group}")
}

impl ReplicatedState {
    /// All orphans, sorted by name.
    #[must_use]
    pub fn orphans(&self, now: Millis) -> Vec<Orphan> {
        self.unmeasured_orphans(now).into_iter().filter_map(|it| self.measure_orphan(it)).collect()
    }

    /// The same without their sizes, which take a search of the sessions for each user.
    #[must_use]
    pub fn unmeasured_orphans(&self, now: Millis) -> Vec<Orphan> {
        let all = lock(&self.orphans).clone();
        let seconds = |time: Millis| (self.time().date_of(time).0 / 1_000).cast_signed();
        // The users' prefix sorts after all others.
        let described =
            all.since.clone().into_iter().chain(all.users.iter()).map(|(name, since)| {
                let (mut orphan, since) = (Orphan::default(), since.unwrap_or(now));
                (orphan.name, orphan.orphaned_at, orphan.expires_at) =
                    (name, seconds(since), seconds(all.deadline(since)));
                orphan
            });
        described.collect()
    }

    /// An orphan with its size; `None` if its data is gone.
    #[must_use]
    pub fn measure_orphan(&self, mut orphan: Orphan) -> Option<Orphan> {
        (orphan.messages, orphan.bytes) = self.stored_size(&orphan.name)?;
        Some(orphan)
    }

    /// The messages and bytes stored under an [`Orphan::name`], whether it is orphaned or not.
    #[must_use]
    pub fn stored_size(&self, name: &str) -> Option<(u64, u64)> {
        match name.split_once('/') {
            Some(("stream", name)) => self.streams().stats(name).map(|it| (it.messages, it.bytes)),
            Some(("group", name)) => {
                let (stream, group) = name.split_once('/')?;
                Some((self.group_lag(stream, group)?, 0))
            }
            Some(("user", name)) => self.queued_for_user(name),
            _ => self.feeds().lag(name).map(|lag| (lag.messages, lag.bytes)),
        }
    }

    /// The retention period of orphans, in seconds; `None` if the feature level is too low.
    #[must_use]
    pub fn orphan_retention(&self) -> Option<u32> {
        self.has_feature(Feature::Orphans).then(|| lock(&self.orphans).retention_seconds)
    }

    /// Whether an orphan has this name.
    #[must_use]
    pub fn is_orphan(&self, name: &str) -> bool {
        lock(&self.orphans).since.contains_key(name)
    }

    pub(crate) fn is_orphaned_stream(&self, stream: &str) -> bool {
        self.is_orphan(&stream_name(stream))
    }

    /// Whether the group was removed from its stream's definition.
    #[must_use]
    pub fn is_orphaned_group(&self, stream: &str, group: &str) -> bool {
        self.is_orphan(&group_name(stream, group))
    }

    /// The feeds of the latest declaration, sorted by name.
    #[must_use]
    pub fn declared_feeds(&self) -> Vec<FeedSpec> {
        self.feeds_without(&|name| self.is_orphan(name))
    }

    /// The streams of the latest declaration, sorted by name.
    #[must_use]
    pub fn declared_streams(&self) -> Vec<StreamSpec> {
        self.streams_without(&|name| self.is_orphan(name))
    }

    fn feeds_without(&self, is_omitted: &dyn Fn(&str) -> bool) -> Vec<FeedSpec> {
        self.feeds().specs().into_iter().filter(|feed| !is_omitted(&feed.name)).collect()
    }

    fn streams_without(&self, is_omitted: &dyn Fn(&str) -> bool) -> Vec<StreamSpec> {
        let mut specs = self.streams().specs();
        specs.retain_mut(|StreamSpec { name, groups, .. }| {
            groups.retain(|group| !is_omitted(&group_name(name, &group.name)));
            !is_omitted(&stream_name(name))
        });
        specs
    }
}

impl Applier<'_> {
    pub(super) fn declare_feeds(
        &mut self,
        serial: u64,
        mut specs: Vec<FeedSpec>,
    ) -> OperationOutcome {
        let feeds = self.store.feeds();
        if serial < feeds.state().serial {
            return OperationOutcome::Done;
        }
        let declared: BTreeSet<_> = specs.iter().map(|spec| spec.name.clone()).collect();
        for stored in feeds.specs() {
            let name = &stored.name;
            let has_data = feeds.lag(name).is_some_and(|lag| lag.messages > 0)
                || feeds.stream_position(name).is_some();
            if self.set_orphaned(name.clone(), has_data && !declared.contains(name)) {
                self.with_feed(name, |feed, woken| feed.remove_members(|_| true, woken));
                specs.push(FeedSpec { filters: Vec::new(), ..stored });
            }
        }
        self.replace_feeds(serial, specs)
    }

    /// Even an empty stream is kept, because its readers would lose their subscriptions.
    pub(super) fn declare_streams(
        &mut self,
        serial: u64,
        mut specs: Vec<StreamSpec>,
    ) -> OperationOutcome {
        if serial < self.store.streams().serial() {
            return OperationOutcome::Done;
        }
        for stored in self.store.streams().specs() {
            let position = specs.iter().position(|spec| spec.name == stored.name);
            if self.set_orphaned(stream_name(&stored.name), position.is_none()) {
                specs.push(StreamSpec { filters: Vec::new(), ..stored });
            } else if let Some(groups) = position.map(|position| &mut specs[position].groups) {
                for group in stored.groups {
                    let is_removed = groups.iter().all(|declared| declared.name != group.name);
                    if self.set_orphaned(group_name(&stored.name, &group.name), is_removed) {
                        groups.push(group);
                    }
                }
            }
        }
        self.replace_streams(serial, specs)
    }

    /// Adds a name to the orphans, or removes it. Returns whether it is now an orphan.
    fn set_orphaned(&self, name: String, is_removed: bool) -> bool {
        let is_orphan = is_removed && self.store.orphan_retention().is_some_and(|it| it > 0);
        let since = &mut lock(&self.store.orphans).since;
        if is_orphan {
            since.entry(name).or_insert(Some(self.now));
        } else {
            since.remove(&name);
        }
        is_orphan
    }

    pub(super) fn change_orphans(&mut self, operation: OrphanOperation<'_>) -> OperationOutcome {
        match operation {
            OrphanOperation::SetRetention(seconds) => {
                lock(&self.store.orphans).retention_seconds = seconds;
                self.expire_orphans();
            }
            OrphanOperation::Purge(name) if self.store.is_orphan(name) => {
                self.purge_orphans(&|it| it == name)
            }
            OrphanOperation::Purge(name) => {
                let user = name.strip_prefix(orphaned_users::PREFIX);
                match user.filter(|it| lock(&self.store.orphans).users.contains(it)) {
                    Some(user) => self.purge_user(user),
                    None => return OperationOutcome::NoFeed,
                }
            }
        }
        OperationOutcome::Done
    }

    pub(super) fn expire_orphans(&mut self) {
        self.expire_orphaned_users();
        let (mut orphans, now) = (lock(&self.store.orphans), self.now);
        orphans.since.values_mut().for_each(|since| *since = since.or(Some(now)));
        let due =
            orphans.since.iter().filter(|it| it.1.is_some_and(|at| orphans.deadline(at) <= now));
        let due: BTreeSet<_> = due.map(|(name, _)| name.clone()).collect();
        drop(orphans);
        if !due.is_empty() {
            self.purge_orphans(&|name| due.contains(name));
        }
    }

    fn purge_orphans(&mut self, is_purged: &dyn Fn(&str) -> bool) {
        let (store, serial) = (self.store, self.store.feeds().state().serial);
        self.replace_feeds(serial, store.feeds_without(is_purged));
        self.replace_streams(store.streams().serial(), store.streams_without(is_purged));
        lock(&store.orphans).since.retain(|name, _| {
            let group = name.strip_prefix("group/").and_then(|name| name.split_once('/'));
            !is_purged(name) && group.is_none_or(|(stream, _)| !is_purged(&stream_name(stream)))
        });
    }
}

#[cfg(test)]
#[path = "orphans_test.rs"]
mod tests;
