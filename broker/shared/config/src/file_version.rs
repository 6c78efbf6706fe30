//! Detects a changed file from its metadata. Pure.

#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
#[cfg(windows)]
use std::os::windows::fs::MetadataExt;

/// Identifies a version of a file. Size and modification time are not enough, because `cp -p`, Nix
/// and reproducible archives preserve that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileVersion {
    /// The file's size.
    pub bytes: u64,
    inode: (u64, u64),
    modified: (i64, i64),
    status_changed: (i64, i64),
}

impl FileVersion {
    /// The version that has this metadata.
    #[cfg(windows)]
    pub fn from_metadata(file: &impl MetadataExt) -> Self {
        let (inode, modified) =
            ((0, file.creation_time()), (file.last_write_time().cast_signed(), 0));
        Self { bytes: file.file_size(), inode, modified, status_changed: modified }
    }

    /// The version that has this metadata.
    #[cfg(unix)]
    pub fn from_metadata(file: &impl MetadataExt) -> Self {
        Self {
            bytes: file.size(),
            inode: (file.dev(), file.ino()),
            modified: (file.mtime(), file.mtime_nsec()),
            status_changed: (file.ctime(), file.ctime_nsec()),
        }
    }
}
