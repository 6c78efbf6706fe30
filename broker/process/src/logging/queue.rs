//! The bounded queue between logging threads and the log writer.

use std::io;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::poison_free_lock::lock;

/// Maximum queued bytes. Excess lines are dropped and counted.
const QUEUE_BYTES_MAX: usize = 1 << 20;

/// Extra capacity for errors, so that a flood of lower-level lines cannot displace them.
const ERROR_BYTES_MAX: usize = 128 << 10;

/// Separate capacity for audit lines, since one change can produce thousands.
const AUDIT_BYTES_MAX: usize = 16 << 20;

/// Buffer capacity retained while idle.
const IDLE_BYTES_MAX: usize = 4 << 10;

/// Log lines in a contiguous buffer.
#[derive(Debug, Default)]
pub(super) struct Lines {
    bytes: Vec<u8>,
    /// Each line's end offset and level.
    ends: Vec<(usize, Level)>,
}

impl Lines {
    const EMPTY: Self = Self { bytes: Vec::new(), ends: Vec::new() };

    fn push(&mut self, line: &[u8], level: Level) {
        self.bytes.extend_from_slice(line);
        self.ends.push((self.bytes.len(), level));
    }

    /// Each line, with its newline.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], Level)> {
        let starts = std::iter::once(0).chain(self.ends.iter().map(|(end, _)| *end));
        starts.zip(&self.ends).map(|(start, (end, level))| (&self.bytes[start..*end], *level))
    }

    /// Yields chunks of whole lines, up to `bytes` but at least one line, with their line counts.
    pub(super) fn chunks(&self, bytes: usize) -> impl Iterator<Item = (&[u8], u64)> {
        let (mut start, mut next) = (0, 0);
        std::iter::from_fn(move || {
            let rest = self.ends.get(next..).filter(|rest| !rest.is_empty())?;
            let count = rest.iter().take_while(|(end, _)| end - start <= bytes).count().max(1);
            let from = mem::replace(&mut start, rest[count - 1].0);
            next += count;
            Some((&self.bytes[from..start], count as u64))
        })
    }

    /// Clears the lines and releases excess capacity.
    fn clear(&mut self) {
        if self.bytes.capacity() > IDLE_BYTES_MAX {
            return *self = Self::EMPTY;
        }
        self.bytes.clear();
        self.ends.clear();
    }
}

/// Instructions that accompany a batch of lines to the writer.
#[derive(Debug, Default)]
pub(super) struct WriterJob {
    /// Lines dropped since the previous batch.
    pub(super) dropped: u64,
    /// Whether to reopen the log file after this batch.
    pub(super) reopen: bool,
}

struct Waiting {
    lines: Lines,
    /// Bytes of queued audit lines.
    audit_bytes: usize,
    job: WriterJob,
    /// Whether the writer is processing a batch.
    is_writing: bool,
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.lines.ends.is_empty() && self.job.dropped == 0 && !self.job.reopen
    }
}

/// Pending log lines. Producers block only for a memory copy.
pub(super) struct Queue {
    waiting: Mutex<Waiting>,
    /// Wakes the writer.
    work: Condvar,
    /// Wakes threads that wait for a flush.
    done: Condvar,
    /// Increases whenever the output accepts data.
    progress: AtomicU64,
}

impl Queue {
    pub(super) const fn new() -> Self {
        let job = WriterJob { dropped: 0, reopen: false };
        let waiting = Waiting { lines: Lines::EMPTY, audit_bytes: 0, job, is_writing: false };
        Self {
            waiting: Mutex::new(waiting),
            work: Condvar::new(),
            done: Condvar::new(),
            progress: AtomicU64::new(0),
        }
    }

    fn push(&self, line: &[u8], level: Level) {
        let beyond = if level == Level::ERROR { ERROR_BYTES_MAX } else { 0 };
        self.update_and_wake(|waiting| {
            let bytes = waiting.lines.bytes.len() - waiting.audit_bytes;
            if bytes + line.len() > QUEUE_BYTES_MAX + beyond {
                waiting.job.dropped += 1;
            } else {
                waiting.lines.push(line, level);
            }
        });
    }

    fn push_audit(&self, line: &[u8]) {
        self.update_and_wake(|waiting| {
            if waiting.audit_bytes + line.len() > AUDIT_BYTES_MAX {
                waiting.job.dropped += 1;
            } else {
                waiting.audit_bytes += line.len();
                waiting.lines.push(line, Level::INFO);
            }
        });
    }

    /// Requests that the writer reopen the log file.
    pub(super) fn request_reopen(&self) {
        self.update_and_wake(|waiting| waiting.job.reopen = true);
    }

    fn update_and_wake(&self, change: impl FnOnce(&mut Waiting)) {
        let mut waiting = lock(&self.waiting);
        let was_empty = waiting.is_empty();
        change(&mut waiting);
        drop(waiting);
        if was_empty {
            self.work.notify_one();
        }
    }

