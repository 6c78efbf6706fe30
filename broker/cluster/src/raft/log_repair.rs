//! Rewrites a damaged Raft log from its intact records, at startup. IO. See ADR 26.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use broker_core::cluster_state::{ClusterState, Command, CommandBatch};
use broker_core::state::LogGap;
use openraft::entry::RaftEntry;
use openraft::{EntryPayload, Membership};

use super::RaftConfig;
use super::encoding::{Layout, LogIdForm, decode, encode};
use super::open_storage::index_after;
use super::type_config::{Entry, LogId, MemberNode, SnapshotMeta, StoredMembership, Vote};
use crate::storage::{
    Copies, DataDirectory, GroupId, LogPosition, LogRecord, LogRewrite, Marker, NewLog, RecordKind,
    RepairedLog, Salvaged, SnapshotStore, into_io, salvage,
};
use crate::storage_health::Part;

/// More entries than a checkpoint can lag behind the log.
const UNRECORDED_MAX: u64 = 1 << 20;

/// A cluster time, and its offset from Unix time if an earlier time mark is in the log.
type Time = (u64, Option<i64>);

/// The intact part of a log, after its snapshot.
#[derive(Default)]
struct LogScan {
    entries: BTreeMap<u64, (LogPosition, LogId)>,
    vote: Option<Vote>,
    committed: Option<LogId>,
    end: LogPosition,
    /// Whether entries that the checkpoint does not record may be missing at the end.
    is_end_unknown: bool,
}

impl LogScan {
    /// A gap may hide a truncation, so only a log with a single author continues after one.
    fn scan(directory: &DataDirectory, base: Option<LogId>, skips_gaps: bool) -> io::Result<Self> {
        let expected = directory.checkpoint.get(Clone::clone);
        let mut this = Self { vote: decode("vote", &expected.vote).ok(), ..Self::default() };
        let (mut has_gap, mut highest) = (false, expected.log_next.max(index_after(base)));
        let is_clean = salvage(&directory.log_path(), |Salvaged { record, end, follows_gap }| {
            // Damage to entries that the snapshot covers is harmless.
            has_gap |= follows_gap && (skips_gaps || !this.entries.is_empty());
            this.end = end;
            let LogRecord { kind, index, payload, .. } = record;
            // After a gap, a payload that resembles a frame must not replace committed entries.
            let plausible = index_after(this.committed)..highest + UNRECORDED_MAX;
            match kind {
                RecordKind::Vote => {
                    let vote = decode("vote", &payload).ok();
                    this.vote = if vote > this.vote { vote } else { this.vote };
                }
                _ if has_gap && !(skips_gaps && plausible.contains(&index)) => {}
                RecordKind::Committed if !has_gap => this.committed = decode("id", &payload).ok(),
                RecordKind::Entry | RecordKind::Truncate => {
                    highest = highest.max(index);
                    drop(this.entries.split_off(&index));
                    let id = decode::<LogId>("entry", &payload).ok().filter(|id| id.index == index);
                    let id = id.filter(|id| Some(*id) > base && index >= index_after(base));
                    this.entries.extend(id.map(|id| (index, (end, id))));
                }
                RecordKind::Committed | RecordKind::Purge => {}
            }
            Ok(())
        })?;
        this.is_end_unknown = !is_clean && this.end >= expected.log_end;
        Ok(this)
    }

    /// Reads the entries again, because they may not fit in memory.
    fn read(
        &self,
        directory: &DataDirectory,
        mut visit: impl FnMut(Salvaged) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut wanted = self.entries.values().peekable();
        salvage(&directory.log_path(), |found| {
            wanted.next_if(|(end, _)| *end == found.end).map_or(Ok(()), |_| visit(found))
        })?;
        wanted.next().map_or(Ok(()), |_| Err(io::Error::other("the log changed during its repair")))
    }

    /// The vote is uncommitted, so that a former leader must be elected again.
    fn finish(
        &self,
        log: RepairedLog<'_>,
        last: Option<LogId>,
        committed: Option<LogId>,
    ) -> io::Result<()> {
        let voted = self.vote.map_or((1, 0), |it| (it.leader_id.term, it.leader_id.voted_for));
        let vote = Vote::new(voted.0.max(term_of(last)), voted.1);
        let mut hard_state = vec![record(RecordKind::Vote, 0, &vote)?];
        hard_state.extend(committed.map(|id| record(RecordKind::Committed, 0, &id)).transpose()?);
        log.finish(hard_state)
    }

