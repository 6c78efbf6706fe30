//! The retained message store, sorted by topic. Pure; workers read it while the cluster thread
//! writes.
//!
//! Messages are stored in copy-on-write chunks, so the cost of a snapshot depends on the number of
//! chunks, not messages.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use broker_policy::team::{Quotas, TeamId};

use super::command::{Outcome, RetainedLimits};
use super::retained_journal::RetainedJournal;
use crate::budget::{Budget, Holding, Load, Owner, Owners};
use crate::retained::{RetainedChange, RetainedMessage, RetainedSearch, RetainedSource};
use crate::router::Author;
use crate::sorted_list::Sorted;
use crate::topic;
use crate::types::Millis;

/// Maximum messages that [`RetainedStore::page_after`] returns.
const PAGE_MESSAGES_MAX: usize = 256;

/// A topic with its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) topic: Arc<str>,
    pub(super) message: Arc<RetainedMessage>,
}

impl Item {
    fn bytes(&self) -> u64 {
        (self.topic.len() + self.message.bytes()) as u64
    }
}

/// The size of the retained store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RetainedTotals {
    /// Number of messages, including expired ones not yet removed.
    pub messages: u64,
    /// Bytes of topics, properties and payloads.
    pub bytes: u64,
}

/// Why a message is not retained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RetainedRefusal {
    /// The message limit is reached.
    #[error("{max} messages are retained already: raise retained.messagesMax or clear some")]
    Messages {
        /// The limit.
        max: u64,
    },
    /// The byte limit is reached.
    #[error("retained messages may take {max} bytes: raise retained.bytesMax or clear some")]
    Bytes {
        /// The limit.
        max: u64,
    },
    /// The publisher's team has used its quota.
    #[error("the team's quota of retained messages is used: raise its quotaPercent or clear some")]
    Quota,
}

#[derive(Debug, Default)]
pub(super) struct Content {
    by_topic: Sorted<Item>,
    totals: RetainedTotals,
    /// Messages that expire, ordered by expiry time.
    expiring: BTreeSet<(Millis, Arc<str>)>,
    owners: Owners,
}

/// All retained messages of the cluster, as of the last applied log entry.
#[derive(Debug, Default)]
pub struct RetainedStore {
    content: RwLock<Content>,
    journal: RetainedJournal,
}

impl RetainedStore {
    /// Visits all messages, without a lock.
    pub fn visit_usage(&self, mut visit: impl FnMut(Holding<'_>)) {
        for item in self.snapshot().iter() {
            visit(Holding::on_topic(item.message.owner(), &item.topic, Load::one(item.bytes())));
        }
    }

    /// The size of the store.
    #[must_use]
    pub fn totals(&self) -> RetainedTotals {
        self.read().totals
    }

    /// The message of one topic, expired or not.
    #[must_use]
    pub fn message(&self, topic: &str) -> Option<Arc<RetainedMessage>> {
        let content = self.read();
        content.item(topic).map(|item| Arc::clone(&item.message))
    }

    /// The next page of messages after a topic, including expired ones; empty at the end. Messages
    /// that cannot match the filter may be omitted.
    #[must_use]
    pub fn page_after(
        &self,
        filter: Option<&str>,
        after: Option<&str>,
    ) -> Vec<Arc<RetainedMessage>> {
        let (content, prefix) = (self.read(), filter.map_or("", literal_prefix));
        let items = content.items(prefix, after).take(PAGE_MESSAGES_MAX);
        items.map(|item| Arc::clone(&item.message)).collect()
    }

    /// Whether the limits would let this message be retained.
    #[must_use]
    pub fn has_capacity(
        &self,
        message: &RetainedMessage,
        limits: RetainedLimits,
        by: Author<'_>,
        quotas: &Quotas,
    ) -> bool {
        let owned = message.clone().owned_by(Owner::of(by.client_id, by.username));
        let item = Item { topic: message.topic().into(), message: Arc::new(owned) };
        self.read().check_capacity(&item, limits, Some(quotas)).is_ok()
    }

    /// What a team's clients have retained.
    #[must_use]
    pub fn team_load(&self, team: TeamId) -> Load {
        self.read().owners.team_load(team)
    }

    /// When the next message expires; `None` when none of them does.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Millis> {
        self.read().expiring.first().map(|(at, _)| *at)
    }

