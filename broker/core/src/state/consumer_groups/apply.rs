//! Applies operations to stream readers and consumer groups. Deterministic.

use std::sync::Arc;

use serde_json::json;

use super::{ConsumerOperation, Job, Position, ReaderState, Report, Scan, Selection};
use crate::budget::NameHash;
use crate::cluster_state::Feature;
use crate::codec::packet::{Publish, PublishProperties};
use crate::feed::Stamp;
use crate::message_store::StoredMessage;
use crate::router::Message;
use crate::session::Since;
use crate::state::OperationOutcome::{self, Done, Full, NoFeed, Stale};
use crate::state::apply_cost::MESSAGE;
use crate::state::sessions::queue_entry::Entry;
use crate::state::streams::StreamReference;
use crate::state::{Applier, MessageForm, SessionRef};
use crate::types::{Millis, NodeId, QoS};

/// The event topic for a message that has exhausted its delivery attempts.
const GIVEN_UP_TOPIC: &str = "$events/stream_given_up";

impl Applier<'_> {
    pub(in crate::state) fn change_consumers(
        &mut self,
        operation: ConsumerOperation<'_>,
    ) -> OperationOutcome {
        use ConsumerOperation as Op;
        let (store, now) = (self.store, self.backoff_time());
        let outcome = match operation {
            Op::Look => return Done,
            Op::Open { session, .. }
            | Op::Close { session, .. }
            | Op::Fill { session, .. }
            | Op::FillByReference { session, .. }
                if !self.is_attached(session) =>
            {
                return Stale;
            }
            Op::Open { session, reader, goes_on } => {
                return self.open_reader(session.client_id, reader.into_owned(), goes_on);
            }
            Op::Close { session, text } => {
                return store
                    .consumers
                    .lock()
                    .close_reader(session.client_id, text)
                    .map_or(NoFeed, |_| Done);
            }
            Op::Fill { session, text, messages, to } => {
                let keep = |(_, form): &(u64, MessageForm<'_>)| {
                    store.messages().keep(Arc::new(form.to_message()))
                };
                let keep_all = |_: &_, all: &[_]| Some(all.iter().map(keep).collect());
                return self.fill_session(session, text, messages, to, keep_all).unwrap_or(NoFeed);
            }
            Op::FillByReference { session, text, messages, to } => {
                let messages = StreamReference::with_offsets(&messages);
                let resolve = |of: &_, all: &[_]| {
                    store.streams().resolve_references(of, all, store.messages())
                };
                return self.fill_session(session, text, messages, to, resolve).unwrap_or(NoFeed);
            }
            Op::Create { selection, start } => return self.create_group(&selection, start, None),
            Op::CreateFor { selection, start, user } => {
                return self.create_group(&selection, start, Some(user));
            }
            Op::Join { selection, member, window } => {
                let (groups, start) = (&mut store.consumers.lock().groups, self.origin.start);
                let created = groups.create(&selection, None, None, now.is_some());
                let joined =
                    groups.change(&selection, now, |it, _, _| it.join(member, start, window));
                Some(if joined == Some(true) { Done } else { created })
            }
            Op::Supply(selection, scan) => self.apply_scan(&selection, &scan, &[]),
            Op::SupplyOrdered(selection, scan, topics) => {
                self.apply_scan(&selection, &scan, &topics)
            }
            Op::AcknowledgeLate(selection, offsets) => {
                store.consumers.lock().groups.change(&selection, now, |queue, _, _| {
                    offsets.into_iter().for_each(|offset| queue.acknowledge_late(offset));
                    Done
                })
            }
            Op::Report(report) => self.apply_lease_report(&report),
            Op::Rewind { stream, group, offset } => store.streams().bounds(stream).and_then(|it| {
                let offset = offset.clamp(it.first, it.end);
                store.consumers.lock().groups.rewind(stream, group, offset).map(|()| Done)
            }),
            Op::DeleteGroup { stream, group } => {
                store.consumers.lock().groups.delete(stream, group)
            }
        };
        store.streams().mark_changed();
        outcome.unwrap_or(NoFeed)
    }

    fn create_group(
        &self,
        of: &Selection,
        start: Position,
        user: Option<NameHash>,
    ) -> OperationOutcome {
        let (creator, keeps_position) =
            (user.map(|it| (it, self.now)), self.backoff_time().is_some());
        self.store.consumers.lock().groups.create(of, Some(start), creator, keeps_position)
    }

    /// Removes the group members of this process and of the node's earlier processes.
    pub(in crate::state) fn remove_group_members(&mut self, node: NodeId, start: u64) {
        self.store.consumers.lock().groups.remove_members(node, start);
        self.store.streams().mark_changed();
    }

    /// The current time, if all brokers let retries back off.
    fn backoff_time(&self) -> Option<Millis> {
        self.store.has_feature(Feature::GroupBackoff).then_some(self.now)
    }

    fn apply_scan(
        &mut self,
        of: &Selection,
        scan: &Scan,
        topics: &[u64],
    ) -> Option<OperationOutcome> {
        self.bookkeeping.work.total += scan.found.len() as u64;
        let groups = &mut self.store.consumers.lock().groups;
        groups.change(of, self.backoff_time(), |queue, _, tally| {
            queue.apply_scan(scan, topics, tally)
        })?;
        Some(Done)
    }

    fn open_reader(
        &self,
        client_id: &str,
        mut new: ReaderState,
        goes_on: bool,
    ) -> OperationOutcome {
        let mut reading = self.store.consumers.lock();
        if let Some(earlier) = reading.close_reader(client_id, new.tag.text()).filter(|_| goes_on) {
            new.position = earlier.position;
        }
        reading.reader_bytes += new.bytes();
        match reading.readers.get_mut(client_id) {
            Some(readers) => readers.push(new),
            None => reading.readers.insert_mut(client_id.into(), vec![new]),
        }
        Done
    }

    fn fill_session<T>(
        &mut self,
        session: SessionRef<'_>,
        text: &str,
        mut messages: Vec<(u64, T)>,
        to: Option<Position>,
        keep: impl FnOnce(&Selection, &[(u64, T)]) -> Option<Vec<StoredMessage>>,
    ) -> Option<OperationOutcome> {
        if !messages.is_empty() && !self.has_space_for_reader(session.client_id) {
            return Some(Full);
        }
        let (store, since) = (self.store, Since::at(self.now));
        let mut reading = store.consumers.lock();
        let readers = reading.readers.get_mut(session.client_id)?;
        let reader = readers.iter_mut().find(|reader| reader.tag.text() == text)?;
        // A worker that received no outcome proposes the same messages again.
        messages.retain(|(offset, _)| to.is_none() || *offset >= reader.position.offset);
        let Some(messages) = keep(&reader.selection, &messages) else { return Some(Stale) };
        if let Some(to) = to.filter(|to| to.offset > reader.position.offset) {
            reader.position = to;
        }
        let (id, share) = (reader.id, reader.tag.to_share());
        drop(reading);
        self.bookkeeping.work.total += messages.len() as u64 * MESSAGE;
        let entries = messages.iter().map(|message| {
            let mut entry = Entry::new(message, message.qos(), message.retain());
            entry.set_since(since);
            entry.with_subscriptions(id.map(|id| [id].into()), Some(Arc::clone(&share)))
        });
        let entries: Vec<Entry> = entries.collect();
        Some(self.with_attached(session, |record, ledger| {
            for entry in entries {
                ledger.teams.add_entry(record.team, &entry);
                record.push(entry);
            }
        }))
    }

    /// Streams can wait, so readers leave half of the queue free for live messages.
    fn has_space_for_reader(&mut self, client_id: &str) -> bool {
        self.flush_broadcasts_to(client_id);
        let limits = &self.with_budget(self.limits, 0);
        (self.payload_bytes.is_some()
            || self.bookkeeping.queues.queued.bytes < limits.bytes_total_max)
            && self.store.sessions.shard(client_id).get(client_id).is_some_and(|record| {
                record.has_capacity(0, limits, &self.bookkeeping.queues)
                    && record.messages <= limits.in_flight_max + limits.messages_max / 2
                    && record.bytes <= limits.bytes_max / 2
            })
    }

    fn apply_lease_report(&mut self, report: &Report) -> Option<OperationOutcome> {
        let Report { selection, member, ends, is_last } = report;
        self.bookkeeping.work.total += ends.len() as u64 * MESSAGE;
        let given_up = self.store.consumers.lock().groups.change(
            selection,
            self.backoff_time(),
            |queue, rules, tally| {
                let given_up =
                    ends.iter().filter_map(|end| queue.end_lease(*member, *end, rules, tally));
                let given_up: Vec<Job> = given_up.collect();
                if *is_last {
                    queue.leave(*member);
                }
                given_up
            },
        )?;
        given_up.into_iter().for_each(|job| self.emit_retries_exhausted(selection, job));
        Some(Done)
    }

    /// The state machine emits this event, so that it occurs exactly once.
    fn emit_retries_exhausted(&mut self, selection: &Selection, job: Job) {
        let fields = json!({
            "event": "stream.given_up",
            "timestamp": self.store.time().date(self.now).0,
            "stream_name": selection.stream,
            "stream_group": selection.group,
            "stream_id": job.id,
            "topic": selection.filter,
            "stream_tries": job.failures,
        });
        let payload = fields.to_string();
        let publish = Publish {
            dup: false,
            qos: QoS::AtMostOnce,
            retain: false,
            topic: GIVEN_UP_TOPIC,
            packet_id: None,
            properties: PublishProperties::default(),
            payload: payload.as_bytes(),
        };
        if let Ok(message) = Message::new(&publish, Millis::NEVER) {
            self.offer_to_feeds(
                GIVEN_UP_TOPIC,
                MessageForm::of(&message),
                Stamp::of(self.now, "", None),
            );
        }
    }
}
