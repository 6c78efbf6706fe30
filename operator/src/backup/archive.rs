//! The backup archive format.
//!
//! Layout, little endian: `DUNLIN-ARCHIVE`, `[u16 format]`, `[u32 length]`, the identities as
//! gzipped JSON, SHA-256 of the preceding bytes. The broker backup follows unchanged, with its own
//! checksum. An encrypted archive wraps the whole in an `age` file.
//!
//! Format 1 is self-contained. In format 2, the JSON is `[identities, pack directory]`, and the
//! backup is incremental.

use std::io::{BufReader, BufWriter, Read as _};
use std::path::Path;

use broker_admin_api::BackupHeader;
use broker_backup::BackupReader;
use bytes::{Buf as _, Bytes, BytesMut};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures::{StreamExt as _, TryStreamExt as _};
use operator_core::backup::{Failure, Identities, Reason};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::keys::PrivateKeys;
use super::packs::PackDirectory;
use super::store::ArchiveStore;
use super::{ByteStream, encryption};

const MAGIC: &[u8] = b"DUNLIN-ARCHIVE";
const FORMAT: u16 = 2;
const SELF_CONTAINED_FORMAT: u16 = 1;
/// Length of the fixed header.
const FRONT_BYTES: usize = MAGIC.len() + 6;
const PACKED_BYTES_MAX: usize = 128 << 20;
const UNPACKED_BYTES_MAX: u64 = 512 << 20;

/// Gzipped JSON.
pub(crate) fn gzip(value: &impl Serialize) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    // Writing into memory does not fail.
    let _ = serde_json::to_writer(BufWriter::new(&mut encoder), value);
    encoder.finish().unwrap_or_default()
}

/// The reverse of [`gzip`]; `None` for damaged bytes. Bytes after the end are ignored.
pub(crate) fn from_gzipped_json<T: DeserializeOwned>(packed: &[u8]) -> Option<T> {
    serde_json::from_reader(BufReader::new(GzDecoder::new(packed).take(UNPACKED_BYTES_MAX))).ok()
}

/// Builds an archive from identities and a broker backup.
pub(super) fn assemble(identities: &Identities, state: ByteStream) -> ByteStream {
    with_header(SELF_CONTAINED_FORMAT, &gzip(identities), state)
}

/// Like [`assemble`], for an incremental backup whose packs are in the directory `packs`.
pub(super) fn assemble_incremental(
    identities: &Identities,
    packs: &str,
    state: ByteStream,
) -> ByteStream {
    with_header(FORMAT, &gzip(&(identities, packs)), state)
}

fn with_header(format: u16, packed: &[u8], state: ByteStream) -> ByteStream {
    let length = u32::try_from(packed.len()).unwrap_or(u32::MAX);
    let mut front = [MAGIC, &format.to_le_bytes(), &length.to_le_bytes(), packed].concat();
    front.extend_from_slice(digest(&SHA256, &front).as_ref());
    prepend(front.into(), state)
}

pub(super) fn prepend(first: Bytes, rest: ByteStream) -> ByteStream {
    futures::stream::iter([Ok(first)]).chain(rest).boxed()
}

pub(super) fn damaged_error(how: &str) -> Failure {
    let message = format!("the archive is damaged: {how}; use another copy or an older archive");
    Reason::ArchiveDamaged.with_message(message)
}

pub(super) fn invalid_backup_error(error: broker_backup::BackupError) -> Failure {
    Reason::ArchiveDamaged.with_message(error.to_string())
}

struct Sections {
    /// A broker's bare backup has none.
    identities: Option<Identities>,
    /// The pack directory, if `state` is an incremental backup.
    packs: Option<String>,
    state: ByteStream,
}

/// The reverse of [`assemble`], after decryption.
async fn split_sections(pieces: ByteStream, keys: &PrivateKeys) -> Result<Sections, Failure> {
    let (mut read, mut pieces) = (BytesMut::new(), encryption::decrypt_any(pieces, keys).await?);
    fill_buffer(&mut read, &mut pieces, FRONT_BYTES).await?;
    let Some(mut numbers) = read.strip_prefix(MAGIC) else {
        return Ok(Sections {
            identities: None,
            packs: None,
            state: prepend(read.freeze(), pieces),
        });
    };
    let (format, length) = (numbers.get_u16_le(), numbers.get_u32_le() as usize);
    if format > FORMAT {
        return Err(Reason::ArchiveDamaged.with_message(format!(
            "the archive has format {format}, but this operator supports up to {FORMAT}: upgrade it"
        )));
    }
    if length > PACKED_BYTES_MAX {
        return Err(damaged_error("the identities section is too large"));
    }
    fill_buffer(&mut read, &mut pieces, FRONT_BYTES + length + SHA256_OUTPUT_LEN).await?;
    let front = read.split_to(FRONT_BYTES + length);
    if read.split_to(SHA256_OUTPUT_LEN) != digest(&SHA256, &front).as_ref() {
        return Err(damaged_error("its checksum is wrong"));
    }
    let unpacked = match format {
        FORMAT => from_gzipped_json::<(Identities, String)>(&front[FRONT_BYTES..])
            .filter(|(_, packs)| !packs.contains('/') && !packs.starts_with('.'))
            .map(|(identities, packs)| (identities, Some(packs))),
        _ => from_gzipped_json(&front[FRONT_BYTES..]).map(|identities| (identities, None)),
    };
    let (identities, packs) =
        unpacked.ok_or_else(|| damaged_error("cannot parse the identities section"))?;
    Ok(Sections { identities: Some(identities), packs, state: prepend(read.freeze(), pieces) })
}

