//! openraft's log storage on top of the write-ahead log. Recent entries are cached and older ones
//! read on demand. A single writer orders all writes.

use std::fmt;
use std::io;
use std::marker::PhantomData;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, Membership, OptionalSend, RaftLogReader};

use super::encoding::{decode, encode};
use super::log_tail::LogTail;
use super::type_config::{Entry, LogId, MemberNode, TypeConfig, Vote};
use crate::runtime_traits::{Environment, Process};
use crate::storage::{GroupId, LogRecord, LogWriter, RecordKind, RecoveredGroup};
use broker_process::poison_free_lock::lock;

/// The log of one Raft group. Clones share it.
#[derive(Clone)]
pub(super) struct LogStore<E: Environment = Process> {
    group: GroupId,
    writer: LogWriter,
    tail: Arc<Mutex<LogTail>>,
    /// The last entry that is known to be durable.
    durable: Arc<AtomicU64>,
    environment: PhantomData<E>,
}

/// Maximum bytes per read when a partial result is allowed.
const READ_BYTES_MAX: u64 = 4 << 20;

/// Maximum bytes of committed entries that wait to be applied. openraft reads them all into memory.
const UNAPPLIED_BYTES_MAX: u64 = 16 << 20;

/// Read attempts for entries that are concurrently purged or overwritten.
const READ_TRIES: u32 = 8;

impl<E: Environment> LogStore<E> {
    /// Opens the recovered log.
    pub(super) fn open(
        writer: LogWriter,
        group: GroupId,
        recovered: &RecoveredGroup,
    ) -> io::Result<Self> {
        let mut tail = LogTail::default();
        if let Some(vote) = &recovered.vote {
            tail.vote = Some(decode("vote", vote)?);
        }
        if let Some(committed) = &recovered.committed {
            tail.committed = Some(decode("committed log id", committed)?);
        }
        if let Some((_, purged)) = &recovered.purged {
            tail.purged = Some(decode("purged log id", purged)?);
        }
        let cached = writer.cached_bytes_max();
        for (index, payload) in &recovered.entries {
            let payload = match payload {
                Some(payload) => payload.clone(),
                None => read_one(&writer, group, *index)?,
            };
            tail.push(decode("log entry", &payload)?);
            tail.evict(*index, cached);
        }
        let durable = recovered.entries.back().map_or(0, |(index, _)| *index);
        let (tail, durable) = (Arc::new(Mutex::new(tail)), Arc::new(AtomicU64::new(durable)));
        Ok(Self { group, writer, tail, durable, environment: PhantomData })
    }

    /// Whether the node has never voted or written an entry.
    pub(super) fn is_pristine(&self) -> bool {
        let tail = lock(&self.tail);
        tail.vote.is_none() && tail.is_empty() && tail.purged.is_none()
    }

    /// The last membership in the log when it was opened, unless it precedes index `first`.
    pub(super) fn membership_from(&self, first: u64) -> Option<Membership<u64, MemberNode>> {
        lock(&self.tail).membership.clone().filter(|it| it.0 >= first).map(|it| it.1)
    }

    pub(super) fn last_id(&self) -> Option<LogId> {
        let tail = lock(&self.tail);
        tail.last().or(tail.purged)
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        lock(&self.tail).vote
    }

    /// Finds an entry of a current leader that contradicts a committed one.
    pub(super) fn find_conflict(
        &self,
        leader: Vote,
        ids: impl IntoIterator<Item = LogId>,
    ) -> Option<LogId> {
        let tail = lock(&self.tail);
        ids.into_iter().find(|id| Some(leader) >= tail.vote && tail.is_contradicted_by(*id))
    }

    /// Whether an entry was unreadable, which stops Raft.
    pub(super) fn has_read_failed(&self) -> bool {
        lock(&self.tail).has_read_failed
    }

    /// Waits until all earlier log writes are durable.
    pub(super) async fn wait_synced(&self) -> io::Result<()> {
        self.writer.append_durably(Vec::new()).await
    }

    /// Bytes of the commands in the log.
    pub(super) fn bytes(&self) -> u64 {
        lock(&self.tail).bytes()
    }

    /// Whether too many committed entries follow this one.
    pub(super) fn is_far_ahead_of(&self, applied: u64) -> bool {
        let tail = lock(&self.tail);
        let end = tail.committed.map_or(0, |it| it.index + 1);
        tail.end_within_bytes(applied + 1..end, UNAPPLIED_BYTES_MAX) < end
    }

    /// Reads the entries in `range` that exist.
    async fn read(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        self.try_read(range).await.inspect_err(|_| lock(&self.tail).has_read_failed = true)
    }

