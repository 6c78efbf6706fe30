//! A marker file that records which message a rule is evaluating, so that a message that crashes
//! the broker is identified after the restart. IO.
//!
//! The file only has to outlive the process, so it is never synced. It costs two writes per queue
//! read and, after a crash, one more per message.

use std::cell::Cell;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use broker_records::Digest;

/// Crashes before a message becomes a dead letter. The first does not identify the message, and the
/// second might be a coincidence.
pub(super) const DEATHS_MAX: u64 = 3;

/// A message number (0 for any), and its crash count if the broker crashes now.
type Mark = [u64; 2];

/// Nothing is being evaluated.
const IDLE: Mark = [0, 0];

pub(super) struct CrashMarker {
    path: PathBuf,
    /// `None` if the file cannot be opened. The rule still runs.
    file: Option<File>,
    /// The marker left by the previous process.
    found: Mark,
    written: Cell<Mark>,
}

impl CrashMarker {
    pub(super) fn open(data_dir: &Path, rule: &str) -> Self {
        let path =
            data_dir.join(format!("rule-{:.16}.trail", Digest::of(rule.as_bytes()).to_string()));
        let file = File::options().read(true).write(true).create(true).truncate(false).open(&path);
        let (file, mut bytes) = (file.ok(), [[0; 8]; 2]);
        let is_read =
            file.iter().any(|file| file.read_exact_at(bytes.as_flattened_mut(), 0).is_ok());
        let found = if is_read { bytes.map(u64::from_le_bytes) } else { IDLE };
        Self { path, file, found, written: Cell::new(found) }
    }

    /// Marks a message before evaluation. False if it has crashed the broker too often.
    pub(super) fn try_mark(&self, number: u64) -> bool {
        let [at, deaths] = self.found;
        self.write(match deaths {
            0 => [0, 1],
            _ if at == number => [number, deaths + 1],
            _ => [number, 2],
        });
        at != number || deaths < DEATHS_MAX
    }

    /// Clears the marker. Call it before the thread waits.
    pub(super) fn clear(&self) {
        self.write(IDLE);
    }

    fn write(&self, mark: Mark) {
        if self.written.replace(mark) != mark
            && let Some(file) = &self.file
        {
            let _ = file.write_all_at(mark.map(u64::to_le_bytes).as_flattened(), 0);
        }
    }
}

impl Drop for CrashMarker {
    fn drop(&mut self) {
        if self.written.get() == IDLE {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_that_crashed_the_broker_three_times_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let open = || CrashMarker::open(dir.path(), "r");
        for _ in 0..DEATHS_MAX {
            let trail = open();
            assert!(trail.try_mark(7) && trail.try_mark(8));
        }
        let trail = open();
        assert_eq!([7, 8, 9].map(|number| trail.try_mark(number)), [true, false, true]);
        trail.clear();
        drop(trail);
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
