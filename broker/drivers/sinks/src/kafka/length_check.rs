//! Validates the length fields of Kafka responses. Pure.
//!
//! The library allocates an array's declared length before reading any element, and a failed
//! allocation aborts the process. Each response is therefore first decoded from a buffer that caps
//! lengths near the number of remaining bytes.

use std::ops::Range;

use bytes::{Buf, Bytes, TryGetError};
use kafka_protocol::protocol::buf::ByteBuf;

/// A response buffer for the test decode. It alters large 32-bit values.
pub(super) struct Capped(pub(super) Bytes);

impl Buf for Capped {
    fn remaining(&self) -> usize {
        self.0.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.0
    }

    fn advance(&mut self, count: usize) {
        self.0.advance(count);
    }

    /// Reads a pre-varint length or any other number. A capped length still exceeds the response.
    fn try_get_i32(&mut self) -> Result<i32, TryGetError> {
        Ok(self.0.try_get_i32()?.min(self.0.len() as i32 + 1))
    }

    /// A boolean, or a byte of a varint. A varint of several bytes is a length.
    fn try_get_u8(&mut self) -> Result<u8, TryGetError> {
        let more = self.0.iter().take(4).take_while(|byte| **byte >= 0x80).count();
        let digits = self.0.iter().take(more + 1).rev();
        let requested = digits.fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
        if more > 0 && requested > self.0.len() {
            return Err(TryGetError { requested, available: self.0.len() });
        }
        self.0.try_get_u8()
    }
}

impl ByteBuf for Capped {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        self.0.slice(range)
    }

    fn get_bytes(&mut self, count: usize) -> Bytes {
        self.0.split_to(count)
    }
}