    /// The messages as of now, for a snapshot.
    pub(super) fn snapshot(&self) -> Sorted<Item> {
        self.read().by_topic.clone()
    }

    /// Builds what [`Self::swap`] needs, in a pass over all messages.
    pub(super) fn prepare(by_topic: Sorted<Item>) -> Content {
        let mut content = Content::default();
        for item in by_topic.iter() {
            content.add_to_totals(item);
        }
        content.by_topic = by_topic;
        content
    }

    /// Replaces everything, and returns the earlier messages.
    pub(super) fn swap(&self, content: Content) -> Content {
        let mut now = self.write();
        self.journal.clear();
        std::mem::replace(&mut *now, content)
    }

    /// Starts a batch of changes. Readers block until the writer is dropped.
    pub(super) fn begin(&self) -> RetainedWriter<'_> {
        RetainedWriter { content: None, store: self }
    }

    fn read(&self) -> RwLockReadGuard<'_, Content> {
        self.content.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Content> {
        self.content.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes one batch. The first change acquires the lock.
pub(super) struct RetainedWriter<'a> {
    store: &'a RetainedStore,
    content: Option<RwLockWriteGuard<'a, Content>>,
}

impl RetainedWriter<'_> {
    fn content(&mut self) -> &mut Content {
        self.content.get_or_insert_with(|| self.store.write())
    }

    /// Sets or clears a message. A replacement that is no larger always fits.
    pub(super) fn apply(
        &mut self,
        change: RetainedChange,
        limits: RetainedLimits,
        quotas: Option<&Quotas>,
    ) -> Result<(), RetainedRefusal> {
        let journal = &self.store.journal;
        let content = self.content();
        let Some(message) = change.message else {
            content.remove(&change.topic);
            journal.record(&change.topic, None);
            return Ok(());
        };
        let item = Item { topic: Arc::from(change.topic), message: Arc::new(message) };
        content.check_capacity(&item, limits, quotas)?;
        journal.record(&item.topic, Some(&item.message));
        content.set(item);
        Ok(())
    }

    /// Deletes a message without a journal entry, because no subscriber is notified.
    pub(super) fn delete(&mut self, topic: &str) -> Outcome {
        self.content().remove(topic);
        Outcome::Retained
    }

    /// Whether this is the topic's current retained message.
    pub(super) fn is_current(&self, message: &RetainedMessage) -> bool {
        match &self.content {
            Some(content) => content.is_current(message),
            None => self.store.read().is_current(message),
        }
    }

    /// Drops up to `messages_max` messages that have expired by `now`, and returns the count.
    pub(super) fn expire(&mut self, now: Millis, messages_max: u32) -> u64 {
        let content = self.content();
        let mut dropped = 0;
        while dropped < messages_max {
            let Some((at, topic)) = content.expiring.first() else { break };
            if *at > now {
                break;
            }
            let topic = Arc::clone(topic);
            content.remove(&topic);
            dropped += 1;
        }
        u64::from(dropped)
    }
}

impl Content {
    /// Without `quotas`, as below feature level 10, there is no reserve either.
    fn check_capacity(
        &self,
        item: &Item,
        limits: RetainedLimits,
        quotas: Option<&Quotas>,
    ) -> Result<(), RetainedRefusal> {
        let (earlier, owner, totals) = (self.item(&item.topic), item.message.owner(), self.totals);
        let limit = Load { count: limits.messages_max, bytes: limits.bytes_max };
        if let Some(quotas) = quotas.filter(|it| it.percent(owner.team).is_some()) {
            let more = match earlier.filter(|it| it.message.owner().team == owner.team) {
                Some(own) => Load { count: 0, bytes: item.bytes().saturating_sub(own.bytes()) },
                None => Load::one(item.bytes()),
            };
            if !self.owners.fits_quota(quotas, owner.team, more, limit) {
                return Err(RetainedRefusal::Quota);
            }
        }
        let replaced = earlier.map(Item::bytes);
        let messages = totals.messages + u64::from(replaced.is_none());
        let bytes = totals.bytes - replaced.unwrap_or(0) + item.bytes();
        // A limit applies only to a change that adds to it.
        let used = Load {
            count: if messages > totals.messages { messages } else { 0 },
            bytes: if bytes > totals.bytes { bytes } else { 0 },
        };
        let budget = Budget { used, limit };
        let growth = Load::one(bytes.saturating_sub(totals.bytes));
        if budget.is_within_limit()
            || quotas.is_some() && self.owners.admits(&budget, owner, growth)
        {
            return Ok(());
        }
        Err(match used.count > limits.messages_max {
            true => RetainedRefusal::Messages { max: limits.messages_max },
            false => RetainedRefusal::Bytes { max: limits.bytes_max },
        })
    }

