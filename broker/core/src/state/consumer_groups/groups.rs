//! The consumer groups of all streams. Pure.
//!
//! As in MQTT, each filter under a share name has its own queue. A member with a narrow filter
//! therefore takes no messages from members with a wider one. A new filter skips the messages
//! that the group has finished under its other filters.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_config::StreamGroup;
use broker_config::stream_address::Start;
use serde::{Deserialize, Serialize};

use super::work_queue::{Finished, Job, MEMBERS_MAX, Rules, Schedule, Tally, WorkQueue};
use super::{MemberId, Position, Selection};
use crate::budget::{Budget, Load, NameHash, Reserve};
use crate::state::streams::{Bounds, GroupStart, StreamStore};
use crate::state::{OperationOutcome, ReplicatedState};
use crate::topic::{covers, overlaps};
use crate::types::{Millis, NodeId};

/// The limit of undeclared groups per stream, and the one below feature level 10.
pub(super) const GROUPS_MAX: u64 = 1_024;
const GROUPS_WITHOUT_RESERVE_MAX: usize = 64;
/// How long an undeclared group must have had no members before a new group may replace it.
const UNUSED_MILLIS: u64 = 7 * 24 * 3_600_000;

/// The delivery attempts of an undeclared group below feature level 9.
const TRIES_WITHOUT_BACKOFF: u32 = 5;
/// Maximum filters per group.
const QUEUES_MAX: usize = 16;

/// The error sent to a client that reaches one of these limits.
pub(crate) const GROUP_LIMITS: &str = "a stream has at most 1024 undeclared groups, a group 16 \
    filters, and a filter 1000 members: delete a group that is not needed";

/// A consumer group's status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// Its share name.
    pub name: String,
    /// Whether the stream declares it. Otherwise a member created it.
    pub is_declared: bool,
    /// Connected members.
    pub members: u64,
    /// Unfinished messages of its slowest filter, including those not yet scanned.
    pub lag: u64,
    /// Messages leased to members.
    pub in_flight: u64,
    /// Number of times a message was reclaimed from a member for redelivery.
    pub redelivered: u64,
    /// Messages that exhausted their delivery attempts.
    pub given_up: u64,
    /// Messages that retention has removed before they were finished.
    pub missed: u64,
    /// The oldest unfinished message.
    pub oldest_offset: Option<u64>,
}

/// The work assigned to a group member.
#[derive(Debug)]
pub(crate) struct MemberWork {
    /// New leases by number; `None` if it is not a member.
    pub(crate) leases: Option<Vec<(u64, Job)>>,
    pub(crate) ack_timeout_millis: u64,
    /// When the next message stops backing off.
    pub(crate) retry_at: Option<Millis>,
    pub(crate) scan: Option<ScanRequest>,
    /// Messages to skip, because they were finished under the group's other filters.
    pub(crate) finished: Vec<Arc<Finished>>,
}

