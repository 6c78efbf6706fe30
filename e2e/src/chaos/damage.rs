//! Damages one file in the data directory of a stopped broker.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::random::Random;

const SECTOR_BYTES: usize = 512;

/// Flips a bit, zeroes a sector, truncates a file or deletes it. Returns a description.
///
/// # Errors
/// The directory is empty, or can't be read or written.
pub(super) fn damage(data: &Path, random: &mut Random) -> Result<String> {
    // Choosing the directory first keeps the many small files from crowding out the Raft log.
    let directories = ["", "log", "snapshots", "segments"].map(|name| files(&data.join(name)));
    let directories: Vec<_> = directories.into_iter().filter(|it| !it.is_empty()).collect();
    ensure!(!directories.is_empty(), "{} contains no data", data.display());
    let files = &directories[random.below(directories.len())];
    let file = &files[random.below(files.len())];
    let mut bytes = fs::read(file)?;
    // Trailing zeros are preallocated space.
    let at = random.below(bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0));
    let what = match random.below(4) {
        0 => {
            bytes[at] ^= 1 << random.below(8);
            "flipped a bit"
        }
        1 => {
            bytes[at - at % SECTOR_BYTES..].iter_mut().take(SECTOR_BYTES).for_each(|it| *it = 0);
            "zeroed the sector"
        }
        2 => {
            bytes.truncate(at);
            "truncated"
        }
        _ => {
            fs::remove_file(file)?;
            return Ok(format!("{}: deleted", file.display()));
        }
    };
    fs::write(file, bytes)?;
    Ok(format!("{}: {what} at byte {at}", file.display()))
}

/// The directory's non-empty files, sorted by name.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let filled = entries.filter(|it| it.metadata().is_ok_and(|it| it.is_file() && it.len() > 0));
    let mut files: Vec<_> = filled.map(|entry| entry.path()).collect();
    files.sort();
    files
}
