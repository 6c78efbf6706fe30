//! Counts what the durable queues of each team with a quota hold, and admits their messages. Pure.
//!
//! As with the total, only the proposer's measurement decides how a log entry is applied.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use broker_policy::Policy;
use broker_policy::team::{Quotas, TeamId};
use serde::{Deserialize, Serialize};

use super::queue_entry::Entry;
use super::queue_ledger::cost;
use super::record::SessionRecord;
use crate::budget::{Budget, Load};
use crate::cluster_state::Feature;
use crate::message_store::{MessageKey, StoredMessage};
use crate::state::store::lock;
use crate::state::{ReplicatedState, SHARDS};

/// A team's quota, and what its durable queues count towards it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamUse {
    percent: u8,
    entries: u64,
    payload_bytes: u64,
}

/// The measurements of all teams with a quota.
pub type TeamUses = BTreeMap<TeamId, TeamUse>;

impl TeamUse {
    /// What the queues cost.
    #[must_use]
    pub const fn load(&self) -> Load {
        cost(self.entries, self.payload_bytes)
    }

    /// The team's part of the `total` limit, including a message of this size.
    pub(in crate::state) fn budget(&self, bytes: u64, total: Load) -> Budget {
        Budget::of_team(self.load() + cost(1, bytes), total, self.percent)
    }
}

#[derive(Debug, Default)]
struct Count {
    /// The number of entries of each message.
    ref_counts: BTreeMap<MessageKey, u32>,
    entries: u64,
    payload_bytes: u64,
}

/// The teams' part of the queue ledger.
#[derive(Debug, Default)]
pub(in crate::state) struct TeamQueues {
    quotas: Quotas,
    counts: BTreeMap<TeamId, Count>,
    /// The proposer's measurement, plus the messages that the current batch has queued.
    pub(in crate::state) of_batch: TeamUses,
    /// The entries of the current message. All its recipients see the use from before it.
    added: BTreeMap<TeamId, u64>,
}

impl TeamQueues {
    #[cfg(test)]
    pub(in crate::state) const fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Adopts these quotas, and returns the teams whose queues have yet to be counted.
    pub(in crate::state) fn update_quotas(&mut self, quotas: &Quotas) -> Vec<TeamId> {
        self.quotas = quotas.clone();
        self.counts.retain(|team, _| quotas.percent(*team).is_some());
        let teams = quotas.iter().map(|it| it.0);
        let new = Vec::from_iter(teams.filter(|team| !self.counts.contains_key(team)));
        self.counts.extend(new.iter().map(|team| (*team, Count::default())));
        new
    }

    /// Notes a new entry of a team's queue.
    pub(in crate::state) fn add_entry(&mut self, team: TeamId, entry: &Entry) {
        if let (Some(count), Some(message)) = (self.counts.get_mut(&team), entry.stored()) {
            let holders = count.ref_counts.entry(message.key()).or_default();
            count.payload_bytes += if *holders == 0 { entry.bytes() } else { 0 };
            (*holders, count.entries) = (*holders + 1, count.entries + 1);
        }
    }

    pub(in crate::state) fn add_session(&mut self, record: &SessionRecord) {
        if self.counts.contains_key(&record.team) {
            record.queue.iter().for_each(|entry| self.add_entry(record.team, entry));
        }
    }

    /// The opposite of [`Self::add_entry`].
    #[inline(never)]
    pub(super) fn remove_entry(&mut self, team: TeamId, entry: &Entry) {
        let Some(count) = self.counts.get_mut(&team) else { return };
        let Some(key) = entry.stored().map(StoredMessage::key) else { return };
        let Some(holders) = count.ref_counts.get_mut(&key) else { return };
        (*holders, count.entries) = (*holders - 1, count.entries - 1);
        if *holders == 0 {
            count.ref_counts.remove(&key);
            count.payload_bytes -= entry.bytes();
        }
    }

    pub(super) fn is_counted(&self, team: TeamId) -> bool {
        self.counts.contains_key(&team)
    }

    /// Starts a batch with its proposer's measurement.
    pub(in crate::state) fn begin_batch(&mut self, measured: &TeamUses) {
        if !measured.is_empty() || !self.of_batch.is_empty() {
            (self.of_batch, self.added) = (measured.clone(), BTreeMap::new());
        }
    }

    /// Notes that a team's queue has taken the current message.
    #[inline(always)]
    pub(super) fn record_enqueued(&mut self, team: TeamId, entry: &Entry) {
        if team == TeamId::default() {
            return;
        }
        self.add_entry(team, entry);
        if self.of_batch.contains_key(&team) {
            *self.added.entry(team).or_default() += 1;
        }
    }

    /// Ends the current message, which adds this much to each team that has taken it.
    #[inline(always)]
    pub(in crate::state) fn end_message(&mut self, bytes: u64) {
        while !self.added.is_empty()
            && let Some((team, entries)) = self.added.pop_first()
        {
            self.of_batch.entry(team).and_modify(|it| {
                it.entries += entries;
                it.payload_bytes += bytes;
            });
        }
    }

    /// This broker's measurement.
    pub(in crate::state) fn measure(&self) -> TeamUses {
        let all = self.counts.iter().zip(self.quotas.iter());
        all.map(|((team, &Count { entries, payload_bytes, .. }), (_, quota))| {
            (*team, TeamUse { percent: quota.percent, entries, payload_bytes })
        })
        .collect()
    }
}

impl ReplicatedState {
    /// The policy's quotas; `None` below feature level 10, which has no reserves either.
    pub(in crate::state) fn quotas<'a>(&self, policy: &'a Policy) -> Option<&'a Quotas> {
        self.has_feature(Feature::Reserves).then(|| policy.team_quotas())
    }

    /// Starts to count the queues of the teams that have gained a quota.
    pub(crate) fn update_quotas(&self, quotas: &Quotas) {
        let mut control = self.bookkeeping();
        let teams = &mut control.queues.teams;
        let new = teams.update_quotas(quotas);
        for shard in (0..SHARDS).filter(|_| !new.is_empty()).map(|it| self.sessions.shard_at(it)) {
            shard.iter().filter(|it| new.contains(&it.team)).for_each(|it| teams.add_session(it));
        }
        self.publish_totals(&control);
        // The next batch measures it.
        self.is_crowded.fetch_or(quotas.iter().next().is_some(), Relaxed);
    }

    /// The use of the teams' durable queues, for a new batch. Empty below feature level 10.
    #[must_use]
    pub fn team_uses(&self) -> TeamUses {
        lock(&self.team_uses).clone()
    }

    /// A team's durable sessions, replicated wills and delayed messages.
    #[must_use]
    pub fn team_loads(&self, team: TeamId) -> [Load; 3] {
        let wills = self.wills.lock().team_load(team);
        let control = self.bookkeeping();
        [control.queues.users.team_load(team), wills, control.delayed.team_load(team)]
    }
}
