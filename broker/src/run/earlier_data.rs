//! Data of versions that ignored `persistence_file`, and always used the folder `dunlin`. IO.
//!
//! A broker marks a folder of that name when it opens it as its own. An unmarked one is from an earlier
//! version, and goes to the first broker of that location that has no folder yet.

use std::fs::{self, File};
use std::path::Path;

use broker_mosquitto::DATA_FOLDER;

use broker_cluster::node_identity::FILE_NAME;
use broker_cluster::storage::{DataDirectory, DataDirectoryError};
use broker_process::atomic_file::write_file_atomically;

/// An empty file. It says that the folder belongs to the broker that is configured with its name.
const MARK: &str = "claimed";

/// Whether the broker with the folder `own` has its data in `earlier`.
pub(super) fn is_inherited(earlier: &Path, own: &Path) -> bool {
    !own.exists() && earlier.join(FILE_NAME).exists() && !earlier.join(MARK).exists()
}

/// Opens the folder `own`, after moving an inherited one there. One that can't be moved, such as a mount
/// point, is used in place.
pub(super) fn open(
    own: &Path,
    earlier: Option<&Path>,
) -> Result<DataDirectory, DataDirectoryError> {
    if let Some(earlier) = earlier {
        let locked = DataDirectory::open(earlier)?;
        // Another broker may have marked it before this one had the lock.
        if is_inherited(earlier, own) {
            let (from, to) = (earlier.display(), own.display());
            if let Err(error) = fs::rename(earlier, own) {
                tracing::warn!(%from, %to, %error, "persistence_file: earlier data is used in place");
                return Ok(locked);
            }
            // `..` is the new parent, also of a path with one component.
            File::open(own.join(".."))
                .and_then(|parent| parent.sync_all())
                .map_err(|source| DataDirectoryError::Io { path: own.to_owned(), source })?;
            tracing::warn!(%from, %to, "persistence_file: earlier data is moved");
        }
    }
    DataDirectory::open(own).inspect(mark)
}

/// A failure doesn't end the start: a broker with a full disk still serves.
fn mark(directory: &DataDirectory) {
    let path = directory.path().join(MARK);
    if directory.path().ends_with(DATA_FOLDER)
        && !path.exists()
        && let Err(error) = write_file_atomically(&path, &[])
    {
        tracing::warn!(path = %path.display(), %error, "the data folder can't be marked");
    }
}