    fn begin<'a>(
        &self,
        directory: &'a DataDirectory,
        base: Option<LogId>,
        is_in_place: bool,
    ) -> io::Result<RepairedLog<'a>> {
        let first = self.entries.values().next().map(|((sequence, _), _)| *sequence);
        let mut log = match is_in_place {
            true => RepairedLog::InPlace(LogRewrite::begin(directory, first)?),
            false => RepairedLog::New(Box::new(NewLog::begin(directory)?)),
        };
        base.map_or(Ok(()), |id| log.push(record(RecordKind::Purge, id.index, &id)?))?;
        Ok(log)
    }
}

pub(super) fn record(kind: RecordKind, index: u64, value: &impl Layout) -> io::Result<LogRecord> {
    Ok(LogRecord { group: GroupId::META, kind, index, payload: encode(value)? })
}

fn term_of(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.leader_id.term)
}

/// For a cluster member: keeps the entries before the damage. The leader resends the rest.
pub(super) fn keep_prefix(directory: &DataDirectory, base: Option<LogId>) -> io::Result<()> {
    directory.set_rebuilding(true)?;
    let mut scan = LogScan::scan(directory, base, false)?;
    let mut expected = index_after(base)..;
    scan.entries.retain(|index, _| expected.next() == Some(*index));
    let mut log = scan.begin(directory, base, false)?;
    scan.read(directory, |found| log.push(found.record))?;
    let is_kept = |id: &LogId| scan.entries.get(&id.index).is_some_and(|kept| kept.1 == *id);
    let last = scan.entries.values().next_back().map(|(_, id)| *id);
    scan.finish(log, last.or(base), scan.committed.filter(is_kept))
}

/// For the only voter: keeps every intact entry, and reports the others as lost.
pub(super) fn keep_intact_entries(
    directory: &DataDirectory,
    mut base: Option<LogId>,
    config: &RaftConfig,
) -> io::Result<()> {
    let (scan, first) = (LogScan::scan(directory, base, true)?, index_after(base));
    let copied = Copies::new(directory).read_entries();
    let copied_from = copied.complete_from.unwrap_or(u64::MAX);
    let copied_to = copied.records.last().map_or(copied_from, |last| last.index + 1);
    let copies = copied.records.into_iter().filter(|record| record.index >= first);
    let (copies, summaries): (BTreeMap<_, _>, BTreeMap<_, _>) =
        copies.map(|it| (it.index, it)).partition(|(_, it)| it.kind == RecordKind::Entry);
    let intact: BTreeSet<u64> = scan.entries.keys().chain(copies.keys()).copied().collect();
    let expected = directory.checkpoint.get(Clone::clone);
    let last = intact.last().max(summaries.keys().next_back());
    let end = last.map_or(first, |last| last + 1).max(expected.log_next).max(1);
    let (lost, open_end) = (gaps(first..end, &intact), scan.is_end_unknown.then_some(end));
    let uncopied = [0..copied_from, copied_to..expected.configuration_next.unwrap_or(u64::MAX)];
    let mut missing = lost.iter().cloned().chain(open_end.map(|end| end..u64::MAX));
    let has_records =
        missing.all(|gap| uncopied.iter().all(|it| it.start.max(gap.start) >= it.end.min(gap.end)));
    if !has_records && !directory.has_marker(Marker::AcceptRecordLoss) {
        return Err(io::Error::other(format!(
            "changes to users, ACLs or revocations may be lost with both their copies: restore a \
             backup, or create the file {} to start without them",
            directory.marker_path(Marker::AcceptRecordLoss).display()
        )));
    }
    let (this, _, name) = expected.identity.unwrap_or_default();
    let nodes = BTreeMap::from([(this, MemberNode { name })]);
    let alone = Membership::new(vec![BTreeSet::from([this])], nodes).map_err(io::Error::other)?;
    if let Some(gap) = lost.first().filter(|gap| gap.start == 0) {
        base = Some(write_empty_snapshot(directory, gap.end - 1, alone.clone(), config)?);
    }
    let mut filler = GapFiller {
        marked: LogRewrite::was_interrupted(directory).then(BTreeSet::new),
        log: scan.begin(directory, base, LogRewrite::is_needed(directory, copied.bytes)?)?,
        copies,
        summaries,
        uncopied,
        config,
        last: base,
        has_gap: false,
        times: [(0, None); 2],
        offset: None,
    };
    scan.read(directory, |found| filler.copy_through(&found))?;
    filler.log.advance(u64::MAX)?;
    // The marker also stands for any unrecorded entries, such as a PUBREL.
    filler.fill_gap(end + u64::from(scan.is_end_unknown))?;
    if filler.has_gap {
        filler.write_gap_marker(LogGap::End)?;
    }
    if config.is_standalone {
        // The node ID is new if it was lost too.
        filler.push(&Entry::new_membership(filler.next_id()?, alone))?;
    }
    let lost = gaps(first..end, &(&intact - &filler.marked.unwrap_or_default()));
    if !lost.is_empty() || open_end.is_some() {
        let mut indexes = lost.iter().cloned().flatten().chain(open_end);
        let content =
            lost_content(has_records, indexes.all(|it| filler.summaries.contains_key(&it)));
        let detail = describe_loss(&lost, open_end, filler.times, content);
        directory.health.report_loss(Part::Log, "", &detail);
    }
    scan.finish(filler.log, filler.last, filler.last)?;
    directory.health.report_repaired(Part::Log, "");
    Ok(())
}

