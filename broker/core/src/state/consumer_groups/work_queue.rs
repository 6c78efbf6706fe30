//! Distributes one filter's messages among a consumer group's members. Pure.
//!
//! The queue stores offsets, not topics: workers scan the stream and report the matches. A failed
//! message is retried on its own, so further failures are attributable to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{LeaseEnd, MemberId, Position, Scan};
use crate::topic::matches;
use crate::types::{Millis, NodeId};

/// Maximum members per queue. Further members are rejected.
pub(super) const MEMBERS_MAX: usize = 1_000;

/// The refill threshold of a queue, and the maximum messages per refill.
pub(crate) const SUPPLY: usize = 512;

/// A queue stops refilling once it has this many messages that back off, or that no member may receive.
const PARKED_MAX: usize = 10_000;

/// An ordered queue looks this far ahead for a topic that is not in progress.
const ORDERED_MAX: usize = 8 * SUPPLY;

/// Later messages pass at most this many that wait for a particular member.
const BLOCKED_MAX: usize = 64;

/// The delay after a failed attempt: none after the first, then from one second up to 30.
fn backoff_millis(failures: u32) -> u64 {
    failures.checked_sub(2).map_or(0, |doublings| (1_000 << doublings.min(5)).min(30_000))
}

/// The settings that a queue is changed under.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    pub(super) tries: u32,
    pub(super) is_ordered: bool,
    /// `None` below feature level 9, where retries do not back off.
    pub(super) now: Option<Millis>,
}

/// The part of a queue that feature level 9 added. Snapshots store it separately.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::state) struct Schedule {
    /// The retry time and the offset of each message that backs off.
    pub(super) retries: BTreeSet<(Millis, u64)>,
    /// In an ordered queue: the topic hashes of unfinished messages, by offset.
    topics: BTreeMap<u64, u64>,
    /// In an ordered queue: leased retries whose first delivery was acknowledged late.
    acknowledged: BTreeSet<u64>,
    /// The progress of the group's overlapping filters when this one was first used.
    pub(super) finished: Vec<Arc<Finished>>,
    /// Whether a member with an overlapping filter has joined after this queue's last one.
    pub(super) is_superseded: bool,
}

/// The messages that a group has finished under one filter.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Finished {
    pub(super) filter: Arc<str>,
    pub(super) before: u64,
    pub(super) except: BTreeSet<u64>,
}

impl Finished {
    pub(crate) fn contains(&self, offset: u64, topic: &str) -> bool {
        offset < self.before && !self.except.contains(&offset) && matches(&self.filter, topic)
    }
}

/// A message that is not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) offset: u64,
    pub(crate) id: u64,
    /// Deliveries that have failed.
    pub(crate) failures: u32,
    /// Set once a member skips it: all members up to this rank have skipped it.
    passed: Option<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Member {
    /// The start of its broker's process.
    start: u64,
    /// Higher for those that have joined later.
    rank: u64,
    window: u16,
    leases: BTreeMap<u64, Job>,
    /// Whether its last delivery has failed. It then gets one message at a time.
    is_failing: bool,
}

/// A group's delivery counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) redelivered: u64,
    pub(super) given_up: u64,
    pub(super) missed: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WorkQueue {
    pub(super) epoch: u64,
    /// Where the next scan begins.
    pub(super) next: Position,
    /// By offset.
    waiting: BTreeMap<u64, Job>,
    /// Messages that back off, and those that all members have skipped, which wait for a new member.
    parked: BTreeMap<u64, Job>,
    members: BTreeMap<MemberId, Member>,
    /// The member that was last assigned a message.
    turn: Option<MemberId>,
    /// The last number of a lease or a rank.
    number: u64,
    #[serde(skip)]
    pub(super) schedule: Schedule,
}

impl WorkQueue {
    pub(super) fn restart(&mut self, epoch: u64, next: Position) {
        (self.epoch, self.next) = (epoch, next);
        (self.waiting, self.parked, self.schedule) = Default::default();
        self.members.values_mut().for_each(|member| member.leases.clear());
    }

    /// False if there are too many members.
    pub(super) fn join(&mut self, id: MemberId, start: u64, window: u16) -> bool {
        if self.members.len() >= MEMBERS_MAX && !self.members.contains_key(&id) {
            return false;
        }
        self.number += 1;
        let member = self.members.entry(id).or_default();
        (member.start, member.rank, member.window) = (start, self.number, window);
        self.waiting.extend(self.parked.extract_if(.., |_, job| job.passed.is_some()));
        true
    }