/// A scan that a member should run.
#[derive(Debug)]
pub(crate) struct ScanRequest {
    pub(crate) epoch: u64,
    pub(crate) from: Position,
    pub(crate) is_ordered: bool,
    /// The messages to skip.
    pub(crate) finished: Vec<Arc<Finished>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Group {
    is_declared: bool,
    ack_timeout_millis: u64,
    tries: u32,
    /// Stored with the schedules.
    #[serde(skip)]
    is_ordered: bool,
    /// The start position for new filters, and its epoch.
    start: Position,
    epoch: u64,
    queues: BTreeMap<Arc<str>, Arc<WorkQueue>>,
    tally: Tally,
    /// Stored separately, since feature level 10.
    #[serde(skip)]
    origin: GroupOrigin,
}

/// Who created an undeclared group, and whether it is still in use.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(in crate::state) struct GroupOrigin {
    user: NameHash,
    /// When the creation of another group first found it without members.
    unused_since: Option<Millis>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct StreamGroups {
    incarnation: u64,
    groups: BTreeMap<Arc<str>, Group>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(in crate::state) struct Groups {
    /// An entry for each declared stream.
    streams: BTreeMap<String, StreamGroups>,
    last_epoch: u64,
}

impl Group {
    fn new(start: Position, last_epoch: &mut u64) -> Self {
        *last_epoch += 1;
        Self {
            is_declared: false,
            ack_timeout_millis: u64::from(StreamGroup::ACK_TIMEOUT_SECONDS) * 1_000,
            tries: TRIES_WITHOUT_BACKOFF,
            is_ordered: false,
            start,
            epoch: *last_epoch,
            queues: BTreeMap::new(),
            tally: Tally::default(),
            origin: GroupOrigin::default(),
        }
    }

    fn status(&self, name: &str, bounds: Bounds) -> GroupStatus {
        let Tally { redelivered, given_up, missed } = self.tally;
        let (name, is_declared) = (name.to_owned(), self.is_declared);
        let mut status =
            GroupStatus { name, is_declared, redelivered, given_up, missed, ..Default::default() };
        let unused = self.queues.is_empty().then(|| self.new_queue());
        for queue in self.queues.values().filter(|it| !it.is_abandoned()).chain(&unused) {
            let next = queue.next.offset.clamp(bounds.first, bounds.end);
            let (mut lag, mut oldest) = (bounds.end - next, next);
            status.missed += bounds.first.saturating_sub(queue.next.offset);
            for offset in queue.unfinished_offsets().filter(|offset| *offset >= bounds.first) {
                (lag, oldest) = (lag + 1, oldest.min(offset));
            }
            status.members += queue.members().len() as u64;
            status.in_flight += queue.leased_offsets().count() as u64;
            status.lag = status.lag.max(lag);
            if lag > 0 {
                status.oldest_offset = Some(status.oldest_offset.unwrap_or(oldest).min(oldest));
            }
        }
        status
    }

    const fn rules(&self, now: Option<Millis>) -> Rules {
        let tries =
            if self.is_declared || now.is_none() { self.tries } else { StreamGroup::TRIES_MAX };
        Rules { tries, is_ordered: self.is_ordered, now }
    }

    /// Lets a new or abandoned filter continue where the overlapping ones stand.
    fn change_filter(&mut self, filter: &Arc<str>) {
        let mut finished = Vec::new();
        for (other, queue) in
            self.queues.iter_mut().filter(|it| it.0 != filter && overlaps(it.0, filter))
        {
            finished.push(Arc::new(Finished {
                filter: Arc::clone(other),
                before: queue.next.offset,
                except: queue.unfinished_offsets().collect(),
            }));
            Arc::make_mut(queue).schedule.is_superseded = true;
        }
        if self.queues.len() > QUEUES_MAX {
            self.queues.extract_if(.., |_, queue| queue.is_abandoned()).next();
        }
        let Some(queue) = self.queues.get_mut(filter).map(Arc::make_mut) else { return };
        let covering = finished.iter().filter(|it| covers(&it.filter, filter));
        let oldest = covering.map(|it| it.except.first().copied().unwrap_or(it.before));
        queue.next.offset = oldest.fold(queue.next.offset, u64::max);
        (queue.schedule.finished, queue.schedule.is_superseded) = (finished, false);
    }

    /// Abandons the filters whose messages the only active one takes, such as a rolled-back canary's.
    fn supersede_narrower(&mut self, filter: &str) {
        for (other, queue) in &mut self.queues {
            if **other != *filter && !queue.schedule.is_superseded && covers(filter, other) {
                Arc::make_mut(queue).schedule.is_superseded = true;
            }
        }
    }

    fn new_queue(&self) -> Arc<WorkQueue> {
        let mut queue = WorkQueue::default();
        queue.restart(self.epoch, self.start);
        Arc::new(queue)
    }
}

impl StreamGroups {
    /// Whether a user may add an undeclared group. At the limit, one that is long unused makes room.
    fn make_space(&mut self, user: NameHash, now: Millis) -> bool {
        let (mut used, mut held) = (Load::one(0), Load::one(0));
        for group in self.groups.values_mut().filter(|it| !it.is_declared) {
            let is_unused = group.queues.values().all(|queue| queue.members().len() == 0);
            group.origin.unused_since = is_unused.then(|| group.origin.unused_since.unwrap_or(now));
            used.count += 1;
            held.count += u64::from(group.origin.user == user);
        }
        let budget = Budget { used, limit: Load { count: GROUPS_MAX, bytes: 0 } };
        let is_stale = |group: &Group| {
            !group.is_declared
                && group.origin.unused_since.is_some_and(|it| now.since(it) >= UNUSED_MILLIS)
        };
        budget.is_within_limit()
            || self.groups.extract_if(.., |_, group| is_stale(group)).next().is_some()
            || budget.admits(held, Reserve::Last)
    }
}

impl Groups {
    /// The approximate snapshot size, excluding leases.
    pub(super) fn bytes(&self) -> u64 {
        let groups = self.streams.values().flat_map(|stream| &stream.groups);
        let names = groups.flat_map(|(name, group)| group.queues.keys().chain([name]));
        names.map(|name| crate::state::ENTRY_BYTES + name.len() as u64).sum()
    }

    /// The undeclared groups of the stream that has the most: its name, theirs and their creator.
    pub(super) fn of_fullest_stream(&self) -> impl Iterator<Item = (&str, &str, NameHash)> {
        let count = |it: &StreamGroups| it.groups.values().filter(|it| !it.is_declared).count();
        let fullest = self.streams.iter().max_by_key(|(_, it)| count(it));
        fullest.into_iter().flat_map(|(stream, all)| {
            let undeclared = all.groups.iter().filter(|(_, it)| !it.is_declared);
            undeclared.map(move |(name, it)| (&**stream, &**name, it.origin.user))
        })
    }

    /// Whether each group is ordered, and the schedules of its queues.
    pub(in crate::state) fn schedules(&self) -> Vec<(bool, Vec<&Schedule>)> {
        let groups = self.streams.values().flat_map(|stream| stream.groups.values());
        groups
            .map(|it| (it.is_ordered, it.queues.values().map(|it| &it.schedule).collect()))
            .collect()
    }

    pub(in crate::state) fn set_schedules(&mut self, schedules: Vec<(bool, Vec<Schedule>)>) {
        let groups = self.streams.values_mut().flat_map(|stream| stream.groups.values_mut());
        for (group, (is_ordered, schedules)) in groups.zip(schedules) {
            group.is_ordered = is_ordered;
            for (queue, schedule) in group.queues.values_mut().zip(schedules) {
                Arc::make_mut(queue).schedule = schedule;
            }
        }
    }

    pub(in crate::state) fn origins(&self) -> Vec<GroupOrigin> {
        self.streams
            .values()
            .flat_map(|stream| stream.groups.values())
            .map(|it| it.origin)
            .collect()
    }

    pub(in crate::state) fn set_origins(&mut self, origins: Vec<GroupOrigin>) {
        let groups = self.streams.values_mut().flat_map(|stream| stream.groups.values_mut());
        groups.zip(origins).for_each(|(group, origin)| group.origin = origin);
    }

    pub(super) fn is_new(&self, selection: &Selection) -> bool {
        selection.group.as_ref().is_some_and(|name| {
            let group = self.streams.get(&*selection.stream).and_then(|it| it.groups.get(name));
            group.is_none_or(|group| !group.queues.contains_key(&selection.filter))
        })
    }

    /// Synchronises with the declared streams. Existing groups keep their positions.
    pub(in crate::state) fn declare(&mut self, streams: &StreamStore, now: Millis) {
        let mut earlier = std::mem::take(&mut self.streams);
        for spec in streams.specs() {
            let Some(Bounds { incarnation, end, .. }) = streams.bounds(&spec.name) else {
                continue;
            };
            let known = earlier.remove(&spec.name).filter(|it| it.incarnation == incarnation);
            let mut groups = known.unwrap_or_default().groups;
            groups.retain(|name, group| {
                !group.is_declared || spec.groups.iter().any(|it| it.name == **name)
            });
            for declared in &spec.groups {
                let least_id = match declared.start {
                    GroupStart::New => None,
                    GroupStart::First => Some(0),
                    GroupStart::Ago(millis) => streams.time.start_id(Start::Ago(millis), now),
                    GroupStart::At(micros) => streams.time.start_id(Start::At(micros), now),
                    GroupStart::From(id) => Some(id),
                };
                let offset = least_id.and_then(|id| streams.seek(&spec.name, id)).unwrap_or(end);
                let start = Position { offset, least_id: least_id.unwrap_or(0), missed: 0 };
                let group = groups.entry(declared.name.as_str().into());
                let group = group.or_insert_with(|| Group::new(start, &mut self.last_epoch));
                (group.is_declared, group.ack_timeout_millis, group.tries) =
                    (true, declared.ack_timeout_millis, declared.tries_max);
                group.is_ordered = declared.is_ordered;
            }
            self.streams.insert(spec.name, StreamGroups { incarnation, groups });
        }
    }

    /// Creates the queue and, given `start`, its group. Reports whether another member fits. Since
    /// feature level 10, `creator` has the user and the time.
    pub(super) fn create(
        &mut self,
        of: &Selection,
        start: Option<Position>,
        creator: Option<(NameHash, Millis)>,
        keeps_position: bool,
    ) -> OperationOutcome {
        let stream =
            self.streams.get_mut(&*of.stream).filter(|it| it.incarnation == of.incarnation);
        let (Some(stream), Some(name)) = (stream, &of.group) else {
            return OperationOutcome::NoFeed;
        };
        if let Some(start) = start.filter(|_| !stream.groups.contains_key(name)) {
            let has_space = match creator {
                Some((user, now)) => stream.make_space(user, now),
                None => {
                    stream.groups.values().filter(|it| !it.is_declared).count()
                        < GROUPS_WITHOUT_RESERVE_MAX
                }
            };
            if !has_space {
                return OperationOutcome::Full;
            }
            let mut group = Group::new(start, &mut self.last_epoch);
            group.origin.user = creator.map(|(user, _)| user).unwrap_or_default();
            stream.groups.insert(Arc::clone(name), group);
        }
        let Some(group) = stream.groups.get_mut(name) else { return OperationOutcome::NoFeed };
        group.origin.unused_since = None;
        let is_new = !group.queues.contains_key(&of.filter)
            && group.queues.values().filter(|it| !it.is_abandoned()).count() < QUEUES_MAX;
        if is_new {
            group.queues.insert(Arc::clone(&of.filter), group.new_queue());
        }
        if keeps_position
            && group.queues.get(&of.filter).is_some_and(|it| is_new || it.is_abandoned())
        {
            group.change_filter(&of.filter);
        }
        match group.queues.get(&of.filter) {
            Some(queue) if queue.members().len() < MEMBERS_MAX => OperationOutcome::Done,
            _ => OperationOutcome::Full,
        }
    }

    fn group(&mut self, of: &Selection) -> Option<&mut Group> {
        let stream =
            self.streams.get_mut(&*of.stream).filter(|it| it.incarnation == of.incarnation);
        stream?.groups.get_mut(of.group.as_ref()?)
    }

    /// Modifies a queue, then assigns waiting messages. `now` is as in [`Rules`].
    pub(super) fn change<T>(
        &mut self,
        of: &Selection,
        now: Option<Millis>,
        change: impl FnOnce(&mut WorkQueue, Rules, &mut Tally) -> T,
    ) -> Option<T> {
        let group = self.group(of)?;
        let rules = group.rules(now);
        let is_only_active = group
            .queues
            .iter()
            .all(|(it, queue)| (queue.members().len() > 0) == (*it == of.filter));
        if is_only_active && now.is_some() {
            group.supersede_narrower(&of.filter);
        }
        let queue = Arc::make_mut(group.queues.get_mut(&of.filter)?);
        queue.schedule.is_superseded &= !is_only_active;
        let result = change(queue, rules, &mut group.tally);
        queue.assign_leases(rules);
        Some(result)
    }

    /// Drops filters without members, which would restart at the same position anyway.
    pub(super) fn rewind(&mut self, stream: &str, name: &str, offset: u64) -> Option<()> {
        let group = self.streams.get_mut(stream)?.groups.get_mut(name)?;
        self.last_epoch += 1;
        (group.epoch, group.start) = (self.last_epoch, Position { offset, ..Position::default() });
        group.queues.retain(|_, queue| queue.members().len() > 0);
        for queue in group.queues.values_mut() {
            Arc::make_mut(queue).restart(group.epoch, group.start);
        }
        Some(())
    }

    pub(super) fn delete(&mut self, stream: &str, name: &str) -> Option<OperationOutcome> {
        let groups = &mut self.streams.get_mut(stream)?.groups;
        if groups.get(name)?.is_declared {
            return Some(OperationOutcome::Stale);
        }
        groups.remove(name).map(|_| OperationOutcome::Done)
    }

    /// Removes the members of this and the node's earlier processes, without counting attempts.
    pub(super) fn remove_members(&mut self, node: NodeId, start: u64) {
        for group in self.streams.values_mut().flat_map(|stream| stream.groups.values_mut()) {
            let rules = group.rules(None);
            for queue in group.queues.values_mut() {
                let gone = queue.members().filter(|(_, of)| of.0 == node && of.1 <= start);
                let gone: Vec<MemberId> = gone.map(|(id, _)| id).collect();
                if !gone.is_empty() {
                    let queue = Arc::make_mut(queue);
                    group.tally.redelivered += gone.iter().map(|id| queue.leave(*id)).sum::<u64>();
                    queue.assign_leases(rules);
                }
            }
        }
    }

    /// The process of each member.
    pub(in crate::state) fn processes(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let groups = self.streams.values().flat_map(|stream| stream.groups.values());
        let queues = groups.flat_map(|group| group.queues.values());
        queues.flat_map(|queue| queue.members().map(|(_, process)| process))
    }
}

impl ReplicatedState {
    /// The groups of a stream, by name.
    #[must_use]
    pub fn stream_groups(&self, stream: &str) -> Vec<GroupStatus> {
        let of_stream =
            self.consumers.lock().groups.streams.get(stream).cloned().unwrap_or_default();
        let Some(bounds) = self.streams().bounds(stream) else { return Vec::new() };
        of_stream.groups.iter().map(|(name, group)| group.status(name, bounds)).collect()
    }

    pub(in crate::state) fn group_lag(&self, stream: &str, name: &str) -> Option<u64> {
        let group = self.consumers.lock().groups.streams.get(stream)?.groups.get(name)?.clone();
        Some(group.status(name, self.streams().bounds(stream)?).lag)
    }

    /// A member's new work since lease `after`; `None` if its group no longer exists. An orphaned
    /// group fetches no more messages from its stream.
    pub(crate) fn member_work(
        &self,
        of: &Selection,
        id: MemberId,
        after: u64,
    ) -> Option<MemberWork> {
        let bounds = self.streams().bounds(&of.stream)?;
        let mut reading = self.consumers.lock();
        let group = reading.groups.group(of)?;
        let queue = group.queues.get(&of.filter);
        let short = queue.filter(|it| {
            it.next.offset < bounds.end && it.wants_scan(id, bounds.first, group.is_ordered)
        });
        let mut work = MemberWork {
            leases: queue.and_then(|queue| queue.leases(id, after)),
            ack_timeout_millis: group.ack_timeout_millis,
            retry_at: queue.and_then(|queue| queue.schedule.retries.first()).map(|(at, _)| *at),
            finished: queue.map(|queue| queue.schedule.finished.clone()).unwrap_or_default(),
            scan: short.map(|queue| ScanRequest {
                epoch: queue.epoch,
                from: queue.next,
                is_ordered: group.is_ordered,
                finished: queue.schedule.finished.clone(),
            }),
        };
        drop(reading);
        let name = of.group.as_deref()?;
        work.scan.take_if(|_| self.is_orphaned_group(&of.stream, name));
        Some(work)
    }
}