fn gaps(all: Range<u64>, present: &BTreeSet<u64>) -> Vec<Range<u64>> {
    let starts = [all.start].into_iter().chain(present.iter().map(|index| index + 1));
    let gaps = starts.zip(present.iter().copied().chain([all.end]));
    gaps.map(|(start, end)| start..end).filter(|gap| !gap.is_empty()).collect()
}

/// Only a summary proves that an entry changed no session.
const fn lost_content(has_records: bool, has_summaries: bool) -> &'static str {
    match (has_records, has_summaries) {
        (true, true) => "messages and acknowledgements, but no users or ACLs",
        (true, false) => "messages, sessions or subscriptions, but no users or ACLs",
        (false, _) => "messages, sessions and records that no policy file defines",
    }
}

fn describe_loss(
    lost: &[Range<u64>],
    open_end: Option<u64>,
    times: [Time; 2],
    content: &str,
) -> String {
    let ranges = lost.iter().map(|gap| format!("{} to {}", gap.start, gap.end - 1));
    let ranges: Vec<_> = ranges.chain(open_end.map(|end| format!("any from {end} on"))).collect();
    let [after, before] = [(times[0], "the last snapshot"), (times[1], "this start")].map(
        |(time, bound)| match time {
            (0, _) => bound.to_owned(),
            (at, Some(offset)) => format!("Unix time {} ms", at.saturating_add_signed(offset)),
            (at, None) => format!("cluster time {at} ms"),
        },
    );
    let count: u64 = lost.iter().map(|gap| gap.end - gap.start).sum();
    format!(
        "{count} Raft log entries written between {after} and {before}, with {content}: {}",
        ranges.join(", ")
    )
}

/// Writes a log in which copies or markers replace the lost ones.
struct GapFiller<'a> {
    log: RepairedLog<'a>,
    /// After an interrupted repair, the entries that it had already replaced with markers.
    marked: Option<BTreeSet<u64>>,
    copies: BTreeMap<u64, LogRecord>,
    summaries: BTreeMap<u64, LogRecord>,
    /// The indexes at which a configuration change may lack a copy.
    uncopied: [Range<u64>; 2],
    config: &'a RaftConfig,
    last: Option<LogId>,
    has_gap: bool,
    /// The offset in the latest time mark.
    offset: Option<i64>,
    /// The latest time before the first lost entry, and the earliest after the last; or 0.
    times: [Time; 2],
}

