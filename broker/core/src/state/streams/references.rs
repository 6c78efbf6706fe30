//! References to stream messages, which let a reader fill its queue without writing the bodies to
//! the Raft log again. Deterministic: resolving one reads no file. See ADR 23.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use super::chunk_format::Records;
use super::stream::Stream;
use super::{Chunk, StreamStore};
use crate::message_store::{
    DERIVED_MAX, MessageHead, MessageSource, MessageStore, StoredMessage, lazy_handles,
};
use crate::router::Message;
use crate::state::Selection;
use crate::state::store::lock;
use crate::types::{Millis, QoS};

/// Reading a reference may load a whole chunk. In chunks other than the newest, references therefore
/// need at least one in this many messages, and one of the following amounts.
const SPARSE: u64 = 8;
const COUNT_MIN: u64 = 16;
const BYTES_MIN: usize = 32 << 10;

/// Chunks that stay in memory after a reference has loaded them.
const LOADED_MAX: usize = 16;

/// A message of a stream, with the metadata that its queue entry needs. Persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReference {
    /// The difference from the previous reference's offset, or from 0. It wraps.
    step: u64,
    /// The size with the reader's properties.
    bytes: u32,
    qos: QoS,
    retain: bool,
    expires_at: Option<Millis>,
}

impl StreamReference {
    /// Pairs each reference with its offset.
    pub(in crate::state) fn with_offsets(all: &[Self]) -> Vec<(u64, Self)> {
        let mut offset = 0u64;
        Vec::from_iter(all.iter().map(|reference| {
            offset = offset.wrapping_add(reference.step);
            (offset, *reference)
        }))
    }

    fn head(self) -> MessageHead {
        let Self { bytes, qos, retain, .. } = self;
        MessageHead { expires_at: self.expires_at.unwrap_or(Millis::NEVER), bytes, qos, retain }
    }
}

/// The state that all of a broker's references into chunks share.
#[derive(Debug, Default)]
pub(super) struct Referenced {
    bytes: AtomicU64,
    /// The latest chunks that were read from disk. The next read usually needs one of them.
    loaded: Mutex<VecDeque<Arc<Message>>>,
}

/// Queued messages in one chunk, which they keep even after retention has removed it.
#[derive(Debug)]
struct Excerpt {
    chunk: Arc<Chunk>,
    references: Vec<(u64, StreamReference)>,
    shared: Arc<Referenced>,
    messages: Arc<dyn MessageStore>,
}

impl Excerpt {
    fn load(&self) -> io::Result<Arc<Message>> {
        let body = self.chunk.reload().map_err(|lost| lost.source)?.0;
        if self.chunk.head.count > 1 {
            let mut loaded = lock(&self.shared.loaded);
            loaded.push_front(Arc::clone(&body));
            loaded.truncate(LOADED_MAX);
        }
        Ok(body)
    }

    fn bytes(&self) -> u64 {
        self.references.iter().map(|(_, it)| it.head().record_bytes() as u64).sum()
    }
}

impl MessageSource for Excerpt {
    fn build(&self, index: usize) -> io::Result<Message> {
        let body = self.chunk.in_memory().map_or_else(|| self.load(), Ok)?;
        let message =
            build_message(Records::of(body.frame()), self.chunk.head.first, self.references[index]);
        message.ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    fn report_damage(&self) {
        self.messages.request_repair();
    }
}

impl Drop for Excerpt {
    fn drop(&mut self) {
        self.shared.bytes.fetch_sub(self.bytes(), Relaxed);
        let body = self.chunk.in_memory();
        lock(&self.shared.loaded)
            .retain(|it| body.as_ref().is_none_or(|own| !Arc::ptr_eq(own, it)));
    }
}

fn build_message(
    records: Records<'_>,
    first: u64,
    (offset, it): (u64, StreamReference),
) -> Option<Message> {
    records.item(first, offset.checked_sub(first)? as usize)?.for_reader(it.qos, it.retain)
}

impl Stream {
    /// The chunk with this offset, unless it has erased messages, which only its body identifies.
    fn referable_chunk(&self, offset: u64) -> Option<&Arc<Chunk>> {
        self.chunks_from(offset).next().filter(|it| it.head.first <= offset && it.head.erased == 0)
    }
}

impl StreamStore {
    /// References to messages that have only the ID property; `None` if their bodies are needed.
    pub(crate) fn to_references(
        &self,
        of: &Selection,
        batch: &[(u64, Message)],
    ) -> Option<Vec<StreamReference>> {
        let inner = self.inner();
        let stream = inner.state.get(&of.stream)?;
        let sealed = || batch.iter().filter(|it| it.0 < stream.head.sealed);
        let (first, last) = (sealed().map(|it| it.0).min(), sealed().map(|it| it.0).max());
        let (count, bytes) =
            (sealed().count() as u64, sealed().map(|it| it.1.bytes()).sum::<usize>());
        let is_worthwhile = first.zip(last).is_none_or(|(first, last)| {
            stream.chunks_from(first).nth(1).is_none()
                || last - first <= SPARSE * count && (count >= COUNT_MIN || bytes >= BYTES_MIN)
        });
        if !is_worthwhile || sealed().any(|it| stream.referable_chunk(it.0).is_none()) {
            return None;
        }
        let mut previous = 0;
        Some(Vec::from_iter(batch.iter().map(|(offset, message)| StreamReference {
            step: offset.wrapping_sub(std::mem::replace(&mut previous, *offset)),
            bytes: message.bytes() as u32,
            qos: message.qos(),
            retain: message.retain(),
            expires_at: Some(message.expires_at()).filter(|at| *at != Millis::NEVER),
        })))
    }

    /// Copies the messages that are in the tail, and refers to the others. `None` if one may have
    /// been removed or erased since the reader saw it.
    pub(in crate::state) fn resolve_references(
        &self,
        of: &Selection,
        mut rest: &[(u64, StreamReference)],
        messages: &Arc<dyn MessageStore>,
    ) -> Option<Vec<StoredMessage>> {
        let inner = self.inner();
        let stream = inner.state.get(&of.stream).filter(|it| it.head.incarnation == of.incarnation);
        let mut stored = Vec::with_capacity(rest.len());
        while let Some(&next) = rest.first() {
            let stream = stream?;
            if next.0 >= stream.head.sealed {
                let message = build_message(stream.tail.as_records(), stream.head.sealed, next)?;
                stored.push(messages.keep(Arc::new(message)));
                rest = &rest[1..];
                continue;
            }
            let chunk = Arc::clone(stream.referable_chunk(next.0)?);
            let is_within = |it: &&(u64, _)| (chunk.head.first..chunk.head.end()).contains(&it.0);
            let references =
                Vec::from_iter(rest.iter().take(DERIVED_MAX).take_while(is_within).copied());
            rest = &rest[references.len()..];
            let heads = Vec::from_iter(references.iter().map(|(_, it)| it.head()));
            let (shared, messages) = (Arc::clone(&self.referenced), Arc::clone(messages));
            let excerpt = Excerpt { chunk, references, shared, messages };
            self.referenced.bytes.fetch_add(excerpt.bytes(), Relaxed);
            stored.extend(lazy_handles(excerpt, &heads));
        }
        Some(stored)
    }

    /// The disk space that the next snapshot needs for queued references.
    #[must_use]
    pub fn referenced_bytes(&self) -> u64 {
        self.referenced.bytes.load(Relaxed)
    }
}
