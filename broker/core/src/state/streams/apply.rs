//! Applies operations to streams. Deterministic: it never reads a stored message.

use std::collections::BTreeMap;

use super::{StreamOperation, StreamSpec};
use crate::feed::{EVENTS_PREFIX, Stamp};
use crate::router::Message;
use crate::state::{Applier, MessageForm, OperationOutcome, ReplicatedState};

impl ReplicatedState {
    /// Dry run: the streams that match a client's message, and whether each has capacity.
    #[must_use]
    pub fn dry_run_streams(&self, stamp: &Stamp, message: &Message) -> BTreeMap<String, bool> {
        match message.topic() {
            topic if topic.starts_with(EVENTS_PREFIX) => BTreeMap::new(),
            topic => self.streams().dry_run_offer(topic, stamp, MessageForm::of(message)),
        }
    }
}

impl Applier<'_> {
    pub(in crate::state) fn change_streams(
        &mut self,
        operation: StreamOperation<'_>,
    ) -> OperationOutcome {
        match operation {
            StreamOperation::Declare { serial, streams } => self.declare_streams(serial, streams),
            StreamOperation::Rewrite { stream, first, checksum, body } => {
                let messages = &**self.store.messages();
                match self.store.streams().rewrite(stream, first, checksum, body.frame, messages) {
                    true => OperationOutcome::Done,
                    false => OperationOutcome::Stale,
                }
            }
        }
    }

    pub(in crate::state) fn replace_streams(
        &mut self,
        serial: u64,
        specs: Vec<StreamSpec>,
    ) -> OperationOutcome {
        let earlier = self.store.streams().declare(serial, specs, self.store.feeds());
        self.bookkeeping.garbage.push(earlier);
        self.store.consumers.lock().groups.declare(self.store.streams(), self.now);
        OperationOutcome::Done
    }

    /// Whether a matching stream is full. That stream counts the rejection.
    pub(in crate::state) fn is_refused_by_stream(
        &self,
        topic: &str,
        message: MessageForm<'_>,
        stamp: &Stamp,
    ) -> bool {
        !self.store.streams().admit(topic, stamp, message)
    }

    /// Appends a message to its streams and assigns its ID. Returns false if none stores it.
    pub(in crate::state) fn append_to_streams(
        &self,
        topic: &str,
        message: MessageForm<'_>,
        stamp: &mut Stamp,
    ) -> bool {
        let (store, node) = (self.store, self.origin.node);
        let next_id = || store.feeds().state().next_number(self.first_id);
        let id =
            store.streams().append(topic, (node, &*stamp), message, next_id, &**store.messages());
        if let Some(id) = id.filter(|_| stamp.id == 0) {
            (stamp.id, stamp.node) = (id, node);
        }
        id.is_some()
    }
}
