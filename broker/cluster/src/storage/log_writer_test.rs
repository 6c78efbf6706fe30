//! Tests that records are reported as durable only after a successful fsync.

use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use bytes::Bytes;

use super::super::File;
use super::super::log_record_format::{RecordKind, frame_at};
use super::super::log_segment::{
    SEGMENT_HEADER_BYTES, create_segment, segment_bytes, segment_path,
};
use super::*;

const DEADLINE: Duration = Duration::from_secs(20);
/// Far more than a test sends.
const QUEUE: usize = 16;

/// A disk that reports each sync and blocks until the test supplies the result.
#[derive(Debug)]
struct SlowDisk {
    asked: SyncSender<()>,
    answer: Mutex<Receiver<io::Result<()>>>,
}

impl File for SlowDisk {
    fn read_exact_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn size(&self) -> io::Result<u64> {
        unreachable!()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let _ = self.asked.send(());
        lock(&self.answer).recv_timeout(DEADLINE).map_err(io::Error::other)?
    }
}

fn start(file: impl File + 'static, directory: &Path) -> LogWriter {
    let directory = DiskPath::from(directory);
    LogWriter::start(SegmentFile::with_file(Box::new(file), &directory), &directory).unwrap()
}

/// A writer on a slow disk, with the channels for sync requests and results.
fn writer() -> (LogWriter, Receiver<()>, SyncSender<io::Result<()>>) {
    let ((asked, was_asked), (answers, answer)) = (sync_channel(QUEUE), sync_channel(QUEUE));
    let disk = SlowDisk { asked, answer: Mutex::new(answer) };
    (start(disk, Path::new("")), was_asked, answers)
}

/// Appends a record, and returns the receiver of its result.
fn append(writer: &LogWriter, index: u64) -> Receiver<io::Result<()>> {
    let (sender, receiver) = sync_channel(QUEUE);
    let payload = Bytes::from_static(b"x");
    let record = LogRecord { group: GroupId::META, kind: RecordKind::Entry, index, payload };
    let completion = Box::new(move |result| {
        let _ = sender.send(result);
    });
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(writer.append(vec![record], completion)).unwrap();
    receiver
}

#[test]
fn a_record_counts_as_durable_when_the_disk_has_synced_it_and_not_before() {
    let (writer, was_asked, answers) = writer();
    let first = append(&writer, 1);
    was_asked.recv_timeout(DEADLINE).expect("the disk is asked to sync");
    // Records appended during a sync wait for the next one.
    let second = append(&writer, 2);
    assert!(first.try_recv().is_err() && second.try_recv().is_err());
    answers.send(Ok(())).unwrap();
    first.recv_timeout(DEADLINE).unwrap().unwrap();
    was_asked.recv_timeout(DEADLINE).expect("the disk is asked to sync once more");
    assert!(second.try_recv().is_err());
    answers.send(Ok(())).unwrap();
    second.recv_timeout(DEADLINE).unwrap().unwrap();
    assert_eq!(writer.stats().syncs.load(Ordering::Relaxed), 2);
}

#[test]
fn any_completed_sync_counts_as_progress_while_an_append_is_pending() {
    let (writer, was_asked, answers) = writer();
    assert_eq!(writer.pending_progress(), None);
    let pending = append(&writer, 1);
    was_asked.recv_timeout(DEADLINE).unwrap();
    let before = writer.pending_progress().unwrap();
    let directory = tempfile::tempdir().unwrap();
    DiskPath::from(directory.path()).join("segment").sync_parent().unwrap();
    assert!(writer.pending_progress().unwrap() > before);
    answers.send(Ok(())).unwrap();
    pending.recv_timeout(DEADLINE).unwrap().unwrap();
    assert_eq!(writer.pending_progress(), None);
}

#[test]
fn nothing_becomes_durable_after_a_single_disk_failure() {
    let (writer, was_asked, answers) = writer();
    let first = append(&writer, 1);
    was_asked.recv_timeout(DEADLINE).unwrap();
    let second = append(&writer, 2);
    answers.send(Err(io::Error::other("the disk is gone"))).unwrap();
    for waiting in [first, second] {
        let error = waiting.recv_timeout(DEADLINE).unwrap().unwrap_err();
        assert!(error.to_string().contains("the disk is gone"), "{error}");
    }
    assert_eq!(writer.stats().syncs.load(Ordering::Relaxed), 0);
}

/// A disk that can run out of space or fail to sync.
#[derive(Debug, Clone, Default)]
struct FullDisk {
    state: Arc<Mutex<DiskState>>,
}

#[derive(Debug, Default)]
struct DiskState {
    is_full: bool,
    is_failing: bool,
    /// Bytes at their offsets, as they were written last.
    written: BTreeMap<u64, Vec<u8>>,
    refused: u32,
    syncs: u32,
}