pub(super) async fn fill_buffer(
    read: &mut BytesMut,
    pieces: &mut ByteStream,
    bytes: usize,
) -> Result<(), Failure> {
    while read.len() < bytes {
        let piece = pieces.try_next().await?.ok_or_else(|| damaged_error("its end is missing"))?;
        read.extend_from_slice(&piece);
    }
    Ok(())
}

/// Returns the identities and the full backup of the archive `name`, whose content is `pieces`.
pub(crate) async fn open(
    store: &ArchiveStore,
    name: &str,
    pieces: ByteStream,
    keys: &PrivateKeys,
) -> Result<(Option<Identities>, ByteStream), Failure> {
    let Sections { identities, packs, state } = split_sections(pieces, keys).await?;
    let Some(packs) = packs else { return Ok((identities, state)) };
    let name = Path::new(name).with_file_name(packs).to_string_lossy().into_owned();
    Ok((
        identities,
        PackDirectory { store: store.clone(), name }.expand_to_full(state, keys).await?,
    ))
}

/// Verifies an archive and all its packs, and returns its identities.
pub(super) async fn verify_with_packs(
    store: &ArchiveStore,
    name: &str,
    keys: &PrivateKeys,
) -> Result<Option<Identities>, Failure> {
    let (identities, state) = open(store, name, store.read(name).await?, keys).await?;
    Ok(verify_sections(Sections { identities, packs: None, state }).await?.0)
}

/// Reads an archive to its end and verifies both checksums.
pub(super) async fn verify(
    pieces: ByteStream,
    keys: &PrivateKeys,
) -> Result<(Option<Identities>, BackupHeader), Failure> {
    verify_sections(split_sections(pieces, keys).await?).await
}

async fn verify_sections(
    sections: Sections,
) -> Result<(Option<Identities>, BackupHeader), Failure> {
    let Sections { identities, packs, mut state } = sections;
    let mut reader = packs.map_or_else(BackupReader::verify_only, |_| BackupReader::incremental());
    while let Some(piece) = state.try_next().await? {
        reader.push(&piece).map_err(invalid_backup_error)?;
        reader.take_parts();
    }
    let (header, _) = reader.finish().map_err(invalid_backup_error)?;
    if identities.as_ref().is_some_and(|identities| identities.cluster_id != header.cluster_id) {
        return Err(damaged_error("the identities and the state belong to different clusters"));
    }
    Ok((identities, header))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn pieces(bytes: &[u8]) -> ByteStream {
        let all: Vec<_> = bytes.chunks(7).map(Bytes::copy_from_slice).map(Ok).collect();
        futures::stream::iter(all).boxed()
    }

    async fn check(pieces: ByteStream) -> Result<(Option<Identities>, BackupHeader), Failure> {
        super::verify(pieces, &PrivateKeys::from_files(&[])).await
    }

    #[tokio::test]
    async fn every_truncation_and_every_changed_byte_is_detected() {
        let header = BackupHeader {
            cluster_id: String::new(),
            written_by: "fleet-0".into(),
            broker_version: "0.1.0".into(),
            created_at: 1,
            log_index: 2,
            log_term: 3,
            contains_secrets: true,
        };
        let mut writer = broker_backup::BackupWriter::new(Vec::new(), &header).unwrap();
        writer.write_all(b"state").unwrap();
        let (bare, identities) = (writer.finish().unwrap(), Identities::default());
        assert_eq!(check(pieces(&bare)).await, Ok((None, header.clone())));
        let whole: Vec<Bytes> = assemble(&identities, pieces(&bare)).try_collect().await.unwrap();
        let whole = whole.concat();
        assert_eq!(check(pieces(&whole)).await, Ok((Some(identities), header)));
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 0x40;
            assert!(check(pieces(&changed)).await.is_err(), "changed at {at}");
            assert!(check(pieces(&whole[..at])).await.is_err(), "cut at {at}");
        }
    }
}
