//! Replicated QoS 1 and 2 `$delayed/…` messages, and due messages that await validation. Pure.

pub(super) mod validated_topics;
pub(super) mod validation;
#[cfg(test)]
mod validation_test;

use std::sync::Arc;

use broker_admin_api::PersonRequest;
use serde::{Deserialize, Serialize};

use super::deferred_publish::Due;
use super::{
    Applier, DelayForm, DelayLimits, MessageForm, Operation, OperationOutcome, ReplicatedState,
};
use crate::admin_scan::DelayedKey;
use crate::budget::{Budget, Load, Owner, Owners};
use crate::cluster_state::Feature;
use crate::feed::Stamp;
use crate::loss_reason::LossReason;
use crate::personal_data::{has_topic, is_user};
use crate::router::Message;
use crate::sorted_list::Sorted;
use crate::types::{ClientId, Millis};
use broker_policy::Policy;
use broker_policy::team::{Quotas, TeamId};

/// Maximum bytes awaiting validation. Beyond it, wills are dropped and delayed messages wait.
const UNVALIDATED_BYTES_MAX: u64 = 256 << 20;

/// Overhead per message that awaits validation.
const UNVALIDATED_BYTES: u64 = 128;

/// Messages that one batch of an erasure drops.
const ERASED_AT_ONCE: usize = 2_048;

/// The different seconds that are searched for a postponed message.
const POSTPONED_SECONDS: usize = 8;

/// A stored will or delayed message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct DelayedEntry {
    /// Under its real topic.
    pub(super) message: Arc<Message>,
    pub(super) client_id: ClientId,
    pub(super) username: Option<Arc<str>>,
    /// While a delayed message awaits validation, the number under which it returns if it is refused.
    #[serde(skip)]
    pub(super) delayed_as: Option<u64>,
}

impl DelayedEntry {
    pub(super) fn is_of_person(&self, person: &PersonRequest) -> bool {
        is_user(person, self.username.as_deref()) || has_topic(person, self.message.topic())
    }

    fn owner(&self) -> Owner {
        Owner::of(self.client_id.as_str(), self.username.as_deref())
    }

    fn unvalidated_bytes(&self) -> u64 {
        self.message.bytes() as u64 + UNVALIDATED_BYTES
    }
}

/// All delayed messages, ordered by due time and arrival.
#[derive(Debug, Clone, Default)]
pub(super) struct Delayed {
    messages: Sorted<(DelayedKey, Arc<DelayedEntry>)>,
    bytes: u64,
    owners: Owners,
    /// By number. A snapshot holds them as delayed messages that are due at [`Millis::NEVER`], minus
    /// their [`DelayedEntry::delayed_as`].
    unvalidated: Sorted<(u64, Arc<DelayedEntry>)>,
    /// An index of `unjudged` by publisher and inverted number, so that the newest comes first.
    by_client: Sorted<((ClientId, u64), ())>,
    unvalidated_bytes: u64,
    last: u64,
}

impl Delayed {
    /// The earliest due time.
    pub(super) fn next_due(&self) -> Option<Millis> {
        self.messages.first().map(|((at, _), _)| *at).filter(|_| self.accepts_unvalidated())
    }

    const fn accepts_unvalidated(&self) -> bool {
        self.unvalidated_bytes < UNVALIDATED_BYTES_MAX
    }

