//! Connects the state's stream chunks to the packs of an incremental backup.

use std::io;

use broker_admin_api::BackupHeader;
use broker_backup::{BackupWriter, Chunks, KnownPacks, Packer};
use broker_cluster::raft::StateCopy;
use broker_core::state::streams::{ChunkOutput, StreamChunks};

/// Writes a backup, which is incremental if `known` is given and the state has stream chunks.
pub(super) fn write(
    copy: &StateCopy,
    header: &BackupHeader,
    known: Option<KnownPacks>,
    out: impl io::Write,
) -> io::Result<()> {
    let Some((known, secret)) = known.zip(copy.state().pack_secret()) else {
        let mut writer = BackupWriter::new(out, header)?;
        copy.write(&mut writer)?;
        return writer.finish().map(drop);
    };
    let packer = Packer::new(secret.as_bytes(), known);
    let mut output = Output { writer: BackupWriter::incremental(out, header)?, packer };
    copy.state().write_incremental(&mut output)?;
    output.writer.finish().map(drop)
}

struct Output<W> {
    writer: BackupWriter<W>,
    packer: Packer,
}

impl<W: io::Write> io::Write for Output<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

impl<W: io::Write> ChunkOutput for Output<W> {
    fn write_chunks(&mut self, chunks: &StreamChunks<'_>) -> io::Result<()> {
        self.packer.write(&Adapter(chunks), &mut self.writer)
    }
}

struct Adapter<'a>(&'a StreamChunks<'a>);

impl Chunks for Adapter<'_> {
    fn sizes(&self) -> Vec<u32> {
        self.0.sizes()
    }

    fn key(&self, index: usize) -> Vec<u8> {
        self.0.key(index)
    }

    fn write(&self, index: usize, out: &mut dyn io::Write) -> io::Result<Vec<u8>> {
        self.0.write(index, out)
    }
}