impl File for FullDisk {
    fn read_exact_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn size(&self) -> io::Result<u64> {
        unreachable!()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = lock(&self.state);
        if state.is_full {
            state.refused += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.written.insert(offset, bytes.to_vec());
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = lock(&self.state);
        state.syncs += 1;
        match state.is_failing {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }
}

impl FullDisk {
    fn writer(&self) -> LogWriter {
        start(self.clone(), Path::new(""))
    }

    fn set_full(&self, is_full: bool) {
        lock(&self.state).is_full = is_full;
    }
}

#[test]
fn a_full_disk_confirms_nothing_and_pending_records_are_written_once_space_is_free() {
    let disk = FullDisk::default();
    let writer = disk.writer();
    append(&writer, 1).recv_timeout(DEADLINE).unwrap().unwrap();
    disk.set_full(true);
    let second = append(&writer, 2);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let low = |is_low: bool| {
        let mut watch = writer.watch_disk_low();
        let changed = async { watch.wait_for(|low| *low == is_low).await.map(|_| ()) };
        runtime.block_on(async { tokio::time::timeout(DEADLINE, changed).await }).unwrap().unwrap();
    };
    low(true);
    let third = append(&writer, 3);
    assert!(second.try_recv().is_err() && third.try_recv().is_err());
    assert_eq!(lock(&disk.state).syncs, 1, "what was not written is not synced");
    disk.set_full(false);
    for waiting in [second, third] {
        waiting.recv_timeout(DEADLINE).unwrap().unwrap();
    }
    append(&writer, 4).recv_timeout(DEADLINE).unwrap().unwrap();
    low(false);
    let state = lock(&disk.state);
    assert!(state.refused > 0);
    // The records are contiguous, each in its own batch, with no gap in the numbering.
    let mut next = SEGMENT_HEADER_BYTES;
    for (batch, (offset, bytes)) in (1..).zip(&state.written) {
        assert_eq!(*offset, next);
        let frame = frame_at(1, &Bytes::from(bytes.clone()), 0).unwrap();
        assert_eq!(frame.batch, batch);
        next += bytes.len() as u64;
    }
    assert_eq!(state.written.len(), 4);
}

#[test]
fn a_failed_sync_is_not_retried_even_if_the_disk_was_full() {
    let disk = FullDisk::default();
    let writer = disk.writer();
    lock(&disk.state).is_failing = true;
    let error = append(&writer, 1).recv_timeout(DEADLINE).unwrap().unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    lock(&disk.state).is_failing = false;
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let refused = runtime.block_on(writer.append_durably(Vec::new())).unwrap_err();
    assert!(refused.to_string().contains("an earlier log write failed"), "{refused}");
    let state = lock(&disk.state);
    assert_eq!((state.syncs, state.written.len()), (1, 1));
}

#[test]
fn a_log_on_a_full_disk_can_be_closed() {
    let disk = FullDisk::default();
    let writer = disk.writer();
    disk.set_full(true);
    let waiting = append(&writer, 1);
    writer.close();
    waiting.recv_timeout(DEADLINE).unwrap().unwrap_err();
}

#[test]
fn waiting_for_disk_space_is_excluded_from_sync_latency_and_free_space_is_still_polled() {
    let (disk, directory) = (FullDisk::default(), tempfile::tempdir().unwrap());
    disk.set_full(true);
    let writer = start(disk.clone(), directory.path());
    let waiting = append(&writer, 1);
    let started = Instant::now();
    // The writer pauses once between attempts.
    while lock(&disk.state).refused < 4 {
        assert!(started.elapsed() < DEADLINE);
        std::thread::yield_now();
    }
    assert!(writer.free_bytes().is_some());
    disk.set_full(false);
    waiting.recv_timeout(DEADLINE).unwrap().unwrap();
    let times = writer.stats().sync.snapshot();
    assert_eq!(times.count, 1);
    assert!(Duration::from_micros(times.sum_micros) < 3 * FULL_PAUSE, "{times:?}");
}

#[test]
fn a_stale_segment_is_detected_although_a_crash_has_left_an_empty_one_after_it() {
    let folder = tempfile::tempdir().unwrap();
    let root = DiskPath::from(folder.path());
    let log = root.join("log");
    std::fs::create_dir(log.path()).unwrap();
    let open = || LogWriter::open_checked(&log, Checkpoint::load(&root), false).map(|it| it.0);
    let (writer, first) = (open().unwrap(), segment_path(&log, 1));
    append(&writer, 0).recv().unwrap().unwrap();
    let stale = first.read().unwrap();
    append(&writer, 1).recv().unwrap().unwrap();
    drop(writer);
    create_segment(&log, 2, segment_bytes(&log), None).unwrap();
    drop(open().unwrap());
    std::fs::write(first.path(), stale).unwrap();
    assert!(matches!(open(), Err(LogError::Damaged { .. })));
}