    /// Messages, and their bytes.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.messages.len() as u64, self.bytes)
    }

    pub(super) fn team_load(&self, team: TeamId) -> Load {
        self.owners.team_load(team)
    }

    /// Without `quotas`, there is no reserve either.
    fn has_capacity(
        &self,
        owner: Owner,
        bytes: u64,
        limits: DelayLimits,
        quotas: Option<&Quotas>,
    ) -> bool {
        // Otherwise due messages would accumulate while validation is stalled.
        let count = (self.messages.len() + self.unvalidated.len()) as u64;
        let budget = Budget {
            used: Load { count, bytes: self.bytes + self.unvalidated_bytes } + Load::one(bytes),
            limit: Load { count: limits.messages_max, bytes: limits.bytes_max },
        };
        let Some(quotas) = quotas else { return budget.is_within_limit() };
        self.owners.fits_quota(quotas, owner.team, Load::one(bytes), budget.limit)
            && self.owners.admits(&budget, owner, Load::one(bytes))
    }

    /// A limited number of messages, starting at `first`.
    pub(super) fn starting_at(
        &self,
        first: DelayedKey,
        count: usize,
    ) -> Vec<(DelayedKey, Arc<DelayedEntry>)> {
        let rest = self.messages.iter_after(&|(key, _)| *key < first).take(count);
        rest.cloned().collect()
    }

    /// The number of the message that is due at this time, if there is exactly one.
    pub(super) fn only_number_at(&self, due_at: Millis) -> Option<u64> {
        let mut keys = self.starting_at((due_at, 0), 2).into_iter().map(|(key, _)| key);
        let (at, number) = keys.next()?;
        (at == due_at && keys.all(|(at, _)| at != due_at)).then_some(number)
    }

    fn insert(&mut self, at: Millis, number: u64, held: Arc<DelayedEntry>) {
        self.last = self.last.max(number);
        if at == Millis::NEVER {
            self.owners.add(held.owner(), Load::one(held.unvalidated_bytes()));
            self.unvalidated_bytes += held.unvalidated_bytes();
            self.by_client.set(&(held.client_id.clone(), u64::MAX - number), ());
            self.unvalidated.set(&number, held);
        } else {
            self.owners.add(held.owner(), Load::one(held.message.bytes() as u64));
            self.bytes += held.message.bytes() as u64;
            self.messages.set(&(at, number), held);
        }
    }

    fn take_due(&mut self, now: Millis) -> Option<(DelayedKey, Arc<DelayedEntry>)> {
        self.next_due().filter(|at| *at <= now)?;
        let key = self.messages.first()?.0;
        Some((key, self.take(key)?))
    }

    fn take(&mut self, key: DelayedKey) -> Option<Arc<DelayedEntry>> {
        let held = self.messages.take(&key)?;
        self.owners.remove(held.owner(), Load::one(held.message.bytes() as u64));
        self.bytes -= held.message.bytes() as u64;
        Some(held)
    }

    pub(super) const fn unvalidated(&self) -> &Sorted<(u64, Arc<DelayedEntry>)> {
        &self.unvalidated
    }

    /// Returns false if the limit is reached.
    pub(super) fn add_unvalidated(&mut self, held: DelayedEntry) -> bool {
        let has_space = self.accepts_unvalidated();
        if has_space {
            self.insert(Millis::NEVER, self.last + 1, Arc::new(held));
        }
        has_space
    }

    pub(super) fn take_unvalidated(&mut self, number: u64) -> Option<Arc<DelayedEntry>> {
        let held = self.unvalidated.take(&number)?;
        self.by_client.take(&(held.client_id.clone(), u64::MAX - number));
        self.owners.remove(held.owner(), Load::one(held.unvalidated_bytes()));
        self.unvalidated_bytes -= held.unvalidated_bytes();
        Some(held)
    }

    /// The messages that a user sent, and those to its topics, which are not published yet.
    fn keys_of(&self, person: &PersonRequest) -> Vec<DelayedKey> {
        let may_return =
            self.unvalidated.iter().filter_map(|(_, it)| Some(((Millis(0), it.delayed_as?), it)));
        let all = self.messages.iter().map(|(key, held)| (*key, held)).chain(may_return);
        all.filter(|(_, held)| held.is_of_person(person)).map(|(key, _)| key).collect()
    }

    /// The current key of a message that has been postponed, to one of the earliest seconds.
    fn postponed_key(&self, (due_at, number): DelayedKey) -> Option<DelayedKey> {
        let second_after = |at: &Millis| {
            let ((next, _), _) = self.starting_at((at.plus(1), 0), 1).pop()?;
            Some(Millis(next.0.next_multiple_of(1_000)))
        };
        let seconds =
            std::iter::successors(second_after(&due_at), second_after).take(POSTPONED_SECONDS);
        seconds.map(|at| (at, number)).find(|key| self.messages.value(key).is_some())
    }

    /// The snapshot entries: due time, number and message.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Millis, u64, &DelayedEntry)> {
        let unjudged = self.unvalidated.iter().map(|(number, held)| {
            (Millis(Millis::NEVER.0 - held.delayed_as.unwrap_or(0)), *number, &**held)
        });
        self.messages.iter().map(|((at, number), held)| (*at, *number, &**held)).chain(unjudged)
    }

    /// The latest message number.
    pub(super) const fn last_number(&self) -> u64 {
        self.last
    }

    /// The opposite of [`Self::iter`].
    pub(super) fn from_parts(last: u64, parts: Vec<(Millis, u64, DelayedEntry)>) -> Self {
        let mut all = Self { last, ..Self::default() };
        for (at, number, held) in parts {
            let delayed_as = Some(Millis::NEVER.since(at)).filter(|it| (1..number).contains(it));
            all.insert(
                delayed_as.map_or(at, |_| Millis::NEVER),
                number,
                Arc::new(DelayedEntry { delayed_as, ..held }),
            );
        }
        all
    }
}

impl ReplicatedState {
    /// One delayed message.
    #[must_use]
    pub fn delayed_message(&self, key: DelayedKey) -> Option<Arc<Message>> {
        self.bookkeeping().delayed.messages.value(&key).map(|held| Arc::clone(&held.message))
    }

    /// Batches of encoded operations that drop a user's delayed messages, to propose before
    /// [`Operation::Forget`]. Scans all delayed messages without a lock.
    #[must_use]
    pub fn delayed_erasures(&self, person: &PersonRequest) -> Vec<Vec<u8>> {
        if !self.has_feature(Feature::SingleRemovals) {
            return Vec::new();
        }
        let encode = |keys: &[DelayedKey]| {
            let mut batch = Vec::new();
            for &(due_at, number) in keys {
                let _ = Operation::DeleteDelayed { due_at, number }.encode(&mut batch);
            }
            batch
        };
        let delayed = self.bookkeeping().delayed.clone();
        delayed.keys_of(person).chunks(ERASED_AT_ONCE).map(encode).collect()
    }

