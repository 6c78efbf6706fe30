//! The manifest of message segments that a snapshot references. IO.
//!
//! Such a snapshot contains `[state][manifest][slot tables][u64 length of both]`, as postcard.
//! The snapshots of 0.2.0 have no slot tables.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::cluster_state::StateSnapshot;
use broker_core::message_store::{Block, FileRange, Placement, is_process_error};
use broker_process::poison_free_lock::lock;
use serde::{Deserialize, Serialize};

use super::compaction::{Usage, choose_segments};
use super::damage::Embedded;
use super::table::Segment;
use super::{SegmentDamaged, SegmentRef, Segments};
use crate::storage::{NewSnapshot, SnapshotContent, into_io, is_full};

#[derive(Default, Serialize, Deserialize)]
struct Manifest {
    /// The required length of each segment.
    segments: BTreeMap<u64, u64>,
    /// Segments that may still contain erased messages.
    tainted: BTreeSet<u64>,
    /// Segment and offset of each block, in the order that message references index them.
    blocks: Vec<(u64, u64)>,
    /// The encoded table of each block, so that the state does not depend on any segment.
    #[serde(skip)]
    tables: Vec<u8>,
}

/// The store's position when the state was copied.
#[derive(Debug, Clone, Copy)]
pub struct Watermark {
    spilled_bytes: u64,
    rewrites: u64,
}

impl Manifest {
    /// Returns the manifest and the preceding state; `None` if messages are stored inline.
    fn read(content: &FileRange) -> io::Result<Option<(Self, FileRange)>> {
        if !StateSnapshot::is_linked(content)? {
            return Ok(None);
        }
        let end = content.bytes().saturating_sub(8);
        let bytes = u64::from_le_bytes(content.read(end, 8)?.try_into().unwrap_or_default());
        let start = end.checked_sub(bytes).ok_or(io::ErrorKind::InvalidData)?;
        let mut tables = content.read(start, bytes as usize)?;
        let (listing, rest) =
            postcard::take_from_bytes::<Self>(&tables).map_err(io::Error::other)?;
        let used = tables.len() - rest.len();
        tables.drain(..used);
        Ok(Some((Self { tables, ..listing }, content.front(start))))
    }
}

impl Segments {
    /// Call when copying the state for a snapshot.
    #[must_use]
    pub fn watermark(&self) -> Watermark {
        self.is_snapshot_requested.store(false, Relaxed);
        let spilled_bytes = self.stats.spilled_bytes.load(Relaxed);
        Watermark { spilled_bytes, rewrites: self.rewrites.load(Relaxed) }
    }

    /// Writes a snapshot, and makes all its messages durable. Only one may be under way. Fails with
    /// `ResourceBusy` while a message that it must copy awaits repair.
    pub fn write_snapshot(
        &self,
        state: &StateSnapshot,
        moment: Watermark,
        mut file: Box<dyn NewSnapshot>,
    ) -> io::Result<SnapshotContent> {
        let blocks = state.write_local(&mut file)?;
        // Release the chunks that references keep first, or erased ones would count as alive.
        self.move_blocks(&blocks, |it| it.placement().is_none() && !it.is_in_memory())?;
        let (sparse, has_more) = self.seal_sparse(&blocks, moment);
        // This also frees an earlier snapshot that messages are read from.
        self.move_blocks(&blocks, |it| it.placement().is_none())?;
        let is_replaced = |id| sparse.contains(&id) || self.damage.contains(id);
        let is_sparse = |block: &Block| block.placement().is_some_and(|at| is_replaced(at.segment));
        let has_space = succeeded_unless_full(self.move_blocks(&blocks, is_sparse))?;
        self.is_compacting.store(has_more && has_space, Relaxed);
        let _kept = self.write_manifest(&blocks, &mut file)?;
        self.attach_segments(file.finish().map_err(into_io)?)
    }

    /// Seals and returns the segments to compact, and whether more remain.
    fn seal_sparse(&self, blocks: &[Arc<Block>], moment: Watermark) -> (BTreeSet<u64>, bool) {
        let mut table = lock(&self.table);
        let mut alive = BTreeMap::<u64, u64>::new();
        for block in blocks {
            if let Some(Placement { segment, extent }) = block.placement() {
                *alive.entry(segment).or_default() +=
                    extent.end - extent.start - block.dead_bytes();
            }
        }
        let is_erased = std::mem::replace(&mut table.rewrites, moment.rewrites) != moment.rewrites;
        let usage = table.rows.iter_mut().map(|(&id, row)| {
            let alive = alive.get(&id).copied().unwrap_or(0);
            row.is_tainted = (row.is_tainted || is_erased) && alive < row.bytes;
            // The state copy does not cover data written after it was taken.
            let known =
                row.created_at_bytes.map_or(u64::MAX, |at| moment.spilled_bytes.saturating_sub(at));
            Usage { id, bytes: row.bytes.min(known), alive, is_tainted: row.is_tainted }
        });
        let free = self.files.spare_bytes().saturating_sub(self.stats.cached_bytes.load(Relaxed));
        let (sparse, has_more) = choose_segments(usage.collect(), self.segment_bytes, free);
        table.active.take_if(|active| sparse.contains(active));
        (sparse, has_more)
    }

