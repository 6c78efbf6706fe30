//! Positional file reads, byte ranges and a buffered range reader. Pure.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Buf;
use serde::de::DeserializeOwned;

use super::snapshot_sink::LIST_PART;

/// A byte source with thread-safe positional reads.
pub trait ReadAt: fmt::Debug + Send + Sync {
    /// Fills the buffer from `offset` on.
    ///
    /// # Errors
    /// The bytes can't be read, or there are not that many.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// The file's identifier, if it is a segment.
    fn segment(&self) -> Option<u64> {
        None
    }

    /// Reports that a message in this file is unreadable, which starts its repair. Never blocks.
    fn report_damage(&self) {}
}

impl ReadAt for bytes::Bytes {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let bytes = self.get(start..).and_then(|rest| rest.get(..buffer.len()));
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

/// A byte range of a file.
#[derive(Debug, Clone)]
pub struct FileRange {
    file: Arc<dyn ReadAt>,
    start: u64,
    bytes: u64,
}

impl FileRange {
    /// The range of `bytes` bytes at `start`.
    #[must_use]
    pub const fn new(file: Arc<dyn ReadAt>, start: u64, bytes: u64) -> Self {
        Self { file, start, bytes }
    }

    /// The range's length.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The first `bytes` bytes of the range.
    #[must_use]
    pub fn front(&self, bytes: u64) -> Self {
        Self { bytes: bytes.min(self.bytes), ..self.clone() }
    }

    /// The range without its first `bytes` bytes.
    #[must_use]
    pub fn after(&self, bytes: u64) -> Self {
        let bytes = bytes.min(self.bytes);
        Self { start: self.start + bytes, bytes: self.bytes - bytes, ..self.clone() }
    }

    /// The same range, read through a wrapper of the file.
    #[must_use]
    pub fn wrapped(&self, wrap: impl FnOnce(Arc<dyn ReadAt>) -> Arc<dyn ReadAt>) -> Self {
        Self::new(wrap(Arc::clone(&self.file)), self.start, self.bytes)
    }

    /// At most `count_max` bytes from `offset` on; fewer at the end.
    ///
    /// # Errors
    /// They can't be read.
    pub fn read(&self, offset: u64, count_max: usize) -> io::Result<Vec<u8>> {
        let left = self.bytes.saturating_sub(offset);
        let count = usize::try_from(left).unwrap_or(usize::MAX).min(count_max);
        let mut buffer = vec![0; count];
        self.file.read_exact_at(&mut buffer, self.start + offset)?;
        Ok(buffer)
    }

    /// Creates a sequential reader.
    #[must_use]
    pub fn reader(&self) -> RangeReader<'_> {
        RangeReader { range: self, next: 0, buffer: Vec::new(), consumed: 0 }
    }
}

impl From<Vec<u8>> for FileRange {
    fn from(bytes: Vec<u8>) -> Self {
        Self { start: 0, bytes: bytes.len() as u64, file: Arc::new(bytes::Bytes::from(bytes)) }
    }
}

/// Bytes read from the file at a time.
const READ_BYTES: usize = 256 << 10;

/// Reads a range in order.
#[derive(Debug)]
pub struct RangeReader<'a> {
    range: &'a FileRange,
    /// The offset of the first byte after the buffer.
    next: u64,
    buffer: Vec<u8>,
    /// Bytes consumed from the buffer.
    consumed: usize,
}

impl<'a> RangeReader<'a> {
    /// The file, and where the next byte is in it.
    pub(super) const fn file_position(&self) -> (&'a Arc<dyn ReadAt>, u64) {
        (&self.range.file, self.range.start + self.offset())
    }

    /// Where the next byte is, counted from the beginning of the range.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.next - (self.buffer.len() - self.consumed) as u64
    }

    /// Bytes that are left.
    #[must_use]
    pub const fn remaining(&self) -> u64 {
        self.range.bytes - self.offset()
    }

    /// Like [`Self::take`], without consuming the bytes.
    pub fn peek(&mut self, count: usize) -> Option<&[u8]> {
        self.take(count)?;
        self.consumed -= count;
        self.buffer.get(self.consumed..self.consumed + count)
    }

    /// The next bytes; `None` when there are not that many, or they can't be read.
    pub fn take(&mut self, count: usize) -> Option<&[u8]> {
        if self.remaining() < count as u64 {
            return None;
        }
        if self.buffer.len() - self.consumed < count {
            let wanted = count.max(READ_BYTES);
            self.buffer.drain(..self.consumed);
            self.consumed = 0;
            let more = self.range.read(self.next, wanted - self.buffer.len()).ok()?;
            self.next += more.len() as u64;
            self.buffer.extend_from_slice(&more);
        }
        let start = self.consumed;
        self.consumed += count;
        self.buffer.get(start..self.consumed)
    }

    /// Decodes a postcard value with a four-byte length prefix; `None` if invalid.
    pub(crate) fn take_part<T: DeserializeOwned>(&mut self) -> Option<T> {
        let length = self.take(4)?.get_u32_le() as usize;
        postcard::from_bytes(self.take(length)?).ok()
    }

    /// Calls `each` for every item of a list, stopping at the first failure.
    pub(crate) fn take_list<T: DeserializeOwned>(
        &mut self,
        mut each: impl FnMut(T) -> Option<()>,
    ) -> Option<()> {
        loop {
            let part: Vec<T> = self.take_part()?;
            let is_last = part.len() < LIST_PART;
            part.into_iter().try_for_each(&mut each)?;
            if is_last {
                return Some(());
            }
        }
    }
}
