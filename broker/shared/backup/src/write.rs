//! Streaming backup writer. Pure apart from the caller's output.

use std::io;

use broker_admin_api::BackupHeader;
use ring::digest::{Context, SHA256};

use super::{FORMAT, INCREMENTAL_MAGIC, MAGIC, PackReference, kind};

/// The number of bytes buffered per part.
const PART_BYTES: usize = 256 << 10;

/// Writes a backup from the serialised state.
pub struct BackupWriter<W> {
    out: W,
    digest: Context,
    part: Vec<u8>,
    /// The kind of `part`.
    kind: u32,
}

impl<W: io::Write> BackupWriter<W> {
    /// Writes the magic bytes, format version and header.
    ///
    /// # Errors
    /// `out` fails.
    pub fn new(out: W, header: &BackupHeader) -> io::Result<Self> {
        Self::start(out, MAGIC, header)
    }

    /// Like [`Self::new`], for a backup that refers to packs.
    ///
    /// # Errors
    /// `out` fails.
    pub fn incremental(out: W, header: &BackupHeader) -> io::Result<Self> {
        Self::start(out, INCREMENTAL_MAGIC, header)
    }

    fn start(out: W, magic: &[u8], header: &BackupHeader) -> io::Result<Self> {
        let header = serde_json::to_vec(header).map_err(io::Error::other)?;
        let length = u32::try_from(header.len()).map_err(io::Error::other)?;
        let (digest, part) = (Context::new(&SHA256), Vec::with_capacity(PART_BYTES));
        let mut writer = Self { out, digest, part, kind: kind::STATE };
        writer.put(magic)?;
        writer.put(&FORMAT.to_le_bytes())?;
        writer.put(&length.to_le_bytes())?;
        writer.put(&header)?;
        Ok(writer)
    }

    /// The underlying output.
    pub const fn output(&mut self) -> &mut W {
        &mut self.out
    }

    /// Treats all writes until the next reference as that pack's data.
    pub(super) fn start_pack(&mut self) -> io::Result<()> {
        self.put_part()?;
        self.kind = kind::PACK_DATA;
        Ok(())
    }

    /// Writes a pack reference into an incremental backup.
    ///
    /// # Errors
    /// `out` fails.
    pub fn put_reference(&mut self, pack: &PackReference) -> io::Result<()> {
        self.put_part()?;
        self.kind = kind::STATE;
        self.put(&(kind::REFERENCE | pack.0.len() as u32).to_le_bytes())?;
        self.put(&pack.0)
    }

    /// Writes the end marker and checksum.
    ///
    /// # Errors
    /// `out` fails.
    pub fn finish(mut self) -> io::Result<W> {
        self.put_part()?;
        self.put(&0_u32.to_le_bytes())?;
        let digest = self.digest.finish();
        self.out.write_all(digest.as_ref())?;
        self.out.flush()?;
        Ok(self.out)
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.digest.update(bytes);
        self.out.write_all(bytes)
    }

    fn put_part(&mut self) -> io::Result<()> {
        let part = std::mem::take(&mut self.part);
        if !part.is_empty() {
            let length = u32::try_from(part.len()).map_err(io::Error::other)?;
            self.put(&(self.kind | length).to_le_bytes())?;
            self.put(&part)?;
        }
        self.part = part;
        self.part.clear();
        Ok(())
    }
}

impl<W: io::Write> io::Write for BackupWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PART_BYTES - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        if self.part.len() == PART_BYTES {
            self.put_part()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.put_part()?;
        self.out.flush()
    }
}
