//! A state machine for tests, with one node, one worker and no ACL restrictions.

use std::sync::Arc;

use broker_policy::Policy;

use super::*;
use crate::cluster_state::FEATURE_LEVEL_MAX;
use crate::codec::packet::{Publish, PublishProperties, SubscriptionOptions};
use crate::message_store::{FileRange, Sink, Source};
use crate::retained::RetainedChange;
use crate::router::Message;
use crate::session::SubscriptionState;
use crate::types::{Millis, NodeId, PacketId, QoS};

pub(crate) struct Machine {
    pub(super) store: ReplicatedState,
    pub(super) policy: Policy,
    pub(super) limits: SessionLimits,
    pub(super) now: Millis,
    pub(super) start: u64,
    seq: u64,
    log_index: u64,
    pub(super) retained: Vec<RetainedChange>,
}

impl Machine {
    pub(crate) fn new() -> Self {
        Self {
            store: ReplicatedState::default(),
            policy: open_policy(),
            limits: SessionLimits::default(),
            now: Millis(1_000_000),
            start: 1,
            seq: 0,
            log_index: 0,
            retained: Vec::new(),
        }
    }

    /// Connected devices `d0000`… of the user `fleet`, each with the filter `all/#`, one of its own,
    /// and a will. A step may serve 100.
    pub(super) fn with_fleet(devices: usize) -> Self {
        let mut machine = Self::new();
        machine.store.batch_size = 100;
        machine.store.set_feature_level(FEATURE_LEVEL_MAX);
        // Slots then have another order than identifiers, until a snapshot is read.
        for number in (0..devices).rev() {
            machine.connect_device(&format!("d{number:04}"), false);
        }
        machine
    }

    pub(super) fn connect_device(&mut self, id: &str, clean_start: bool) -> SessionBatchResult {
        let will = message(&format!("gone/{id}"), id, QoS::AtLeastOnce);
        let will = WillForm {
            message: MessageForm::of(&will),
            message_expiry_seconds: None,
            delay_seconds: 0,
        };
        let filters = [&format!("own/{id}/+"), "all/#"];
        self.run(&[Operation::Attach(AttachForm {
            username: Some("fleet"),
            clean_start,
            will: Some(will),
            subscriptions: filters.map(|filter| subscription(filter, QoS::AtLeastOnce)).into(),
            ..attach_form(id)
        })])
    }

    /// Runs one batch, if work is due.
    pub(super) fn step(&mut self) -> Option<SessionBatchResult> {
        self.store.next_due().filter(|at| *at <= self.now)?;
        Some(self.run(&[Operation::Expire { sessions_max: 1_000 }]))
    }

    /// Runs all batches, and returns the largest change of a total in any one.
    pub(super) fn run_until_idle(&mut self, total: fn(SessionTotals) -> u64) -> u64 {
        let (mut before, mut most) = (total(self.store.totals()), 0);
        while self.step().is_some() {
            let after = total(self.store.totals());
            (before, most) = (after, most.max(after.abs_diff(before)));
        }
        most
    }