    /// The items following `after` whose topics start with `prefix`.
    fn items<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Item> {
        let is_before =
            |item: &Item| *item.topic < *prefix || after.is_some_and(|it| *item.topic <= *it);
        self.by_topic.iter_after(&is_before).take_while(move |item| item.topic.starts_with(prefix))
    }

    fn add_to_totals(&mut self, item: &Item) {
        self.totals.messages += 1;
        self.totals.bytes += item.bytes();
        self.owners.add(item.message.owner(), Load::one(item.bytes()));
        let expires_at = item.message.expires_at();
        if expires_at != Millis::NEVER {
            self.expiring.insert((expires_at, Arc::clone(&item.topic)));
        }
    }

    fn subtract_from_totals(&mut self, item: &Item) {
        self.totals.messages -= 1;
        self.totals.bytes -= item.bytes();
        self.owners.remove(item.message.owner(), Load::one(item.bytes()));
        self.expiring.remove(&(item.message.expires_at(), Arc::clone(&item.topic)));
    }

    fn is_current(&self, message: &RetainedMessage) -> bool {
        self.item(message.topic()).is_some_and(|item| *item.message == *message)
    }

    fn item(&self, topic: &str) -> Option<&Item> {
        self.by_topic.get(|item| (*item.topic).cmp(topic))
    }

    fn set(&mut self, item: Item) {
        if let Some(replaced) = self.by_topic.insert(item.clone(), |it| it.topic.cmp(&item.topic)) {
            self.subtract_from_totals(&replaced);
        }
        self.add_to_totals(&item);
    }

    fn remove(&mut self, topic: &str) {
        if let Some(removed) = self.by_topic.remove(|item| (*item.topic).cmp(topic)) {
            self.subtract_from_totals(&removed);
        }
    }
}

impl RetainedSource for RetainedStore {
    fn for_each_match(
        &self,
        filter: &str,
        after: Option<&str>,
        now: Millis,
        budget: &mut usize,
        visit: &mut dyn FnMut(&RetainedMessage) -> ControlFlow<()>,
    ) -> RetainedSearch {
        let content = self.read();
        let prefix = literal_prefix(filter);
        let is_literal = prefix.len() == filter.len();
        let mut last = after;
        for item in content.items(prefix, after) {
            let topic = &*item.topic;
            if is_literal && topic != filter {
                return RetainedSearch::Done;
            }
            let Some(left) = budget.checked_sub(1) else {
                return RetainedSearch::Stopped { after: last.map(Box::from) };
            };
            *budget = left;
            let is_live = item.message.expires_at() > now;
            if is_live && topic::matches(filter, topic) && visit(&item.message).is_break() {
                return RetainedSearch::Stopped { after: last.map(Box::from) };
            }
            last = Some(topic);
        }
        RetainedSearch::Done
    }

    fn journal(&self) -> Option<&RetainedJournal> {
        Some(&self.journal)
    }
}

/// The common prefix of all topics that match the filter. `a/b/#` also matches `a/b`, so the
/// separator before `#` is excluded.
fn literal_prefix(filter: &str) -> &str {
    match filter.find(['+', '#']) {
        None => filter,
        Some(position) => {
            let prefix = &filter[..position];
            match filter[position..].starts_with('#') {
                true => prefix.strip_suffix('/').unwrap_or(prefix),
                false => prefix,
            }
        }
    }
}

#[cfg(test)]
#[path = "retained_store_test.rs"]
mod tests;
