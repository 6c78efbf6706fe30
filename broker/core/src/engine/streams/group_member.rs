//! Runs a consumer group member. The replicated state assigns message leases; the engine sends the
//! messages, enforces the timeout and reports each lease's outcome.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use super::send::SendResult;
use super::{PASS_WORK, Reader, ReaderCompletion, Turn, WaitFor, item_cost, read_stream};
use crate::engine::durable::{CommitLevel, Completion};
use crate::engine::split_borrows::Streams;
use crate::router::hash_topic;
use crate::state::streams::{Page, Read};
use crate::state::{
    ConsumerOperation, Finished, Job, LeaseEnd, MemberId, Operation, ReaderState, Report, SUPPLY,
    Scan, ScanRequest,
};
use crate::topic::matches;
use crate::types::{Millis, PacketId};

/// Maximum leases of a member that sends a Receive Maximum.
const WINDOW_MAX: u16 = SUPPLY as u16;

/// Maximum leases of other members, which may be too slow for more.
const WINDOW_DEFAULT: u16 = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Unsent,
    /// The message is in the durable queue, and expires at this time.
    Queued(Millis),
    Sent(PacketId),
    Ended(LeaseEnd),
}

#[derive(Debug)]
struct Lease {
    number: u64,
    job: Job,
    step: Step,
    /// When the lease was received or, later, when its message was sent.
    since: Millis,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: MemberId,
    /// Whether this node has applied its first Join.
    pub(super) has_joined: bool,
    pub(super) wants_join: bool,
    /// Whether a Join or a Supply waits for its outcome.
    pub(super) is_proposing: bool,
    last_lease: u64,
    leases: VecDeque<Lease>,
    /// When the oldest lease last ended. Clients work in order, so the next timeout starts then.
    progress_at: Millis,
    /// Whether a message awaited a hook at the last turn. That time does not count.
    was_held: bool,
    /// The offsets of timed-out deliveries. They occupy in-flight slots, which bounds them.
    overdue: Vec<(PacketId, u64)>,
    /// Those that the client has answered since the last turn, and how.
    late_acks: Vec<(u64, LeaseEnd)>,
}

impl Member {
    const fn new(id: MemberId) -> Self {
        Self {
            id,
            has_joined: false,
            wants_join: true,
            is_proposing: false,
            last_lease: 0,
            leases: VecDeque::new(),
            progress_at: Millis(0),
            was_held: false,
            overdue: Vec::new(),
            late_acks: Vec::new(),
        }
    }

    /// False if the delivery was not this member's.
    pub(super) fn complete_delivery(&mut self, packet_id: PacketId, end: LeaseEnd) -> bool {
        if let Some(at) = self.overdue.iter().position(|(id, _)| *id == packet_id) {
            self.late_acks.push((self.overdue.swap_remove(at).1, end));
            return true;
        }
        let lease = self.leases.iter_mut().find(|lease| lease.step == Step::Sent(packet_id));
        lease.map(|lease| lease.step = Step::Ended(end)).is_some()
    }

    /// Records that the durable queue sends this message; `None` if it has no pending lease.
    pub(super) fn mark_lease_sent(
        &mut self,
        id: u64,
        failures: u32,
        packet_id: PacketId,
    ) -> Option<()> {
        let waits = |step| matches!(step, Step::Queued(_)) || step == Step::Sent(packet_id);
        let lease = self.leases.iter_mut().find(|lease| {
            (lease.job.id, lease.job.failures) == (id, failures) && waits(lease.step)
        })?;
        lease.step = Step::Sent(packet_id);
        Some(())
    }

    /// Requeues leased messages that may not have reached the durable queue.
    pub(super) fn requeue_leases(&mut self) {
        let queued = self.leases.iter_mut().filter(|lease| matches!(lease.step, Step::Queued(_)));
        queued.for_each(|lease| lease.step = Step::Unsent);
    }

    /// Expires overdue leases. Returns false if the oldest timed out before it was sent.
    fn expire_leases(&mut self, now: Millis, timeout: u64) -> bool {
        for lease in &mut self.leases {
            if matches!(lease.step, Step::Queued(expires_at) if expires_at <= now) {
                lease.step = Step::Ended(LeaseEnd::Done);
            }
        }
        match self.leases.front().filter(|_| self.deadline(timeout) <= now).map(|it| it.step) {
            Some(Step::Unsent | Step::Queued(_)) => return false,
            Some(Step::Sent(_)) => self.fail_leases(|lease| lease.since.plus(timeout) <= now),
            Some(Step::Ended(_)) | None => {}
        }
        true
    }

    fn deadline(&self, timeout: u64) -> Millis {
        self.leases.front().map_or(Millis::NEVER, |it| it.since.max(self.progress_at).plus(timeout))
    }