    /// Called by the writer after writing `lines`. Waits for the next batch.
    pub(super) fn next_batch(&self, lines: &mut Lines) -> WriterJob {
        lines.clear();
        let mut waiting = lock(&self.waiting);
        waiting.is_writing = false;
        if waiting.is_empty() {
            waiting.lines.clear();
            self.done.notify_all();
        }
        while waiting.is_empty() {
            waiting = self.work.wait(waiting).unwrap_or_else(PoisonError::into_inner);
        }
        (waiting.is_writing, waiting.audit_bytes) = (true, 0);
        mem::swap(&mut waiting.lines, lines);
        mem::take(&mut waiting.job)
    }

    /// Called by the writer when the output has accepted data.
    pub(super) fn record_progress(&self) {
        self.progress.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until the queue is flushed, or the output has stalled for `patience`.
    pub(super) fn wait_until_flushed(&self, patience: Duration) {
        let mut waiting = lock(&self.waiting);
        let mut progress = self.progress.load(Ordering::Relaxed);
        while waiting.is_writing || !waiting.is_empty() {
            let waited = self.done.wait_timeout(waiting, patience);
            let (next, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            let before = mem::replace(&mut progress, self.progress.load(Ordering::Relaxed));
            if timeout.timed_out() && before == progress {
                return;
            }
            waiting = next;
        }
    }
}

/// The writer for one event's line.
pub(super) struct Line {
    queue: &'static Queue,
    level: Level,
    is_audit: bool,
}

/// Connects the tracing subscriber to the queue.
pub(super) struct QueueWriter(pub(super) &'static Queue);

impl<'a> MakeWriter<'a> for QueueWriter {
    type Writer = Line;

    fn make_writer(&'a self) -> Line {
        Line { queue: self.0, level: Level::INFO, is_audit: false }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Line {
        Line {
            queue: self.0,
            level: *event.level(),
            is_audit: event.target() == super::AUDIT_TARGET,
        }
    }
}

impl io::Write for Line {
    /// The subscriber writes a whole line per call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.is_audit {
            true => self.queue.push_audit(line),
            false => self.queue.push(line, self.level),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(queue: &Queue) -> (Vec<String>, WriterJob) {
        let mut lines = Lines::default();
        let errand = queue.next_batch(&mut lines);
        let text = |(line, _): (&[u8], Level)| String::from_utf8(line.to_vec()).unwrap();
        (lines.iter().map(text).collect(), errand)
    }

    #[test]
    fn lines_dropped_by_a_full_queue_are_counted_and_an_error_still_fits() {
        let queue = Queue::new();
        let line = [b'x'; 1 << 10];
        for _ in 0..1_100 {
            queue.push(&line, Level::DEBUG);
        }
        queue.push(b"an error\n", Level::ERROR);
        let (lines, errand) = taken(&queue);
        assert_eq!((lines.len(), errand.dropped), (1_025, 76));
        assert_eq!(lines.last().unwrap(), "an error\n");
        queue.push(b"next\n", Level::DEBUG);
        let (lines, errand) = taken(&queue);
        assert_eq!((lines, errand.dropped), (vec!["next\n".to_owned()], 0));
    }

    #[test]
    fn audit_lines_and_other_lines_have_separate_capacity() {
        let (queue, line) = (Queue::new(), [b'x'; 1 << 10]);
        for _ in 0..2_000 {
            queue.push_audit(&line);
            queue.push(&line, Level::INFO);
        }
        assert_eq!(taken(&queue).0.len(), 2_000 + 1_024);
    }

    #[test]
    fn lines_are_batched_without_splitting_any() {
        let mut lines = Lines::default();
        for line in ["12\n", "34\n", "5678901\n", "2\n"] {
            lines.push(line.as_bytes(), Level::INFO);
        }
        let chunks: Vec<_> = lines.chunks(6).collect();
        let expected: [(&[u8], u64); 3] = [(b"12\n34\n", 2), (b"5678901\n", 1), (b"2\n", 1)];
        assert_eq!(chunks, expected);
    }

    #[test]
    fn shutdown_waits_for_a_progressing_writer_but_not_for_a_stalled_one() {
        let queue: &'static Queue = Box::leak(Box::new(Queue::new()));
        queue.wait_until_flushed(Duration::from_secs(60));
        queue.push(b"1\n", Level::INFO);
        // No writer drains the queue.
        queue.wait_until_flushed(Duration::from_millis(1));
        let (sender, written) = std::sync::mpsc::sync_channel(2);
        std::thread::spawn(move || {
            let mut lines = Lines::default();
            loop {
                queue.next_batch(&mut lines);
                lines.iter().for_each(|(line, _)| sender.send(line.to_vec()).unwrap());
                queue.record_progress();
            }
        });
        queue.wait_until_flushed(Duration::from_secs(60));
        assert_eq!(written.try_recv().unwrap(), b"1\n");
    }
}
