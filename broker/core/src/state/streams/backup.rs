//! Exposes a stream's chunks to an incremental backup, which writes only some of them. Pure.

use std::io;
use std::sync::Arc;

use super::stream::Stream;
use super::{Chunk, StreamsState};
use crate::message_store::{Health, Sink};

/// A snapshot output that handles stream chunks separately from the rest of the state.
pub trait ChunkOutput: io::Write {
    /// Called at the position where a full snapshot contains these chunks.
    ///
    /// # Errors
    /// The output fails, or a chunk can't be read.
    fn write_chunks(&mut self, chunks: &StreamChunks<'_>) -> io::Result<()>;
}

/// The chunks of one stream, indexed from the oldest.
#[derive(Debug)]
pub struct StreamChunks<'a> {
    state: &'a StreamsState,
    stream: &'a Stream,
    chunks: Vec<&'a Arc<Chunk>>,
}

impl<'a> StreamChunks<'a> {
    pub(super) fn of(state: &'a StreamsState, stream: &'a Stream) -> Self {
        let chunks = stream.chunks.values().collect();
        Self { state, stream, chunks }
    }

    /// The size of each chunk, in bytes.
    #[must_use]
    pub fn sizes(&self) -> Vec<u32> {
        self.chunks.iter().map(|chunk| chunk.head.bytes).collect()
    }

    /// Identifies a chunk's content on all brokers, without reading it. Erasure changes the key.
    #[must_use]
    pub fn key(&self, index: usize) -> Vec<u8> {
        self.key_as(index, self.chunks[index].health() != Health::Lost)
    }

    /// Erasure cannot rewrite a lost chunk, so a new backup must not reuse an earlier copy of it.
    fn key_as(&self, index: usize, has_body: bool) -> Vec<u8> {
        let key =
            (&*self.stream.name, self.stream.head.incarnation, self.chunks[index].head, has_body);
        // Encoding into memory does not fail.
        postcard::to_vec(&key).unwrap_or_default()
    }

    /// Writes a chunk as a full snapshot does. Returns its key, which changes if it is found lost.
    ///
    /// # Errors
    /// `out` fails, or the chunk is damaged and no peer has repaired it.
    pub fn write(&self, index: usize, out: &mut dyn io::Write) -> io::Result<Vec<u8>> {
        let mut sink = Sink::new(out);
        sink.repairs.clone_from(&self.state.repairs);
        let has_body = StreamsState::write_chunk_inline(self.chunks[index], &mut sink)?;
        Ok(self.key_as(index, has_body))
    }
}

impl StreamsState {
    pub(crate) fn has_chunks(&self) -> bool {
        self.streams.iter().any(|stream| !stream.chunks.is_empty())
    }
}