    pub(crate) fn batch(&mut self, operations: &[Operation<'_>]) -> SessionBatch {
        self.seq += 1;
        let mut encoded = Vec::new();
        for operation in operations {
            assert!(operation.encode(&mut encoded));
        }
        let (seq, start) = (self.seq, self.start);
        let origin = BatchOrigin { node: NodeId(7), start, seq, settled: seq };
        let payload_bytes = self.store.has_reached_floor().then(|| self.store.queued_bytes());
        let limits = SessionLimits { payload_bytes, ..self.limits };
        let teams = self.store.team_uses();
        SessionBatch { origin, now: self.now, limits, teams, operations: encoded.into() }
    }

    pub(super) fn apply(&mut self, batch: &SessionBatch) -> SessionBatchResult {
        self.log_index += 1;
        let retained = &mut self.retained;
        let mut retain = |change| {
            retained.push(change);
            true
        };
        let (log_index, policy) = (self.log_index, &self.policy);
        self.store.apply(
            batch,
            ApplyContext { log_index, policy, retain: &mut retain, is_retained: None },
        )
    }

    pub(super) fn run(&mut self, operations: &[Operation<'_>]) -> SessionBatchResult {
        let batch = self.batch(operations);
        self.apply(&batch)
    }

    pub(super) fn run_one(&mut self, operation: Operation<'_>) -> OperationOutcome {
        self.run(&[operation]).outcomes[0]
    }

    /// Connects a client with a one-hour session, and returns the attachment.
    pub(super) fn attach(&mut self, client_id: &str) -> u64 {
        self.attach_with(client_id, false, None).0
    }

    pub(super) fn attach_with(
        &mut self,
        client_id: &str,
        clean_start: bool,
        will: Option<WillForm<'_>>,
    ) -> (u64, bool) {
        let outcome = self.run_one(Operation::Attach(AttachForm {
            clean_start,
            will,
            ..attach_form(client_id)
        }));
        match outcome {
            OperationOutcome::Attached { attachment, session_present } => {
                (attachment, session_present)
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn subscribe(&mut self, session: SessionRef<'_>, filter: &str, qos: QoS) {
        let subscriptions = vec![subscription(filter, qos)];
        let outcome = self.run_one(Operation::Subscribe { session, subscriptions });
        assert_eq!(outcome, OperationOutcome::Done);
    }

    /// Publishes to all subscribers.
    pub(super) fn publish(&mut self, topic: &str, payload: &str, qos: QoS) -> OperationOutcome {
        let message = message(topic, payload, qos);
        self.publish_from(None, &message)
    }

    pub(super) fn publish_from(
        &mut self,
        publisher: Option<PublisherForm<'_>>,
        message: &Message,
    ) -> OperationOutcome {
        let mut route = DurableRoute::default();
        self.store.sessions().fill_route(message.topic(), &mut route);
        let groups = route.groups.iter().map(|group| &*group.key).collect();
        self.run_one(Operation::Publish {
            publisher,
            shards: route.shards,
            groups,
            is_retained: false,
            message: MessageForm::of(message),
        })
    }

    /// A client's queue as numbers and payloads; `-` marks a pending PUBREL.
    pub(super) fn queued(&self, client_id: &str) -> Vec<(u64, String)> {
        let shard = self.store.sessions.shard(client_id);
        let Some(record) = shard.get(client_id) else { return Vec::new() };
        let mut found = Vec::new();
        let _ = record.read(0..u64::MAX, usize::MAX, &mut found);
        let payload = |outbound: &Outbound| match &outbound.message {
            Some(message) => {
                let message = message.load().unwrap();
                String::from_utf8(message.as_publish().unwrap().payload.to_vec()).unwrap()
            }
            None => "-".to_owned(),
        };
        found.iter().map(|outbound| (outbound.seq, payload(outbound))).collect()
    }

    pub(super) fn payloads(&self, client_id: &str) -> Vec<String> {
        self.queued(client_id).into_iter().map(|(_, payload)| payload).collect()
    }

    pub(super) fn encoded(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.store.snapshot().write(&mut Sink::new(&mut out)).unwrap();
        out
    }

    /// Round-trips the state through a snapshot with inline messages, and one with links.
    pub(super) fn restore(&mut self) {
        self.restore_from(self.encoded(), Source::default());
        let mut linked = Vec::new();
        let mut sink = Sink::linking(&mut linked);
        self.store.snapshot().write(&mut sink).unwrap();
        let blocks = sink.finish();
        self.restore_from(linked, Source::linked(&blocks));
    }

    fn restore_from(&mut self, bytes: Vec<u8>, mut source: Source<'_>) {
        let bytes = bytes::Bytes::from(bytes);
        let count = bytes.len() as u64;
        let content = FileRange::new(Arc::new(bytes), 0, count);
        let mut reader = content.reader();
        let snapshot =
            ReplicatedSnapshot::read(&mut reader, &mut source, FEATURE_LEVEL_MAX).unwrap();
        assert_eq!(reader.remaining(), 0);
        let before = std::mem::take(&mut self.store);
        self.store.batch_size = before.batch_size;
        self.store.update_quotas(before.bookkeeping().queues.teams.quotas());
        if before.has_feature(crate::cluster_state::Feature::Broadcasts) {
            self.store.set_feature_level(FEATURE_LEVEL_MAX);
        }
        self.store.install(snapshot);
    }
}

/// Counts the record accesses of an action.
pub(super) fn count_accesses<T>(action: impl FnOnce() -> T) -> usize {
    sessions::table::LOOKS.set(0);
    action();
    sessions::table::LOOKS.get()
}

fn open_policy() -> Policy {
    use broker_policy::{Client, DefaultAccess, Group, Record, Settings};
    let default_access = DefaultAccess {
        publish_client_send: true,
        publish_client_receive: true,
        subscribe: true,
        unsubscribe: true,
    };
    let anonymous_group = Some("anyone".to_owned());
    Policy::from_records([
        Record::Settings(Settings { default_access, anonymous_group, ..Settings::default() }),
        Record::Client(Client { username: "fleet".into(), ..Client::default() }),
        Record::Group(Group { name: "anyone".into(), ..Group::default() }),
    ])
    .unwrap()
}

pub(super) fn message(topic: &str, payload: &str, qos: QoS) -> Message {
    let publish = Publish {
        dup: false,
        qos,
        retain: false,
        topic,
        packet_id: PacketId::new(1),
        properties: PublishProperties::default(),
        payload: payload.as_bytes(),
    };
    Message::new(&publish, Millis::NEVER).unwrap()
}

pub(super) fn subscription(filter: &str, qos: QoS) -> SubscriptionState {
    let options = SubscriptionOptions { qos, ..SubscriptionOptions::default() };
    SubscriptionState { filter: filter.into(), options, id: None }
}

/// An attach request with a one-hour session.
pub(crate) const fn attach_form(client_id: &str) -> AttachForm<'_> {
    AttachForm {
        client_id,
        username: None,
        worker: 3,
        clean_start: false,
        expiry_seconds: 3600,
        will: None,
        subscriptions: Vec::new(),
    }
}

pub(super) const fn session(client_id: &str, attachment: u64) -> SessionRef<'_> {
    SessionRef { client_id, attachment }
}

pub(super) const fn detach(session: SessionRef<'_>, sent_to: u64) -> Operation<'_> {
    Operation::Detach { session, sent_to, is_will_dropped: false, expiry_seconds: None }
}
