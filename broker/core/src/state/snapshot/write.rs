//! Encodes the replicated state into a snapshot. Pure.

use std::collections::HashMap;
use std::io;

use super::ReplicatedSnapshot;
use super::session_format::{ClaimedForm, form_of};
use crate::message_store::{MessageKey, Sink, StoredMessage};

/// The indexes of messages that may be in several queues.
#[derive(Default)]
pub(super) struct Places {
    shared: HashMap<MessageKey, u32>,
    next: u32,
}

impl Places {
    /// The message's index, and whether it was newly assigned.
    pub(super) fn assign_index<Tag>(&mut self, message: &StoredMessage<Tag>) -> (u32, bool) {
        let next = self.next;
        // Most messages are in only one queue, and need no lookup.
        let place = match message.is_shared() {
            true => *self.shared.entry(message.key()).or_insert(next),
            false => next,
        };
        self.next += u32::from(place == next);
        (place, place == next)
    }
}

impl ReplicatedSnapshot {
    /// Writes the sessions in the current layout.
    pub(crate) fn write(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.put_part(&self.bookkeeping)?;
        sink.put(&(self.records.len() as u64).to_le_bytes())?;
        let mut all = Places::default();
        let (mut places, mut new) = (Vec::new(), Vec::new());
        for record in &self.records {
            places.clear();
            for entry in record.queue.iter().take_while(|_| !sink.has_links()) {
                let message = entry.stored();
                places.push(message.map(|message| {
                    let (place, is_new) = all.assign_index(message);
                    new.extend(is_new.then_some(message));
                    place
                }));
            }
            sink.put(&(new.len() as u32).to_le_bytes())?;
            for message in new.drain(..) {
                sink.put_message(message)?;
            }
            let (session, claim) = (form_of(record, &places), record.claim);
            sink.put_part(&ClaimedForm { session, claim })?;
            if sink.has_links() {
                super::segment_links::write(record, sink)?;
            }
        }
        self.write_delayed(sink)?;
        super::feeds::write(&self.feeds, sink)?;
        sink.put_part(&self.broadcasts)?;
        sink.put_part(&self.cleanups)?;
        sink.put_part(&self.keys)?;
        self.wills.write(sink)?;
        self.streams.write(sink)?;
        super::feeds::write_positions(&self.feeds, sink)?;
        self.consumers.write(sink)?;
        sink.put_part(&self.orphans)?;
        sink.put_part(&self.windows)?;
        sink.put_part(&self.consumers.groups.schedules())?;
        self.devices.write(sink)?;
        sink.put_part(&self.consumers.groups.origins())?;
        sink.put_part(&(&self.orphans.users, &self.downtime))?;
        Ok(())
    }

    fn write_delayed(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.put(&self.delayed.last_number().to_le_bytes())?;
        sink.put(&(self.delayed.iter().count() as u64).to_le_bytes())?;
        for one in self.delayed.iter() {
            sink.put_part(&one)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::state::testing::{Machine, session};
    use crate::types::QoS;

    /// Two sessions with messages stored in a file, one of them shared.
    fn machine() -> Machine {
        let mut machine = Machine::new();
        for client in ["a", "b"] {
            let attachment = machine.attach(client);
            machine.subscribe(session(client, attachment), "both", QoS::AtLeastOnce);
            machine.subscribe(session(client, attachment), client, QoS::AtLeastOnce);
        }
        for topic in ["a", "both", "b", "a"] {
            machine.publish(topic, topic, QoS::AtLeastOnce);
        }
        machine.restore();
        machine
    }

    #[test]
    fn a_message_shared_by_several_sessions_is_written_to_a_snapshot_once() {
        let machine = machine();
        let written = machine.encoded();
        let count = written.windows(4).filter(|bytes| bytes == b"both").count();
        // The topic, the payload, and both sessions' filters.
        assert_eq!(count, 2 + 2);
    }
}
