//! The snapshot encoding of streams. Pure.
//!
//! Each part is `[u32 length][postcard]`: serial, incarnations and stream count; per stream its
//! head, tail and chunk count; per chunk its head and the location of its body.

use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::chunk::ChunkHead;
use super::chunk_format::Records;
use super::stream::{Stream, StreamHead};
use super::{Chunk, StreamChunks, StreamsState};
use crate::message_store::{Link, RangeReader, Sink, Source};
use crate::router::Message;

#[derive(Serialize, Deserialize)]
enum Place {
    /// The writer's copy was damaged. The reader asks its peers.
    Missing,
    Linked(Link),
    /// The body follows inline, in the message file format.
    Behind,
}

impl StreamsState {
    pub(crate) fn write(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.put_part(&(self.serial, self.incarnations, self.streams.len()))?;
        for stream in &self.streams {
            sink.put_part(&(&stream.head, &*stream.tail.body(), stream.chunks.size()))?;
            if let Some(out) = sink.chunk_output() {
                out.write_chunks(&StreamChunks::of(self, stream))?;
                continue;
            }
            for chunk in stream.chunks.values() {
                if sink.has_links() {
                    let link = sink.link(chunk.stored());
                    sink.put_part(&(chunk.head, Place::Linked(link)))?;
                } else {
                    Self::write_chunk_inline(chunk, sink)?;
                }
            }
        }
        Ok(())
    }

    /// Writes a chunk with its body; false if that is lost. Incremental backups reuse these bytes, so
    /// a new encoding needs a new [`StreamChunks::key`].
    pub(super) fn write_chunk_inline(chunk: &Chunk, sink: &mut Sink<'_>) -> io::Result<bool> {
        let Some(body) = sink.read_or_repair(chunk.stored(), || chunk.load())? else {
            return sink.put_part(&(chunk.head, Place::Missing)).map(|()| false);
        };
        sink.put_part(&(chunk.head, Place::Behind))?;
        sink.put_loaded(&body.0).map(|()| true)
    }

    pub(crate) fn read(reader: &mut RangeReader<'_>, source: &mut Source<'_>) -> Option<Self> {
        let (serial, incarnations, count): (u64, u64, usize) = reader.take_part()?;
        let streams: Vec<_> =
            (0..count).map(|_| read_stream(reader, source)).collect::<Option<_>>()?;
        let is_sorted = streams.is_sorted_by(|a, b| a.name < b.name);
        is_sorted.then_some(Self { serial, incarnations, streams, repairs: None })
    }
}

fn read_stream(reader: &mut RangeReader<'_>, source: &mut Source<'_>) -> Option<Stream> {
    let (head, tail, count): (StreamHead, Message, usize) = reader.take_part()?;
    let (mut stream, mut end) = (Stream::new(head), None);
    stream.tail = Arc::new(Records::of(tail.frame()).into());
    for _ in 0..count {
        let (head, place): (ChunkHead, Place) = reader.take_part()?;
        if head.count == 0 || end.replace(head.end()).is_some_and(|end| end != head.first) {
            return None;
        }
        let stored = match place {
            Place::Missing => None,
            // A link into a damaged segment resolves to `None`.
            Place::Linked(link) => source.resolve_link(link),
            Place::Behind => Some(source.take_message(reader)?),
        };
        stream.insert(head, stored);
    }
    let sealed = stream.head.sealed;
    (sealed < u64::MAX / 2 && end.is_none_or(|end| end == sealed)).then_some(stream)
}
