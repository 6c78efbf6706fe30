//! Recognises a data directory that has never held Raft state. IO: reads only.

use std::io;

use super::{DataDirectory, DiskPath};

/// Entries that a broker may create before joining a cluster. None is replicated state.
const LOCAL_ENTRIES: [&str; 13] = [
    "admin.sock",
    "checkpoint",
    "checkpoint.new",
    "claimed",
    "history",
    "identity.json",
    "identity.json.new",
    "lock",
    "repairs.json",
    "repairs.json.new",
    "revocation-lists",
    "starts",
    "starts.new",
];

impl DataDirectory {
    /// Whether it has never held a vote, a log entry, a snapshot or a segment. Unknown and
    /// unreadable files count as data.
    pub(crate) fn is_unused(&self) -> bool {
        all_entries(self.root(), holds_no_state).unwrap_or(false)
    }
}

fn holds_no_state(name: &str, path: &DiskPath) -> io::Result<bool> {
    let is_empty = || all_entries(path, |_, _| Ok(false));
    match name {
        // The first record creates a log segment, and the last segment is never purged.
        "log" => all_entries(path, |name, path| {
            Ok(name == "spare" && path.read()?.iter().all(|byte| *byte == 0))
        }),
        "snapshots" | "segments" => is_empty(),
        // Every ext4 volume has it, and often only root may read it.
        "lost+found" => {
            is_empty().or_else(|error| Ok(error.kind() == io::ErrorKind::PermissionDenied))
        }
        _ => Ok(LOCAL_ENTRIES.contains(&name)),
    }
}

fn all_entries(
    directory: &DiskPath,
    test: fn(&str, &DiskPath) -> io::Result<bool>,
) -> io::Result<bool> {
    for entry in directory.list()? {
        if !test(entry.name(), &entry)? {
            return Ok(false);
        }
    }
    Ok(true)
}