    async fn try_read(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        for _ in 0..READ_TRIES {
            let (evicted, cached) = lock(&self.tail).find(range.clone());
            let (Some(first), Some(last)) = (evicted.first(), evicted.last()) else {
                return Ok(cached);
            };
            let (writer, group) = (self.writer.clone(), self.group);
            let wanted = first.index..last.index + 1;
            let read = E::blocking(move || writer.read_entries(group, wanted)).await;
            let mut entries = match read {
                Ok(payloads) => decode_all(&payloads)?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
                Err(error) => return Err(error),
            };
            if entries.iter().map(|entry: &Entry| entry.log_id).eq(evicted.iter().copied()) {
                entries.extend(cached);
                return Ok(entries);
            }
        }
        let Range { start, end } = range;
        Err(io::Error::other(format!("cannot find log entries {start} to {end} on disk")))
    }

    fn record(&self, kind: RecordKind, index: u64, payload: Bytes) -> LogRecord {
        LogRecord { group: self.group, kind, index, payload }
    }
}

fn decode_all(payloads: &[Bytes]) -> io::Result<Vec<Entry>> {
    payloads.iter().map(|payload| decode("log entry", payload)).collect()
}

fn read_one(writer: &LogWriter, group: GroupId, index: u64) -> io::Result<Bytes> {
    let mut found = writer.read_entries(group, index..index + 1)?;
    found.pop().ok_or_else(|| io::Error::other(format!("cannot find log entry {index}")))
}

/// Converts range bounds to a half-open index range.
fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index + 1,
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl<E: Environment> RaftLogReader<TypeConfig<E>> for LogStore<E> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + fmt::Debug + OptionalSend,
    {
        self.read(bounds(&range)).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let end = lock(&self.tail).end_within_bytes(start..end, READ_BYTES_MAX);
        self.read(start..end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(lock(&self.tail).vote)
    }
}

impl<E: Environment> RaftLogStorage<TypeConfig<E>> for LogStore<E> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig<E>>> {
        let tail = lock(&self.tail);
        Ok(LogState { last_purged_log_id: tail.purged, last_log_id: tail.last().or(tail.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let record = self.record(RecordKind::Vote, 0, encode(vote)?);
        self.writer.append_durably(vec![record]).await?;
        lock(&self.tail).vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            // No fsync is needed: if the commit index is lost, the leader sends it again.
            self.writer.append_deferred(self.record(RecordKind::Committed, 0, encode(&committed)?));
            lock(&self.tail).committed = Some(committed);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(lock(&self.tail).committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<E>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut records = Vec::with_capacity(entries.len());
        let mut voters = None;
        for entry in &entries {
            if let EntryPayload::Membership(membership) = &entry.payload {
                voters = Some(Vec::from_iter(membership.voter_ids()));
            }
            records.push(self.record(RecordKind::Entry, entry.index(), encode(entry)?));
        }
        if let Some(voters) = voters {
            let checkpoint = self.writer.checkpoint.clone();
            E::blocking(move || checkpoint.set_voters(&voters)).await?;
        }
        let last = entries.last().map_or(0, RaftEntry::index);
        {
            let mut tail = lock(&self.tail);
            for entry in entries {
                debug_assert!(
                    tail.is_empty() || entry.index() == tail.next_index(),
                    "entries leave a hole in the log"
                );
                tail.push(entry);
            }
            tail.evict(self.durable.load(Ordering::Acquire), self.writer.cached_bytes_max());
        }
        let durable = Arc::clone(&self.durable);
        let completion = Box::new(move |result: io::Result<()>| {
            if result.is_ok() {
                durable.fetch_max(last, Ordering::AcqRel);
            }
            callback.io_completed(result);
        });
        self.writer.append(records, completion).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let first_dropped = last.map_or(0, |last| last.index + 1);
        lock(&self.tail).drop_from(first_dropped);
        let record = self.record(RecordKind::Truncate, first_dropped, Bytes::new());
        self.writer.append_durably(vec![record]).await?;
        // Truncated indexes may be rewritten, and are then not yet durable.
        self.durable.fetch_min(first_dropped.saturating_sub(1), Ordering::AcqRel);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let record = self.record(RecordKind::Purge, upto.index, encode(&upto)?);
        lock(&self.tail).purge(upto);
        // After a crash during a rotation, the vote is only in a segment that this may delete.
        let vote = lock(&self.tail).vote.as_ref().map(encode).transpose()?;
        let vote = vote.map(|vote| self.record(RecordKind::Vote, 0, vote));
        self.writer.append_durably(vote.into_iter().chain([record]).collect()).await
    }
}

#[cfg(test)]
#[path = "log_store_test.rs"]
mod tests;