    /// Reclaims a member's leases without counting an attempt, and returns how many.
    pub(super) fn leave(&mut self, id: MemberId) -> u64 {
        let leases = self.members.remove(&id).unwrap_or_default().leases;
        self.waiting.extend(leases.values().map(|job| (job.offset, *job)));
        leases.len() as u64
    }

    pub(super) fn apply_scan(&mut self, scan: &Scan, topics: &[u64], tally: &mut Tally) {
        if scan.epoch != self.epoch {
            return;
        }
        for jobs in [&mut self.waiting, &mut self.parked] {
            let kept = jobs.split_off(&scan.first);
            tally.missed += std::mem::replace(jobs, kept).len() as u64;
        }
        tally.missed += scan.from.saturating_sub(self.next.offset);
        // Several brokers scan the same range.
        for &(offset, id) in scan.found.iter().filter(|(offset, _)| *offset >= self.next.offset) {
            self.waiting.insert(offset, Job { offset, id, failures: 0, passed: None });
        }
        self.schedule.topics.extend(scan.found.iter().map(|it| it.0).zip(topics.iter().copied()));
        self.next.offset = self.next.offset.max(scan.to);
        if !self.schedule.finished.is_empty() {
            let oldest = self.unfinished_offsets().fold(self.next.offset, u64::min);
            self.schedule.finished.retain(|it| it.before > oldest);
        }
    }

    /// Ends a lease. Returns the message if it has exhausted its attempts.
    pub(super) fn end_lease(
        &mut self,
        id: MemberId,
        (lease, end): (u64, LeaseEnd),
        rules: Rules,
        tally: &mut Tally,
    ) -> Option<Job> {
        let member = self.members.get_mut(&id)?;
        let mut job = member.leases.remove(&lease)?;
        match if self.schedule.acknowledged.remove(&job.offset) { LeaseEnd::Done } else { end } {
            LeaseEnd::Done => member.is_failing = false,
            LeaseEnd::Missed => tally.missed += 1,
            LeaseEnd::Passed => {
                // The first member to skip it was chosen round-robin, so lower ranks were not
                // tried. A rank above the lease number is newer than this report.
                let rank = Some(member.rank).filter(|rank| *rank < lease);
                job.passed = Some(job.passed.map_or(0, |before| rank.unwrap_or(before)));
                self.waiting.insert(job.offset, job);
            }
            LeaseEnd::Failed => {
                (member.is_failing, job.failures, job.passed) = (true, job.failures + 1, None);
                if job.failures >= rules.tries {
                    tally.given_up += 1;
                    return Some(job);
                }
                tally.redelivered += 1;
                let retry_at = rules.now.map(|now| now.plus(backoff_millis(job.failures)));
                self.schedule.retries.extend(retry_at.map(|at| (at, job.offset)));
                let jobs = if retry_at.is_some() { &mut self.parked } else { &mut self.waiting };
                jobs.insert(job.offset, job);
            }
        }
        None
    }

    /// Finishes a message that was acknowledged after its timeout, unless a rewind has renewed it.
    pub(super) fn acknowledge_late(&mut self, offset: u64) {
        let is_meant = |job: &Job| job.offset == offset && job.failures > 0;
        for jobs in [&mut self.waiting, &mut self.parked] {
            if jobs.get(&offset).is_some_and(is_meant) {
                jobs.remove(&offset);
            }
        }
        // A retry is leased on its own. In an ordered queue, it keeps its topic's turn until it ends.
        let mut leases = self.members.values_mut().filter_map(|it| it.leases.first_entry());
        match leases.find(|it| is_meant(it.get())) {
            Some(_) if self.schedule.topics.contains_key(&offset) => {
                _ = self.schedule.acknowledged.insert(offset)
            }
            lease => _ = lease.map(|it| it.remove()),
        }
    }

    /// The offset of each topic's oldest unfinished message. An unknown topic may be any topic.
    fn oldest_per_topic(&mut self) -> BTreeSet<u64> {
        let (mut unfinished, mut seen) =
            (BTreeSet::from_iter(self.unfinished_offsets()), BTreeSet::new());
        self.schedule.topics.retain(|offset, _| unfinished.contains(offset));
        self.schedule.acknowledged.retain(|offset| unfinished.contains(offset));
        // A message that no member can receive would stop its topic, and then the whole queue.
        unfinished.retain(|offset| self.parked.get(offset).is_none_or(|it| it.passed.is_none()));
        let known =
            unfinished.iter().map_while(|offset| self.schedule.topics.get_key_value(offset));
        let firsts = known.filter(|(_, topic)| seen.insert(**topic)).map(|(offset, _)| offset);
        firsts.chain(unfinished.first()).copied().collect()
    }