    /// Whether another delayed message of this owner and size fits.
    pub(crate) fn may_delay(
        &self,
        owner: Owner,
        bytes: u64,
        limits: DelayLimits,
        policy: &Policy,
    ) -> bool {
        self.bookkeeping().delayed.has_capacity(owner, bytes, limits, self.quotas(policy))
    }
}

impl Applier<'_> {
    pub(super) fn delete_delayed(&mut self, key: DelayedKey) -> OperationOutcome {
        let may_have_moved = key.0 <= self.now
            && self.bookkeeping.replay.is_none()
            && self.store.has_feature(Feature::RefusingQueues);
        let key = may_have_moved
            .then(|| self.bookkeeping.delayed.postponed_key(key))
            .flatten()
            .unwrap_or(key);
        self.bookkeeping
            .delayed
            .take(key)
            .map_or(OperationOutcome::Stale, |_| OperationOutcome::Done)
    }

    /// Drops a user's messages. In a very large store, [`ReplicatedState::delayed_erasures`] has
    /// already handled those that are not due.
    pub(super) fn erase_delayed(&mut self, person: &PersonRequest) {
        let all = &mut self.bookkeeping.delayed;
        if all.totals().0 <= self.store.batch_size
            || !self.store.has_feature(Feature::BoundedSearches)
        {
            all.keys_of(person).into_iter().for_each(|key| drop(all.take(key)));
        }
        for (number, _) in
            all.unvalidated.clone().iter().filter(|(_, held)| held.is_of_person(person))
        {
            all.take_unvalidated(*number);
        }
    }

    /// Stores a message until it is due.
    pub(super) fn store_delayed(&mut self, form: DelayForm<'_>) -> OperationOutcome {
        let DelayForm { publisher, client_id, username, seconds, limits, message } = form;
        if let Some(outcome) = self.check_publisher(publisher.as_ref()) {
            return outcome;
        }
        let message = Arc::new(message.to_message());
        if message.as_publish().is_none() {
            return OperationOutcome::Malformed;
        }
        let (owner, quotas) =
            (Owner::of(client_id, username), self.store.quotas(self.context.policy));
        if !self.bookkeeping.delayed.has_capacity(owner, message.bytes() as u64, limits, quotas) {
            return match self.can_refuse(message.topic()) {
                true => OperationOutcome::QueueFull,
                false => OperationOutcome::Full,
            };
        }
        let client_id = ClientId::new(client_id);
        let held = Arc::new(DelayedEntry {
            message,
            client_id,
            username: username.map(Arc::from),
            delayed_as: None,
        });
        let (at, number) = (self.now.plus_seconds(seconds), self.bookkeeping.delayed.last + 1);
        self.bookkeeping.delayed.insert(at, number, held);
        self.record_inbound_qos2(publisher);
        OperationOutcome::Done
    }

    /// When to retry a due message that a queue refuses, or that would overtake such a message.
    /// Retries are at whole seconds, so that the waiting messages sort by their numbers.
    fn retry_time(&mut self, (due_at, number): DelayedKey, message: &Message) -> Option<Millis> {
        let topic = message.topic();
        (message.expires_at() > self.now && self.can_refuse(topic)).then_some(())?;
        let second = Millis(due_at.0.next_multiple_of(1_000));
        let first = self.bookkeeping.delayed.starting_at((second, 0), 1).pop();
        if first.is_some_and(|(key, _)| key < (second, number)) {
            return Some(second);
        }
        self.is_refused_by_any_queue(
            topic,
            MessageForm::of(message),
            &Stamp::of(self.now, "", None),
        )
        .then(|| Millis((self.now.0 + 1).next_multiple_of(1_000)))
    }

    /// Publishes up to `count_max` due messages, until the work reaches `end`. Returns the count.
    pub(super) fn publish_delayed(&mut self, count_max: u32, end: u64) -> u32 {
        let mut count = 0;
        while count < count_max && self.bookkeeping.work.total < end {
            let Some((key, held)) = self.bookkeeping.delayed.take_due(self.now) else { break };
            count += 1;
            if let Some(at) = self.retry_time(key, &held.message) {
                self.bookkeeping.delayed.insert(at, key.1, held);
                continue;
            }
            let DelayedEntry { message, client_id, username, .. } = Arc::unwrap_or_clone(held);
            if message.expires_at() <= self.now {
                self.applied.drops.expired += 1;
                continue;
            }
            let is_admitted = self.context.policy.admits(username.as_deref(), client_id.as_str());
            if is_admitted.is_err() {
                self.applied.drops.add_deferred(
                    client_id,
                    username,
                    LossReason::WillDenied,
                    &message,
                );
                continue;
            }
            let expires_at = message.expires_at();
            let delayed_as = self.store.has_feature(Feature::RefusingQueues).then_some(key.1);
            self.publish_due(Due { client_id, username, message, expires_at, delayed_as });
        }
        count
    }
}
