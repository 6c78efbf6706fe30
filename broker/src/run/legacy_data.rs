//! Migrates data from versions that ignored `persistence_file` and always used `dunlin/`. IO.
//!
//! A broker marks a directory of that name when it opens it as its own. An unmarked one is legacy
//! data, adopted by the first broker at that location without a directory.

use std::fs::{self, File};
use std::path::Path;

use broker_mosquitto::DATA_DIR;

use broker_cluster::node_identity::FILE_NAME;
use broker_cluster::storage::{DataDirectory, DataDirectoryError};
use broker_process::atomic_file::write_file_atomically;

/// An empty marker file: the directory belongs to the broker configured with its name.
const MARK: &str = "claimed";

/// Whether the broker configured with `own` has its data in `earlier`.
pub(super) fn uses_legacy_directory(earlier: &Path, own: &Path) -> bool {
    !own.exists() && earlier.join(FILE_NAME).exists() && !earlier.join(MARK).exists()
}

/// Opens `own`, first moving any legacy directory there. A directory that cannot be moved, such as
/// a mount point, is used in place.
pub(super) fn open(
    own: &Path,
    earlier: Option<&Path>,
) -> Result<DataDirectory, DataDirectoryError> {
    if let Some(earlier) = earlier {
        let locked = DataDirectory::open(earlier)?;
        // Another broker may have marked it before this one had the lock.
        if uses_legacy_directory(earlier, own) {
            let (from, to) = (earlier.display(), own.display());
            if let Err(error) = fs::rename(earlier, own) {
                tracing::warn!(%from, %to, %error, "persistence_file: using legacy data in place");
                return Ok(locked);
            }
            // `..` is the new parent, also of a path with one component.
            File::open(own.join(".."))
                .and_then(|parent| parent.sync_all())
                .map_err(|source| DataDirectoryError::Io { path: own.to_owned(), source })?;
            tracing::warn!(%from, %to, "persistence_file: moved legacy data");
        }
    }
    DataDirectory::open(own).inspect(write_marker_file)
}

/// Failure is not fatal: a broker with a full disk must still start.
fn write_marker_file(directory: &DataDirectory) {
    let path = directory.path().join(MARK);
    if directory.path().ends_with(DATA_DIR)
        && !path.exists()
        && let Err(error) = write_file_atomically(&path, &[])
    {
        tracing::warn!(path = %path.display(), %error, "cannot mark the data directory");
    }
}
