//! Divides streams into packs: runs of consecutive chunks that several archives share. Pure.
//!
//! A pack is reused only while the stream has all its chunks unchanged, so a new backup never
//! refers to expired or erased messages.

use std::collections::BTreeMap;
use std::io;

use ring::hmac::{Context, HMAC_SHA256, Key};

use super::BackupWriter;

/// The maximum size of a pack with several chunks.
const PACK_BYTES_MAX: u64 = 16 << 20;
const PACK_CHUNKS_MAX: usize = 1024;
/// A new pack holds at most 1/N of its stream. This limits the data that is written again when
/// retention removes the start of a pack.
const PACKS_MIN: u64 = 128;

/// An ID starts with a hash of the first chunk alone, by which a pack is found.
const START_BYTES: usize = 8;
const ID_BYTES: usize = 24;
const REFERENCE_BYTES: usize = START_BYTES + 32;

/// The public ID of a pack: a keyed hash, which reveals nothing about its content.
pub type PackId = [u8; ID_BYTES];

/// A pack's ID, followed by a value that only a reader of the backup or the pack knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackReference(pub [u8; REFERENCE_BYTES]);

impl PackReference {
    /// The public part.
    #[must_use]
    pub fn id(&self) -> PackId {
        std::array::from_fn(|at| self.0[at])
    }
}

/// The request for an incremental backup: `[scope]`, then `[ID][u8 is stored]` for each pack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownPacks {
    /// Backups with different scopes share no packs. It identifies the encryption keys.
    pub scope: [u8; 32],
    /// Whether each pack is stored intact. If not, it is sent again under the same ID.
    pub packs: BTreeMap<PackId, bool>,
}

impl KnownPacks {
    /// The maximum encoded size, enough for more than a million packs.
    pub const BYTES_MAX: usize = 32 << 20;

    /// Encodes the request.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.scope.to_vec();
        for (id, is_stored) in &self.packs {
            bytes.extend(id);
            bytes.push(u8::from(*is_stored));
        }
        bytes
    }

    /// Decodes a request; `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (scope, rest) = bytes.split_first_chunk()?;
        let (entries, []) = rest.as_chunks::<{ ID_BYTES + 1 }>() else { return None };
        let packs = entries.iter().map(|[id @ .., flag]| (*flag < 2).then_some((*id, *flag == 1)));
        Some(Self { scope: *scope, packs: packs.collect::<Option<_>>()? })
    }
}

/// The chunks of one stream, indexed from the oldest.
pub trait Chunks {
    /// The size of each chunk, in bytes.
    fn sizes(&self) -> Vec<u32>;

    /// Identifies a chunk's content without reading it.
    fn key(&self, index: usize) -> Vec<u8>;

    /// Writes a chunk, and returns the key of the content that it wrote.
    ///
    /// # Errors
    /// `out` fails, or the chunk can't be read.
    fn write(&self, index: usize, out: &mut dyn io::Write) -> io::Result<Vec<u8>>;
}

/// Computes a pack's reference from the keys of its chunks.
struct PackHash {
    start: Option<[u8; START_BYTES]>,
    keys: Context,
}

impl PackHash {
    fn push(&mut self, key: &[u8]) -> PackReference {
        self.keys.update(&(key.len() as u64).to_le_bytes());
        self.keys.update(key);
        let start = self.start.get_or_insert_with(|| {
            let mut first = self.keys.clone();
            first.update(b"start");
            let tag = first.sign();
            std::array::from_fn(|at| tag.as_ref()[at])
        });
        let mut reference = [0; REFERENCE_BYTES];
        reference[..START_BYTES].copy_from_slice(start);
        reference[START_BYTES..].copy_from_slice(self.keys.clone().sign().as_ref());
        PackReference(reference)
    }
}

/// A known pack that the stream still contains.
struct Match {
    reference: PackReference,
    is_stored: bool,
    /// The index after its last chunk.
    end: usize,
}

/// Writes the streams of an incremental backup.
pub struct Packer {
    key: Key,
    known: BTreeMap<PackId, bool>,
}

impl Packer {
    /// `secret` is the cluster secret, from which the key for pack IDs is derived.
    #[must_use]
    pub fn new(secret: &[u8], known: KnownPacks) -> Self {
        let key = [b"dunlin backup packs".as_slice(), &known.scope, secret].concat();
        Self { key: Key::new(HMAC_SHA256, &key), known: known.packs }
    }

    /// Writes one stream as pack references, each preceded by its data unless that is stored.
    ///
    /// # Errors
    /// The output fails, or a chunk can't be read.
    pub fn write<W: io::Write>(
        &self,
        chunks: &dyn Chunks,
        out: &mut BackupWriter<W>,
    ) -> io::Result<()> {
        let (sizes, mut start) = (chunks.sizes(), 0);
        let total: u64 = sizes.iter().copied().map(u64::from).sum();
        let bytes_max = PACK_BYTES_MAX.min(total / PACKS_MIN);
        let find = |start: usize| self.find_known_pack(chunks, start, sizes.len());
        let new_end = |start: usize| {
            let (mut bytes, end) =
                (u64::from(sizes[start]), sizes.len().min(start + PACK_CHUNKS_MAX));
            let is_end = |next: &usize| {
                bytes += u64::from(sizes[*next]);
                bytes > bytes_max || find(*next).is_some()
            };
            (start + 1..end).find(is_end).unwrap_or(end)
        };
        while start < sizes.len() {
            let (reference, end) = match find(start) {
                Some(Match { reference, is_stored: true, end }) => (reference, end),
                found => {
                    let end = found.map_or_else(|| new_end(start), |found| found.end);
                    out.start_pack()?;
                    let mut hash = self.new_hash();
                    let mut reference = hash.push(&chunks.write(start, out)?);
                    for index in start + 1..end {
                        reference = hash.push(&chunks.write(index, out)?);
                    }
                    (reference, end)
                }
            };
            out.put_reference(&reference)?;
            start = end;
        }
        Ok(())
    }

    fn new_hash(&self) -> PackHash {
        PackHash { start: None, keys: Context::with_key(&self.key) }
    }

    /// Finds a known pack that starts at chunk `start` of `count`.
    fn find_known_pack(&self, chunks: &dyn Chunks, start: usize, count: usize) -> Option<Match> {
        let mut hash = self.new_hash();
        for index in (start..count).take(PACK_CHUNKS_MAX) {
            let reference = hash.push(&chunks.key(index));
            let mut id = reference.id();
            if let Some(&is_stored) = self.known.get(&id) {
                return Some(Match { reference, is_stored, end: index + 1 });
            }
            id[START_BYTES..].fill(0);
            if !self.known.range(id..).next()?.0.starts_with(&id[..START_BYTES]) {
                break;
            }
        }
        None
    }
}
