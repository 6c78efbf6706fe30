//! Reads the Protobuf wire format, for Sparkplug B and for schemas. Avro uses the same varints.

/// Why a value cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WireError {
    /// The input ends inside the value.
    Truncated,
    /// A varint has more than 64 bits.
    Overflow,
}

/// The unread input. Unless `STRICT`, the excess bits in a varint's tenth byte are ignored.
#[derive(Clone, Copy)]
pub struct Input<'a, const STRICT: bool = true>(pub &'a [u8]);

impl<'a, const STRICT: bool> Input<'a, STRICT> {
    /// Reads an unsigned varint.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, WireError> {
        let mut number = 0;
        for (index, &byte) in self.0.iter().enumerate() {
            if index == 9 && byte > if STRICT { 1 } else { 0x7F } {
                return Err(WireError::Overflow);
            }
            number |= u64::from(byte & 0x7F) << (7 * index);
            if byte < 0x80 {
                self.0 = &self.0[index + 1..];
                return Ok(number);
            }
        }
        Err(WireError::Truncated)
    }

    /// Reads `length` bytes.
    #[inline]
    pub fn take(&mut self, length: u64) -> Result<&'a [u8], WireError> {
        let taken = usize::try_from(length).ok().and_then(|length| self.0.split_off(..length));
        taken.ok_or(WireError::Truncated)
    }

    /// Reads a length-delimited value.
    #[inline]
    pub fn delimited(&mut self) -> Result<&'a [u8], WireError> {
        self.varint().and_then(|length| self.take(length))
    }

    /// Reads a fixed-width value.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        self.take(N as u64)?.try_into().map_err(|_| WireError::Truncated)
    }
}