impl GapFiller<'_> {
    /// Writes the log up to and including an intact entry.
    fn copy_through(&mut self, Salvaged { record, end, .. }: &Salvaged) -> io::Result<()> {
        self.log.advance(end.0)?;
        self.fill_gap(record.index)?;
        self.inspect_record(record)?;
        self.fill_gap(record.index + 1)
    }

    fn inspect_record(&mut self, record: &LogRecord) -> io::Result<()> {
        let Ok(entry) = decode::<Entry>("log entry", &record.payload) else { return Ok(()) };
        let mut needs_copy = matches!(entry.payload, EntryPayload::Membership(_));
        if let EntryPayload::Normal(batch) = &entry.payload {
            for command in batch.decode().map_err(io::Error::other)?.1 {
                if self.has_gap && command == Command::LogGap(LogGap::End) {
                    // The end of an earlier repair, which renumbered messages.
                    return self.write_gap_marker(LogGap::Lost(Default::default()));
                }
                if let (Command::LogGap(LogGap::Lost(_)), Some(marked)) =
                    (&command, &mut self.marked)
                {
                    (self.has_gap, self.times[1]) = (true, (0, None));
                    marked.insert(record.index);
                }
                needs_copy |= command.changes_configuration();
                if let Command::MarkTime(mark) = &command {
                    self.offset = Some(mark.offset);
                }
                if let Command::Sessions(batch) = command
                    && self.times[1].0 == 0
                {
                    self.times[usize::from(self.has_gap)] = (batch.now.0, self.offset);
                }
            }
        }
        // Without a copy it was never acknowledged, or is a payload that resembles a frame.
        let may_lack_copy = self.uncopied.iter().any(|range| range.contains(&record.index));
        let is_suspect = needs_copy && self.has_gap && !may_lack_copy;
        let has_copy = self.copies.contains_key(&record.index);
        if is_suspect || has_copy { Ok(()) } else { self.push(&entry) }
    }

    fn fill_gap(&mut self, end: u64) -> io::Result<()> {
        for index in index_after(self.last)..end {
            if let Some(copy) = self.copies.remove(&index) {
                self.push(&decode("log entry", &copy.payload)?)?;
            } else {
                (self.has_gap, self.times[1]) = (true, (0, None));
                let summary = self.summaries.get(&index);
                let summary = summary.and_then(|it| postcard::from_bytes(&it.payload).ok());
                self.write_gap_marker(LogGap::Lost(summary.unwrap_or_default()))?;
            }
        }
        Ok(())
    }

    fn write_gap_marker(&mut self, gap: LogGap) -> io::Result<()> {
        let command = Command::LogGap(gap).encode().map_err(io::Error::other)?;
        let batch = CommandBatch::new(self.config.retained_limits, [&command]);
        self.push(&Entry { log_id: self.next_id()?, payload: EntryPayload::Normal(batch) })
    }

    fn next_id(&self) -> io::Result<LogId> {
        LogId::from_form(LogIdForm::new(term_of(self.last).max(1), index_after(self.last)))
    }

    fn push(&mut self, entry: &Entry) -> io::Result<()> {
        self.last = Some(entry.log_id);
        self.log.push(record(RecordKind::Entry, entry.index(), entry)?)
    }
}

/// Stands in for a lost snapshot that ended at `index`.
fn write_empty_snapshot(
    directory: &DataDirectory,
    index: u64,
    membership: Membership<u64, MemberNode>,
    config: &RaftConfig,
) -> io::Result<LogId> {
    let id = LogId::from_form(LogIdForm::new(1, index))?;
    let last_membership = StoredMembership::new(Some(id), membership);
    let meta = encode(&SnapshotMeta { last_log_id: Some(id), last_membership })?;
    let level = Command::RaiseFeatureLevel { level: config.feature_level_max }.encode();
    let batch = CommandBatch::new(config.retained_limits, [&level.map_err(io::Error::other)?]);
    let mut state = ClusterState::default();
    state.apply(index, &batch).map_err(io::Error::other)?;
    let detail = format!("all state up to Raft log entry {index}");
    directory.health.report_loss(Part::Snapshot, SnapshotStore::FILE_NAME, &detail);
    directory.quarantine(&directory.segments_path())?;
    directory.segments_path().create_dir()?;
    let store = SnapshotStore::new(&directory.snapshots_path());
    let mut file = store.begin(GroupId::META, &meta).map_err(into_io)?;
    state.snapshot().write(&mut file).map_err(io::Error::other)?;
    file.finish().and_then(|content| content.make_current()).map_err(into_io)?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_dated_in_unix_time_only_where_the_offset_is_known() {
        let detail = describe_loss(&[], Some(4), [(100, None), (200, Some(-30))], "");
        assert!(detail.contains("between cluster time 100 ms and Unix time 170 ms"), "{detail}");
    }
}
