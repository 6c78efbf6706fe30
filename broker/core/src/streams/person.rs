//! Finds a user's messages in streams, and writes their chunks anew without them. Pure.

use std::sync::Arc;

use broker_admin_api::{MessagePlace, PersonRequest, PersonStep};

use super::records::{OpenRecords, Records};
use super::{Health, Item, StreamOperation, StreamStore};
use crate::durable_sessions::{MessageForm, Operation, QueueSearch, SHARDS};
use crate::person::has_topic;
use crate::router::Message;
use crate::stored::MessageLost;

/// The streams' number in [`PersonStep::Queues`]. A search begins with them, because readers and rules
/// copy their messages into the queues.
pub const STREAMS_SHARD: usize = SHARDS + 1;

impl StreamStore {
    /// Searches the chunk or the tail at an offset, for messages from a user or to its topics. Blocks.
    pub(crate) fn search(
        &self,
        person: &PersonRequest,
        name: &str,
        offset: u64,
    ) -> Result<QueueSearch, MessageLost> {
        let step = |name: &str, offset| PersonStep::Queues(STREAMS_SHARD, name.to_owned(), offset);
        let inner = self.inner();
        let stream = inner.state.get(name);
        if let Some(chunk) = stream.and_then(|stream| stream.chunks_from(offset).next().cloned()) {
            drop(inner);
            let search = match chunk.health() {
                Health::Lost => QueueSearch::default(),
                _ => search_body(person, name, chunk.head.first, &self.load(&chunk)?.0),
            };
            return Ok(QueueSearch { next: Some(step(name, chunk.head.end())), ..search });
        }
        let first_shard = PersonStep::Queues(0, String::new(), 0);
        let following = inner.state.streams.iter().find(|stream| *stream.name > *name);
        let next = Some(following.map_or(first_shard, |stream| step(&stream.name, 0)));
        let tail = stream.map(|stream| (stream.head.sealed, stream.tail.body()));
        drop(inner);
        let search = tail.map(|(first, body)| search_body(person, name, first, &body));
        Ok(QueueSearch { next, ..search.unwrap_or_default() })
    }
}

fn search_body(person: &PersonRequest, stream: &str, first: u64, body: &Message) -> QueueSearch {
    let is_own = |item: &Item<'_>| {
        item.publisher().1 == Some(person.username.as_str()) || has_topic(person, item.topic())
    };
    let (mut search, mut copy) = (QueueSearch::default(), OpenRecords::default());
    let records = Records::of(body.frame());
    for at in 0..records.count() {
        match records.item(first, at).filter(is_own) {
            Some(item) => {
                search.found.push((MessagePlace::Stream, Arc::new(item.message())));
                copy.push_erased(item.id);
            }
            None => copy.copy(records, at..at + 1),
        }
    }
    if !search.found.is_empty() {
        let (checksum, copy) = (crc32fast::hash(body.frame()), copy.body());
        let rewrite =
            StreamOperation::Rewrite { stream, first, checksum, body: MessageForm::of(&copy) };
        let _ = Operation::Stream(rewrite).encode(&mut search.withdrawals);
    }
    search
}