    fn fail_leases(&mut self, is_match: impl Fn(&Lease) -> bool) {
        for lease in self.leases.iter_mut().filter(|it| is_match(it)) {
            if let Step::Sent(packet_id) = lease.step {
                self.overdue.push((packet_id, lease.job.offset));
                lease.step = Step::Ended(LeaseEnd::Failed);
            }
        }
    }

    /// Takes out the leases that have ended; `None` if there is nothing to report.
    pub(super) fn take_report(
        &mut self,
        now: Millis,
        of: &ReaderState,
        is_last: bool,
    ) -> Option<Report> {
        self.fail_leases(|_| is_last);
        if self.leases.front().is_some_and(|lease| matches!(lease.step, Step::Ended(_))) {
            self.progress_at = now;
        }
        let mut ends = Vec::new();
        self.leases.retain(|lease| {
            let Step::Ended(end) = lease.step else { return true };
            ends.push((lease.number, end));
            false
        });
        (is_last || !ends.is_empty()).then(|| Report {
            selection: of.selection.clone(),
            member: self.id,
            ends,
            is_last,
        })
    }
}

impl Streams<'_> {
    pub(super) fn serve_member(&mut self, turn: &mut Turn<'_>, reader: &mut Reader) -> WaitFor {
        let mut member = reader.member.take().unwrap_or_else(|| {
            let (node, worker) = (self.config.node, self.config.worker);
            Box::new(Member::new(MemberId { node, worker, number: self.readers.next_number() }))
        });
        let (now, may_propose) = (turn.now, reader.may_propose(turn.now));
        let work = turn.store.member_work(&reader.state.selection, member.id, member.last_lease);
        let Some(work) = work else { return WaitFor::Gone };
        let mut next = WaitFor::Change;
        if member.has_joined {
            // This broker was declared dead and its leases were reassigned, so rejoin.
            let Some(leases) = work.leases else { return WaitFor::Turn };
            for (number, job) in leases {
                member.leases.push_back(Lease { number, job, step: Step::Unsent, since: now });
                member.last_lease = number;
            }
            self.apply_late_acks(now, &reader.state, &mut member);
            if may_propose && !reader.is_filling {
                next = self.send_leased(turn, &mut reader.state, &mut member, &work.finished);
            }
            if !turn.batch.is_empty() {
                self.propose_batch(turn, reader, None);
            }
            let is_held = self.connections.holds_stream_message(turn.connection);
            if std::mem::replace(&mut member.was_held, is_held) || is_held {
                member.progress_at = now;
            }
            if !member.expire_leases(now, work.ack_timeout_millis) {
                next = WaitFor::Stuck;
            }
            if let Some(report) = member.take_report(now, &reader.state, false) {
                self.propose_lease_report(Box::new(report));
            }
            reader.due_at = reader.due_at.min(member.deadline(work.ack_timeout_millis));
        }
        if may_propose && !member.is_proposing {
            let is_retry_due = work.retry_at.is_some_and(|at| at <= now);
            self.join_or_supply(turn, &mut reader.state, &mut member, work.scan, is_retry_due);
        }
        reader.due_at =
            work.retry_at.filter(|at| *at > now).map_or(reader.due_at, |at| at.min(reader.due_at));
        reader.member = Some(member);
        next
    }

    /// A late answer shows progress, and a late acknowledgement finishes its message.
    pub(super) fn apply_late_acks(&mut self, now: Millis, of: &ReaderState, member: &mut Member) {
        if member.late_acks.is_empty() {
            return;
        }
        member.progress_at = now;
        let offsets = Vec::from_iter(
            member.late_acks.drain(..).filter(|it| it.1 == LeaseEnd::Done).map(|it| it.0),
        );
        for lease in member
            .leases
            .iter_mut()
            .filter(|it| it.job.failures > 0 && offsets.contains(&it.job.offset))
        {
            if matches!(lease.step, Step::Unsent | Step::Queued(_)) {
                lease.step = Step::Ended(LeaseEnd::Done);
            }
        }
        if !offsets.is_empty() {
            let operation = Operation::Reading(ConsumerOperation::AcknowledgeLate(
                of.selection.clone(),
                offsets,
            ));
            self.durable.push_operation(&operation, Completion::Nothing, CommitLevel::AppliedHere);
        }
    }

    fn send_leased(
        &mut self,
        turn: &mut Turn<'_>,
        of: &mut ReaderState,
        to: &mut Member,
        finished: &[Arc<Finished>],
    ) -> WaitFor {
        let mut last: Option<(u64, Page)> = None;
        for lease in to.leases.iter_mut().filter(|lease| lease.step == Step::Unsent) {
            let Job { offset, failures, .. } = lease.job;
            // Reuse the page: most leases are adjacent, and reading near the tail copies data.
            let near = last.take().filter(|(from, page)| {
                (*from..page.end().min(from + u64::from(WINDOW_DEFAULT))).contains(&offset)
            });
            let (from, found) = match near {
                Some((from, page)) => (from, Read::Page(page)),
                None => {
                    (offset, read_stream(turn.store.streams(), &of.selection, offset, turn.now))
                }
            };
            let page = match found {
                Read::Page(page) => &last.insert((from, page)).1,
                Read::Overtaken(_) => {
                    of.position.missed += 1;
                    lease.step = Step::Ended(LeaseEnd::Missed);
                    continue;
                }
                Read::Loading | Read::End | Read::Gone => break,
            };
            let item = page.iter().find(|item| item.offset >= offset);
            let item =
                item.filter(|item| !finished.iter().any(|it| it.contains(offset, item.topic())));
            let Some(item) = item.filter(|it| it.offset == offset && it.expires_at > turn.now)
            else {
                lease.step = Step::Ended(LeaseEnd::Done);
                continue;
            };
            turn.work += 1 + item_cost(&item);
            lease.step = match self.send_stream_item(turn, of, &item, failures) {
                SendResult::Sent(Some(packet_id)) => Step::Sent(packet_id),
                SendResult::Sent(None) => Step::Ended(LeaseEnd::Done),
                SendResult::Queued => Step::Queued(item.expires_at),
                SendResult::Refused => Step::Ended(LeaseEnd::Passed),
                SendResult::Waits(next) => return next,
            };
            lease.since = turn.now;
        }
        WaitFor::Change
    }

    fn join_or_supply(
        &mut self,
        turn: &mut Turn<'_>,
        reader: &mut ReaderState,
        member: &mut Member,
        scan: Option<ScanRequest>,
        is_retry_due: bool,
    ) {
        let is_join = std::mem::take(&mut member.wants_join);
        let operation = if is_join {
            let window = self.connections.at(turn.connection).map_or(1, |it| {
                it.send_window_max().min(if it.has_receive_maximum {
                    WINDOW_MAX
                } else {
                    WINDOW_DEFAULT
                })
            });
            ConsumerOperation::Join {
                selection: reader.selection.clone(),
                member: member.id,
                window,
            }
        } else if let Some(supply) =
            scan.and_then(|request| self.scan_stream(turn, reader, request))
        {
            supply
        } else if is_retry_due {
            // Any operation on the queue leases the messages that are due.
            let (selection, ends) = (reader.selection.clone(), Vec::new());
            ConsumerOperation::Report(Cow::Owned(Report {
                selection,
                member: member.id,
                ends,
                is_last: false,
            }))
        } else {
            return;
        };
        member.is_proposing = true;
        self.propose_consumer(
            operation,
            ReaderCompletion::Member { key: turn.key, id: member.id, is_join },
        );
    }

    /// Finds the next messages that match the member's filter, regardless of permissions.
    fn scan_stream(
        &mut self,
        turn: &mut Turn<'_>,
        reader: &mut ReaderState,
        ScanRequest { epoch, from, is_ordered, finished }: ScanRequest,
    ) -> Option<ConsumerOperation<'static>> {
        let mut topics = Vec::new();
        let streams = turn.store.streams();
        let first = streams.bounds(&reader.selection.stream)?.first;
        let work_max = turn.work + PASS_WORK;
        let mut scan = Scan { epoch, first, from: from.offset, found: Vec::new(), to: from.offset };
        'pages: while turn.work < work_max {
            turn.work += 1;
            let page = match read_stream(streams, &reader.selection, scan.to, turn.now) {
                Read::Page(page) => page,
                Read::Overtaken(first) if scan.to == from.offset => {
                    self.report_stream_gap(turn, reader, first.saturating_sub(scan.to));
                    (scan.from, scan.to) = (first, first);
                    continue;
                }
                _ => break,
            };
            for item in page.iter() {
                if scan.found.len() == SUPPLY {
                    scan.to = item.offset;
                    break 'pages;
                }
                turn.work += 1;
                if item.id >= from.least_id
                    && matches(&reader.selection.filter, item.topic())
                    && !finished.iter().any(|it| it.contains(item.offset, item.topic()))
                {
                    topics.extend(is_ordered.then(|| hash_topic(item.topic())));
                    scan.found.push((item.offset, item.id));
                }
            }
            scan.to = page.end();
        }
        (scan.to > from.offset).then(|| match is_ordered {
            true => ConsumerOperation::SupplyOrdered(reader.selection.clone(), scan, topics),
            false => ConsumerOperation::Supply(reader.selection.clone(), scan),
        })
    }
}