    /// Leases waiting messages, oldest first. The members that a message waits for get no later one.
    pub(super) fn assign_leases(&mut self, Rules { tries, is_ordered, now }: Rules) {
        while let Some(&(_, offset)) = self.schedule.retries.first().filter(|it| Some(it.0) <= now)
        {
            self.schedule.retries.pop_first();
            self.waiting.extend(self.parked.remove_entry(&offset));
        }
        if !is_ordered {
            self.schedule.topics.clear();
        }
        let mut firsts = is_ordered.then(|| self.oldest_per_topic().into_iter());
        let goes_alone = |job: &Job| job.failures > 0 || tries == 1;
        let (mut from, mut blocked, mut reserved) = (0, 0, BTreeSet::new());
        while let Some(&job) = match &mut firsts {
            Some(firsts) => firsts.find_map(|offset| self.waiting.get(&offset)),
            None => self.waiting.range(from..).next().map(|(_, job)| job),
        } {
            from = job.offset + 1;
            let has_space = |(id, member): &(&MemberId, &Member)| {
                !reserved.contains(*id)
                    && member.leases.values().next().is_none_or(|held| {
                        member.leases.len() < member.window.into()
                            && !member.is_failing
                            && !goes_alone(held)
                            && !goes_alone(&job)
                    })
            };
            if job.passed.is_some() && self.eligible_members(&job).next().is_none() {
                self.parked.extend(self.waiting.remove_entry(&job.offset));
                continue;
            }
            let Some(id) = self.eligible_members(&job).find(has_space).map(|(id, _)| *id) else {
                let is_for_all = job.passed.is_none() && job.failures == 0;
                if is_for_all || now.is_none() || blocked == BLOCKED_MAX {
                    return;
                }
                reserved.extend(self.eligible_members(&job).map(|(id, _)| *id));
                blocked += 1;
                continue;
            };
            (self.turn, self.number) = (Some(id), self.number + 1);
            self.waiting.remove_entry(&job.offset);
            self.members.entry(id).or_default().leases.insert(self.number, job);
        }
    }

    /// The members that may get a message, in turn.
    fn eligible_members(&self, job: &Job) -> impl Iterator<Item = (&MemberId, &Member)> + use<'_> {
        let next_unasked = job.passed.map(|passed| {
            let unasked = self.members.iter().filter(|(_, member)| member.rank > passed);
            unasked.min_by_key(|(_, member)| member.rank).map(|(id, _)| id)
        });
        // Stalled members must not exhaust a message's attempts.
        let is_choosy = job.failures > 0 && self.members.values().any(|it| !it.is_failing);
        let later = self.members.range((self.turn.map_or(Unbounded, Excluded), Unbounded));
        later.chain(&self.members).take(self.members.len()).filter(move |(id, member)| {
            next_unasked.map_or(!(is_choosy && member.is_failing), |next| next == Some(id))
        })
    }

    /// Whether this member should scan for more. One member per broker scans, so that a failed
    /// broker stalls no other. `first` is the stream's oldest offset.
    pub(super) fn wants_scan(&self, id: MemberId, first: u64, is_ordered: bool) -> bool {
        let looks_ahead = is_ordered && self.members.values().any(|it| it.leases.is_empty());
        let before = self.members.range(..id).next_back();
        before.is_none_or(|(other, _)| other.node != id.node)
            && self.waiting.len() < if looks_ahead { ORDERED_MAX } else { SUPPLY }
            && (self.parked.len() < PARKED_MAX || self.parked.range(..first).next().is_some())
    }

    /// A member's leases numbered above `after`; `None` if it is not a member.
    pub(super) fn leases(&self, id: MemberId, after: u64) -> Option<Vec<(u64, Job)>> {
        let leases = self.members.get(&id)?.leases.range(after + 1..);
        Some(leases.map(|(number, job)| (*number, *job)).collect())
    }

    /// Each member with its process.
    pub(super) fn members(&self) -> impl ExactSizeIterator<Item = (MemberId, (NodeId, u64))> {
        self.members.iter().map(|(id, member)| (*id, (id.node, member.start)))
    }

    /// Whether the group's members have moved on to another filter.
    pub(super) fn is_abandoned(&self) -> bool {
        self.schedule.is_superseded && self.members.is_empty()
    }

    pub(super) fn leased_offsets(&self) -> impl Iterator<Item = u64> {
        self.members.values().flat_map(|member| member.leases.values().map(|job| job.offset))
    }

    /// The offsets of all unfinished messages before [`Self::next`].
    pub(super) fn unfinished_offsets(&self) -> impl Iterator<Item = u64> {
        self.waiting.keys().chain(self.parked.keys()).copied().chain(self.leased_offsets())
    }
}
