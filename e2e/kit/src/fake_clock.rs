//! A system clock for one process, through libfaketime. The machine's clock is never changed.

use std::fs;
use std::path::PathBuf;

use crate::Launcher;

/// The system clock of one broker. Its monotonic clock stays correct.
#[derive(Debug)]
pub struct FakeClock(PathBuf);

impl FakeClock {
    /// The prerequisite, for [`left_out`](crate::left_out).
    pub const NEED: &str = "apt install libfaketime";

    /// The library, if it is installed.
    #[must_use]
    pub fn library() -> Option<PathBuf> {
        let directories = fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path());
        directories.map(|it| it.join("faketime/libfaketimeMT.so.1")).find(|it| it.is_file())
    }

    /// Controls a broker's clock from its next start. The clock is initially correct.
    ///
    /// # Panics
    /// The [library](Self::library) is not installed.
    pub fn attach(launcher: &mut Launcher) -> Self {
        let clock = Self(launcher.path("clock"));
        clock.set(0);
        launcher.environment.extend([
            ("LD_PRELOAD", Self::library().expect(Self::NEED).into()),
            ("FAKETIME_TIMESTAMP_FILE", clock.0.clone().into()),
            ("FAKETIME_CACHE_DURATION", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("FAKETIME_DISABLE_SHM", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ]);
        clock
    }

    /// Sets the clock's error. A running broker's clock jumps within two seconds.
    ///
    /// # Panics
    /// The broker's directory is not writable.
    pub fn set(&self, seconds: i64) {
        let new = self.0.with_extension("new");
        let written = fs::write(&new, format!("{seconds:+}"));
        written.and_then(|()| fs::rename(&new, &self.0)).expect("a writable directory");
    }
}
