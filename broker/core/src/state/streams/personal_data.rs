//! Finds a user's messages in streams, and erases them by rewriting chunks. Pure.

use std::sync::Arc;

use broker_admin_api::{MessagePlace, PersonRequest, PersonStep};
use broker_config::stream_address::StreamAddress;

use super::chunk_format::{OpenRecords, Records};
use super::{Health, ID_PROPERTY, Item, StreamOperation, StreamStore};
use crate::message_store::MessageLost;
use crate::personal_data::has_topic;
use crate::router::Message;
use crate::session::ReaderTag;
use crate::state::{MessageForm, Operation, QueueSearch, SHARDS};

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
                _ => search_body(person, name, chunk.head.first, &chunk.load()?.0),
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

    /// Whether a reader's queued message is the copy of an erased one. Blocks. A chunk that it loads
    /// counts in `bytes`, and stays in `held` for the next call.
    pub(crate) fn is_copy_of_erased(
        &self,
        tag: Option<&str>,
        copy: &Message,
        held: &mut Option<Arc<Message>>,
        bytes: &mut usize,
    ) -> Result<bool, MessageLost> {
        let Some((name, id)) = tag.and_then(|tag| origin(tag, copy)) else { return Ok(false) };
        let inner = self.inner();
        let Some(stream) = inner.state.get(name) else { return Ok(false) };
        let chunk = stream.chunks_from(stream.seek(id)).next().cloned();
        let Some(chunk) = chunk else { return Ok(stream.tail.as_records().is_erased(id)) };
        drop(inner);
        if chunk.head.erased == 0 || chunk.health() == Health::Lost {
            return Ok(false);
        }
        let body = match chunk.in_memory() {
            Some(body) => body,
            None => {
                *bytes += chunk.head.bytes as usize;
                chunk.load()?.0
            }
        };
        Ok(Records::of(held.insert(body).frame()).is_erased(id))
    }
}

/// The stream and the identifier of a message that the reader with this tag has queued.
fn origin<'a>(tag: &'a str, copy: &Message) -> Option<(&'a str, u64)> {
    let address = StreamAddress::parse(ReaderTag::split(tag)?.1)?.ok()?;
    let properties = copy.as_publish()?.properties.user_properties;
    let (_, id) = properties.iter().find(|(name, _)| *name == ID_PROPERTY)?;
    Some((address.stream, id.parse().ok()?))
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
                search.found.push((MessagePlace::Stream, Arc::new(item.to_message())));
                copy.push_erased(item.id);
            }
            None => copy.copy(records, at..at + 1),
        }
    }
    if !search.found.is_empty() {
        let (checksum, copy) = (crc32fast::hash(body.frame()), copy.body());
        let rewrite =
            StreamOperation::Rewrite { stream, first, checksum, body: MessageForm::of(&copy) };
        let _ = Operation::Stream(rewrite).encode(&mut search.removals);
    }
    search
}
