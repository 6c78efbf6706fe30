//! The manifest of message segments that a snapshot references. IO.
//!
//! Such a snapshot contains `[state][manifest as postcard][u64 manifest length]`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::cluster_state::StateSnapshot;
use broker_core::message_store::{Block, FileRange, Placement, is_damage};
use broker_process::sync::lock;
use serde::{Deserialize, Serialize};

use super::compaction::{Usage, choose};
use super::table::Segment;
use super::{DAMAGE_SEEN, SegmentDamaged, SegmentRef, Segments};
use crate::storage::{NewSnapshot, SnapshotContent, into_io, is_full};

#[derive(Default, Serialize, Deserialize)]
struct Manifest {
    /// The required length of each segment.
    segments: BTreeMap<u64, u64>,
    /// Segments that may still contain erased messages.
    tainted: BTreeSet<u64>,
    /// Segment and offset of each block, in the order that message references index them.
    blocks: Vec<(u64, u64)>,
}

/// The store's position when the state was copied.
#[derive(Debug, Clone, Copy)]
pub struct Watermark {
    spilled_bytes: u64,
    erasures: u64,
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
        let listing = postcard::from_bytes(&content.read(start, bytes as usize)?);
        Ok(Some((listing.map_err(io::Error::other)?, content.front(start))))
    }
}

impl Segments {
    /// Call when copying the state for a snapshot.
    #[must_use]
    pub fn moment(&self) -> Watermark {
        self.is_snapshot_asked.store(false, Relaxed);
        let spilled_bytes = self.stats.spilled_bytes.load(Relaxed);
        Watermark { spilled_bytes, erasures: self.erasures.load(Relaxed) }
    }

    /// Writes a snapshot, and makes all its messages durable. Only one may be under way.
    pub fn write_snapshot(
        &self,
        state: &StateSnapshot,
        moment: Watermark,
        mut file: Box<dyn NewSnapshot>,
    ) -> io::Result<SnapshotContent> {
        let mut suspects = std::mem::take(&mut *lock(&self.suspects));
        if !suspects.is_empty() {
            lock(&self.table).active.take_if(|active| suspects.contains(active));
            state.check_streams(&suspects);
        }
        let blocks = state.write_local(&mut file)?;
        self.check_blocks(&blocks, &mut suspects);
        let (mut sparse, has_more) = self.sparse(&blocks, moment);
        sparse.append(&mut suspects);
        // This also frees an earlier snapshot that messages are read from.
        let is_outside = |block: &Block| {
            block.placement().is_none() && (state.has_links() || !block.is_in_memory())
        };
        let moved = self.move_blocks(&blocks, is_outside);
        let has_room = if state.has_links() { moved.map(|()| true) } else { had_room(moved) }?;
        let is_sparse =
            |block: &Block| block.placement().is_some_and(|at| sparse.contains(&at.segment));
        let has_room = has_room && had_room(self.move_blocks(&blocks, is_sparse))?;
        self.is_compacting.store(has_more && has_room && state.has_links(), Relaxed);
        if state.has_links() {
            let listing = postcard::to_stdvec(&self.list(&blocks)?).map_err(io::Error::other)?;
            file.write_all(&listing)?;
            file.write_all(&(listing.len() as u64).to_le_bytes())?;
        }
        self.complete(file.finish().map_err(into_io)?)
    }

    /// Seals and returns the segments to compact, and whether more remain.
    fn sparse(&self, blocks: &[Arc<Block>], moment: Watermark) -> (BTreeSet<u64>, bool) {
        let mut table = lock(&self.table);
        let mut alive = BTreeMap::<u64, u64>::new();
        for block in blocks {
            if let Some(Placement { segment, extent }) = block.placement() {
                *alive.entry(segment).or_default() +=
                    extent.end - extent.start - block.dead_bytes();
            }
        }
        let is_erased = std::mem::replace(&mut table.erasures, moment.erasures) != moment.erasures;
        let usage = table.rows.iter_mut().map(|(&id, row)| {
            let alive = alive.get(&id).copied().unwrap_or(0);
            row.is_tainted = (row.is_tainted || is_erased) && alive < row.bytes;
            // The state copy does not cover data written after it was taken.
            let known = row.begun_at.map_or(u64::MAX, |at| moment.spilled_bytes.saturating_sub(at));
            Usage { id, bytes: row.bytes.min(known), alive, is_tainted: row.is_tainted }
        });
        let (sparse, has_more) = choose(usage.collect(), self.segment_bytes);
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
                && let Err(error) = table.take_block(block, self.segment_bytes)
            {
                let is_unreadable = |_: &Placement| block.check().is_err_and(|it| is_damage(&it));
                self.suspect(block.placement().filter(is_unreadable).ok_or(error)?.segment);
            }
        }
        Ok(())
    }

    fn list(&self, blocks: &[Arc<Block>]) -> io::Result<Manifest> {
        let mut listing = Manifest::default();
        for block in blocks {
            let Placement { segment, extent } = block.placement().ok_or(io::ErrorKind::NotFound)?;
            let bytes = listing.segments.entry(segment).or_default();
            *bytes = extent.end.max(*bytes);
            listing.blocks.push((segment, extent.start));
        }
        let mut table = lock(&self.table);
        listing.tainted.extend(listing.segments.keys().filter(|id| table.row(**id).is_tainted));
        Ok(listing)
    }

    /// Attaches and syncs a snapshot's segments. Fails if any is incomplete on this node.
    pub fn complete(&self, mut content: SnapshotContent) -> io::Result<SnapshotContent> {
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

    /// Like [`Self::complete`], for the snapshot found at startup.
    pub fn recover(&self, content: SnapshotContent) -> io::Result<SnapshotContent> {
        let Some((listing, _)) = Manifest::read(content.range())? else { return Ok(content) };
        for (id, bytes) in listing.segments {
            lock(&self.table).adopt(id, bytes)?;
        }
        let content = self.complete(content)?;
        self.commit(&content)?;
        if lock(&self.table).rows.contains_key(&DAMAGE_SEEN) {
            content.segments.iter().try_for_each(SegmentRef::check)?;
        }
        Ok(content)
    }

    /// The state of a complete snapshot. Its messages stay in their files.
    pub fn read_state(&self, content: &SnapshotContent) -> io::Result<StateSnapshot> {
        let Some((listing, state)) = Manifest::read(content.range())? else {
            return StateSnapshot::read(content.range()).map_err(io::Error::other);
        };
        let mut damage = None;
        let open = |&(id, offset): &(u64, u64)| {
            let bytes = listing.segments.get(&id).copied().unwrap_or(0);
            match self.open_block(id, bytes, offset) {
                Err(error) if is_damage(&error) => {
                    damage.get_or_insert(SegmentDamaged { id, offset });
                    self.suspect(id);
                    Ok(Block::missing())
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
        content.replace_earlier().map_err(io::Error::other)?;
        let mut table = lock(&self.table);
        table.committed = content.segments.to_vec();
        table.rows.values_mut().for_each(|row| row.is_awaited = false);
        Ok(())
    }
}

/// Maps a full disk to `Ok(false)`, for work that can be postponed.
fn had_room(result: io::Result<()>) -> io::Result<bool> {
    result.map(|()| true).or_else(|error| if is_full(&error) { Ok(false) } else { Err(error) })
}

pub(super) fn as_damage(error: io::Error, id: u64, offset: u64) -> io::Error {
    match is_damage(&error) {
        true => io::Error::other(SegmentDamaged { id, offset }),
        false => error,
    }
}
