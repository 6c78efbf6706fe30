//! The stream positions of consumer groups and durable sessions. Pure.
//!
//! The state machine never reads stream messages. Workers read them and propose the results.

mod apply;
mod groups;
mod operation;
mod work_queue;

use std::io;
use std::sync::{Mutex, MutexGuard};

use rpds::RedBlackTreeMapSync;

pub use groups::GroupStatus;
pub(crate) use groups::{GROUP_LIMITS, ScanRequest};
pub use operation::{
    ConsumerOperation, LeaseEnd, MemberId, Position, ReaderState, Report, Scan, Selection,
};
pub(crate) use work_queue::{Finished, Job, SUPPLY};

use super::store::lock;
use crate::budget::{Budget, Holding, Load, NameHash, Owner};
use crate::message_store::{RangeReader, Sink};
use crate::types::ClientId;

/// The replicated state of all stream consumers. Clones share the large parts.
#[derive(Debug, Clone, Default)]
pub(super) struct ConsumerState {
    /// Stored separately, so that sessions without a reader use no extra memory.
    readers: RedBlackTreeMapSync<ClientId, Vec<ReaderState>>,
    reader_bytes: u64,
    pub(super) groups: groups::Groups,
}

impl ConsumerState {
    /// Its approximate snapshot size.
    pub(super) fn bytes(&self) -> u64 {
        self.reader_bytes + self.groups.bytes()
    }

    /// `[u32 length][groups]`, and a list of sessions with their readers.
    pub(super) fn write(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.put_part(&self.groups)?;
        sink.put_list(self.readers.iter(), |_, session| session)
    }

    pub(super) fn read(from: &mut RangeReader<'_>) -> Option<Self> {
        let mut reading = Self { groups: from.take_part()?, ..Self::default() };
        from.take_list(|(client_id, readers): (ClientId, Vec<ReaderState>)| {
            reading.reader_bytes += readers.iter().map(ReaderState::bytes).sum::<u64>();
            reading.readers.insert_mut(client_id, readers);
            Some(())
        })?;
        Some(reading)
    }

    pub(super) fn on_session_ended(&mut self, client_id: &str) {
        if let Some(readers) = self.readers.get(client_id) {
            self.reader_bytes -= readers.iter().map(ReaderState::bytes).sum::<u64>();
            self.readers.remove_mut(client_id);
        }
    }

    /// Removes a reader from its session.
    pub(super) fn close_reader(&mut self, client_id: &str, text: &str) -> Option<ReaderState> {
        let readers = self.readers.get_mut(client_id)?;
        let closed = readers.remove(readers.iter().position(|it| it.tag.text() == text)?);
        if readers.is_empty() {
            self.readers.remove_mut(client_id);
        }
        self.reader_bytes -= closed.bytes();
        Some(closed)
    }
}

/// The consumer groups of all streams, and the stream readers of durable sessions.
#[derive(Debug, Default)]
pub(crate) struct ConsumerStore(Mutex<ConsumerState>);

impl ConsumerStore {
    pub(super) fn lock(&self) -> MutexGuard<'_, ConsumerState> {
        lock(&self.0)
    }

    /// The readers of a durable session.
    pub(crate) fn readers_of(&self, client_id: &str) -> Vec<ReaderState> {
        self.lock().readers.get(client_id).cloned().unwrap_or_default()
    }

    /// Whether reading this selection creates a group, or adds a filter to one.
    pub(crate) fn is_new_group(&self, selection: &Selection) -> bool {
        self.lock().groups.is_new(selection)
    }

    /// The position of one reader.
    pub(crate) fn position_of(&self, client_id: &str, text: &str) -> Option<Position> {
        let reading = self.lock();
        let mut readers = reading.readers.get(client_id)?.iter();
        readers.find(|reader| reader.tag.text() == text).map(|reader| reader.position)
    }
}

impl super::ReplicatedState {
    /// The number of undeclared groups of the stream that has the most, and its limit.
    #[must_use]
    pub fn undeclared_groups(&self) -> Budget {
        let count = self.consumers.lock().groups.of_fullest_stream().count() as u64;
        Budget {
            used: Load { count, bytes: 0 },
            limit: Load { count: groups::GROUPS_MAX, bytes: 0 },
        }
    }

    /// Visits those groups.
    pub fn visit_group_usage(&self, mut visit: impl FnMut(Holding<'_>)) {
        for (stream, name, user) in self.consumers.lock().groups.of_fullest_stream() {
            let owner = Owner { client: NameHash::of(name), user, ..Owner::default() };
            visit(Holding::on_topic(
                owner,
                &format!("$share/{name}/$stream/{stream}"),
                Load::one(0),
            ));
        }
    }
}

impl ReaderState {
    /// Its approximate snapshot size.
    pub(crate) fn bytes(&self) -> u64 {
        super::ENTRY_BYTES + (self.tag.text().len() + self.selection.filter.len()) as u64
    }

    /// The filter and options shown in subscription lists.
    pub(crate) fn as_subscription(&self) -> (&str, crate::codec::packet::SubscriptionOptions) {
        (self.tag.text(), self.options)
    }
}
