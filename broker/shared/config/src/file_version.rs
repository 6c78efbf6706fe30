//! Detects a changed file from its metadata. Pure.

use std::fs::Metadata;
use std::time::SystemTime;

/// Identifies a version of a file. Size and modification time are not enough, because `cp -p`, Nix
/// and reproducible archives preserve that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileVersion {
    /// The file's size.
    pub bytes: u64,
    modified: Option<SystemTime>,
    inode: (u64, u64),
    status_changed: (i64, i64),
}

impl FileVersion {
    /// The version that has this metadata.
    pub fn from_metadata(file: &Metadata) -> Self {
        #[cfg(unix)]
        let (inode, status_changed) = {
            use std::os::unix::fs::MetadataExt as _;
            ((file.dev(), file.ino()), (file.ctime(), file.ctime_nsec()))
        };
        #[cfg(not(unix))]
        let (inode, status_changed) = Default::default();
        Self { bytes: file.len(), modified: file.modified().ok(), inode, status_changed }
    }
}