    fn move_blocks(
        &self,
        blocks: &[Arc<Block>],
        is_meant: impl Fn(&Block) -> bool,
    ) -> io::Result<()> {
        for block in blocks {
            let mut table = lock(&self.table);
            if is_meant(block)
                && let Err(error) = table.append_block(block, self.segment_bytes)
                // A block stays in a damaged segment until its messages are readable or repaired.
                && (is_full(&error) || !block.placement().is_some_and(|at| self.damage.contains(at.segment)))
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Writes the manifest. The result keeps its segments alive, because a repair may move blocks.
    fn write_manifest(
        &self,
        blocks: &[Arc<Block>],
        out: &mut dyn io::Write,
    ) -> io::Result<Vec<Arc<Segment>>> {
        let (mut listing, mut tables, mut table) =
            (Manifest::default(), Vec::new(), lock(&self.table));
        for block in blocks {
            let (Placement { segment, extent }, slots) =
                block.placement().zip(block.table()).ok_or(io::ErrorKind::NotFound)?;
            let bytes = listing.segments.entry(segment).or_default();
            *bytes = extent.end.max(*bytes);
            listing.blocks.push((segment, extent.start));
            postcard::to_extend(&slots, &mut tables).map_err(io::Error::other)?;
        }
        listing.tainted.extend(listing.segments.keys().filter(|id| table.row(**id).is_tainted));
        let kept = listing.segments.keys().map(|id| Arc::clone(&table.row(*id).segment)).collect();
        drop(table);
        let listing = postcard::to_vec(&listing).map_err(io::Error::other)?;
        out.write_all(&listing)?;
        out.write_all(&tables)?;
        out.write_all(&((listing.len() + tables.len()) as u64).to_le_bytes())?;
        Ok(kept)
    }

    /// Attaches and syncs a snapshot's segments. Fails if any is incomplete on this node.
    pub fn attach_segments(&self, mut content: SnapshotContent) -> io::Result<SnapshotContent> {
        let Some((listing, _)) = Manifest::read(content.range())? else { return Ok(content) };
        let mut listed = Vec::new();
        for (id, bytes) in listing.segments {
            let mut table = lock(&self.table);
            let row = table.row(id);
            if row.bytes < bytes {
                return Err(io::Error::other(format!("segment {id:016x} has not arrived")));
            }
            row.is_tainted |= listing.tainted.contains(&id);
            let range = FileRange::new(Arc::<Segment>::clone(&row.segment), 0, bytes);
            listed.push(SegmentRef { id, range });
            table.sync(id)?;
        }
        content.segments = listed.into();
        Ok(content)
    }

    /// Like [`Self::attach_segments`], for the snapshot found at startup.
    pub fn recover(&self, content: SnapshotContent) -> io::Result<SnapshotContent> {
        let Some((listing, _)) = Manifest::read(content.range())? else { return Ok(content) };
        for (id, bytes) in listing.segments {
            lock(&self.table).adopt(id, bytes)?;
        }
        let content = self.attach_segments(content)?;
        self.commit(&content)?;
        if listing.tables.is_empty() && !listing.blocks.is_empty() {
            self.request_snapshot();
        }
        Ok(content)
    }

    /// The state of a complete snapshot. Its messages stay in their files.
    pub fn read_state(&self, content: &SnapshotContent) -> io::Result<StateSnapshot> {
        self.read_state_with(content, Block::missing)
    }

    /// Like [`Self::read_state`], for the only replica. It never fails with [`SegmentDamaged`].
    pub fn salvage_state(&self, content: &SnapshotContent) -> io::Result<StateSnapshot> {
        self.read_state_with(content, Block::unknown)
    }

    fn read_state_with(
        &self,
        content: &SnapshotContent,
        substitute: fn() -> Arc<Block>,
    ) -> io::Result<StateSnapshot> {
        let Some((listing, state)) = Manifest::read(content.range())? else {
            let range =
                content.range().wrapped(|file| Arc::new(Embedded(file, Arc::clone(&self.damage))));
            return StateSnapshot::read(&range).map_err(io::Error::other);
        };
        let (mut damage, mut tables) = (None, &listing.tables[..]);
        let open = |&(id, offset): &(u64, u64)| {
            let file = Arc::clone(&lock(&self.table).row(id).segment);
            if let Ok((table, rest)) = postcard::take_from_bytes(tables) {
                tables = rest;
                return Ok(Block::with_table(file, offset, table));
            }
            match Block::open(file, listing.segments.get(&id).copied().unwrap_or(0), offset) {
                Err(error) if !is_process_error(&error) => {
                    damage.get_or_insert(SegmentDamaged { id, offset });
                    self.damage.mark_suspect(id);
                    Ok(substitute())
                }
                opened => opened,
            }
        };
        let blocks: Vec<_> = listing.blocks.iter().map(open).collect::<io::Result<_>>()?;
        // Streams tolerate a missing block, but queues do not.
        StateSnapshot::read_linked(&state, &blocks)
            .map_err(|error| damage.map_or_else(|| io::Error::other(error), io::Error::other))
    }

    /// Replaces the previous snapshot with a complete one.
    pub fn commit(&self, content: &SnapshotContent) -> io::Result<()> {
        // After a failure, a restart may find either snapshot.
        lock(&self.table).committed.extend_from_slice(&content.segments);
        content.make_current().map_err(io::Error::other)?;
        let mut table = lock(&self.table);
        table.committed = content.segments.to_vec();
        table.rows.values_mut().for_each(|row| row.is_awaited = false);
        Ok(())
    }
}

/// Maps a full disk to `Ok(false)`, for work that can be postponed.
fn succeeded_unless_full(result: io::Result<()>) -> io::Result<bool> {
    result.map(|()| true).or_else(|error| if is_full(&error) { Ok(false) } else { Err(error) })
}
