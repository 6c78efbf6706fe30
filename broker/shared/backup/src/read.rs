//! Streaming backup reader. Pure.

use broker_admin_api::BackupHeader;
use bytes::{Buf as _, Bytes, BytesMut};
use ring::digest::{Context, SHA256};

use super::{
    BackupError, DIGEST_BYTES, FORMAT, HEADER_BYTES_MAX, INCREMENTAL_MAGIC, MAGIC, PackReference,
    kind,
};

/// A part of an incremental backup.
#[derive(Debug)]
pub enum Part {
    /// Bytes of the state.
    State(Bytes),
    /// Data of the pack whose reference follows.
    PackData(Bytes),
    /// The position of a pack in the state.
    Reference(PackReference),
}

/// The next element that the parser expects.
enum Next {
    Magic,
    Header { bytes: usize },
    Length,
    Part { bytes: usize },
    TypedPart { length: u32 },
    Digest,
    Nothing,
}

/// Parses a backup from chunks of any size. The header is available once it has arrived, and the
/// state once the checksum is verified.
pub struct BackupReader {
    next: Next,
    pending: BytesMut,
    digest: Context,
    header: Option<BackupHeader>,
    /// `None` if the state is only checked.
    state: Option<BytesMut>,
    /// `None` for a full backup.
    parts: Option<Vec<Part>>,
}

impl Default for BackupReader {
    fn default() -> Self {
        Self {
            next: Next::Magic,
            pending: BytesMut::new(),
            digest: Context::new(&SHA256),
            header: None,
            state: Some(BytesMut::new()),
            parts: None,
        }
    }
}

impl BackupReader {
    /// A reader that verifies framing and checksum in constant memory, discarding the state.
    #[must_use]
    pub fn verify_only() -> Self {
        Self { state: None, ..Self::default() }
    }

    /// A reader for an incremental backup. Call [`Self::take_parts`] after each chunk.
    #[must_use]
    pub fn incremental() -> Self {
        Self { parts: Some(Vec::new()), ..Self::default() }
    }

    /// Takes the parts read so far. They are unverified until [`Self::finish`] succeeds.
    pub fn take_parts(&mut self) -> Vec<Part> {
        self.parts.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Parses the next chunk.
    ///
    /// # Errors
    /// Any [`BackupError`]; discard everything read so far.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), BackupError> {
        self.pending.extend_from_slice(piece);
        while self.parse_next()? {}
        Ok(())
    }

    /// The header, once it has been parsed.
    #[must_use]
    pub const fn header(&self) -> Option<&BackupHeader> {
        self.header.as_ref()
    }

    /// Takes the state read so far. It is unverified until [`Self::finish`] succeeds.
    pub fn take_state(&mut self) -> Bytes {
        self.state.as_mut().map(|state| state.split().freeze()).unwrap_or_default()
    }

    /// Returns the header and the remaining state.
    ///
    /// # Errors
    /// `Damaged` if the backup is truncated.
    pub fn finish(self) -> Result<(BackupHeader, Bytes), BackupError> {
        match (self.next, self.header) {
            (Next::Nothing, Some(header)) => Ok((header, self.state.unwrap_or_default().freeze())),
            (Next::Magic, _) => Err(BackupError::Foreign),
            _ => Err(BackupError::Damaged { what: "its end is missing" }),
        }
    }

    /// Parses one buffered element. Returns false if more input is needed.
    fn parse_next(&mut self) -> Result<bool, BackupError> {
        match self.next {
            Next::Magic => self.parse_magic(),
            Next::Header { bytes } => self.parse_header(bytes),
            Next::Length => self.parse_length(),
            Next::Part { bytes } => self.parse_part(bytes),
            Next::TypedPart { length } => self.parse_typed_part(length),
            Next::Digest => self.check_digest(),
            Next::Nothing if self.pending.is_empty() => Ok(false),
            Next::Nothing => Err(BackupError::Damaged { what: "it has trailing bytes" }),
        }
    }

    fn parse_magic(&mut self) -> Result<bool, BackupError> {
        let compared = self.pending.len().min(MAGIC.len());
        let magic = if self.parts.is_some() { INCREMENTAL_MAGIC } else { MAGIC };
        if self.pending[..compared] != magic[..compared] {
            return Err(BackupError::Foreign);
        }
        let Some(mut taken) = self.take(MAGIC.len() + 6) else { return Ok(false) };
        taken.advance(MAGIC.len());
        let format = taken.get_u16_le();
        if format > FORMAT {
            return Err(BackupError::NewerFormat { found: format });
        }
        let bytes = taken.get_u32_le();
        if bytes > HEADER_BYTES_MAX {
            return Err(BackupError::Damaged { what: "its header is too long" });
        }
        self.next = Next::Header { bytes: bytes as usize };
        Ok(true)
    }

    fn parse_header(&mut self, bytes: usize) -> Result<bool, BackupError> {
        let Some(taken) = self.take(bytes) else { return Ok(false) };
        let header = serde_json::from_slice(&taken)
            .map_err(|_| BackupError::Damaged { what: "its header is invalid" })?;
        self.header = Some(header);
        self.next = Next::Length;
        Ok(true)
    }

    fn parse_length(&mut self) -> Result<bool, BackupError> {
        let Some(mut taken) = self.take(4) else { return Ok(false) };
        self.next = match taken.get_u32_le() {
            0 => Next::Digest,
            length if self.parts.is_some() => Next::TypedPart { length },
            length => Next::Part { bytes: length as usize },
        };
        Ok(true)
    }

    fn parse_typed_part(&mut self, length: u32) -> Result<bool, BackupError> {
        let Some(taken) = self.take((length & !kind::MASK) as usize) else { return Ok(false) };
        let part = match length & kind::MASK {
            kind::STATE => Some(Part::State(taken.freeze())),
            kind::PACK_DATA => Some(Part::PackData(taken.freeze())),
            kind::REFERENCE => taken[..].try_into().ok().map(PackReference).map(Part::Reference),
            _ => None,
        };
        let part = part.ok_or(BackupError::Damaged { what: "a part is invalid" })?;
        self.parts.get_or_insert_default().push(part);
        self.next = Next::Length;
        Ok(true)
    }

    fn parse_part(&mut self, bytes: usize) -> Result<bool, BackupError> {
        let taken = bytes.min(self.pending.len());
        if taken == 0 {
            return Ok(false);
        }
        let piece = self.pending.split_to(taken);
        self.digest.update(&piece);
        if let Some(state) = &mut self.state {
            state.extend_from_slice(&piece);
        }
        self.next = match bytes - taken {
            0 => Next::Length,
            bytes => Next::Part { bytes },
        };
        Ok(true)
    }

    fn check_digest(&mut self) -> Result<bool, BackupError> {
        if self.pending.len() < DIGEST_BYTES {
            return Ok(false);
        }
        let written = self.pending.split_to(DIGEST_BYTES);
        if self.digest.clone().finish().as_ref() != &written[..] {
            return Err(BackupError::Damaged { what: "its checksum is wrong" });
        }
        self.next = Next::Nothing;
        Ok(true)
    }

    fn take(&mut self, bytes: usize) -> Option<BytesMut> {
        if self.pending.len() < bytes {
            return None;
        }
        let taken = self.pending.split_to(bytes);
        self.digest.update(&taken);
        Some(taken)
    }
}
