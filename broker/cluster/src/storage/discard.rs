//! Files go where nobody waits for it: the last message of one may be done with while a log entry is
//! applied, and a disk may take its time to free a file's blocks. IO.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

/// Closes a file that is no longer read, and removes it where a path is given. On a thread of its own:
/// there is one such file for every few megabytes written.
pub(super) fn discard(file: File, path: Option<PathBuf>) {
    let work = move || {
        if let Some(path) = path
            && let Err(error) = fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %path.display(), "file of messages is left behind");
        }
        drop(file);
    };
    // Where there is no thread to be had, what it was to do is dropped: that closes the file, and the
    // next start removes it.
    let _ = std::thread::Builder::new().name("discard".to_owned()).spawn(work);
}
