//! Unpacks the archive of `emqx ctl data export` in memory.

use std::io::Read as _;

use flate2::read::GzDecoder;
use operator_migration::{Error, Input, Location, file_name, has_suffix};

/// Maximum unpacked size.
const BYTES_MAX: u64 = 1 << 30;
const ENTRIES_MAX: usize = 10_000;

pub(crate) fn is_archive(name: &str) -> bool {
    [".tar.gz", ".tgz"].iter().any(|end| has_suffix(name, end))
}

/// Whether the name is the one that EMQX gives an export.
pub(crate) fn is_export(name: &str) -> bool {
    is_archive(name) && file_name(name).starts_with("emqx-export")
}

/// Rejects an input with a second export, which may have newer users, bans and retained messages.
pub(crate) fn check_single_export(input: &Input<'_>, name: &str) -> Result<(), Error> {
    let other = input.names().find(|other| is_export(other) && file_name(other) != file_name(name));
    other.map_or(Ok(()), |other| Err(Error::ambiguous(name, other)))
}

/// Adds the archive's regular files to the input, and returns the name of their directory.
pub(crate) fn unpack(input: &mut Input<'_>, name: &str) -> Result<String, Error> {
    let (bytes, at) = (input.bytes(name)?, Location::of_file(name));
    let damaged = |_| at.error("it is damaged, or not a .tar.gz file: export again");
    let too_large = || at.error(format!("it has more than {ENTRIES_MAX} files or 1 GiB"));
    let mut archive = tar::Archive::new(GzDecoder::new(&bytes[..]).take(2 * BYTES_MAX));
    let (mut room, mut root) = (BYTES_MAX, None);
    for (count, entry) in archive.entries().map_err(damaged)?.enumerate() {
        let mut entry = entry.map_err(damaged)?;
        room =
            room.checked_sub(entry.size()).filter(|_| count < ENTRIES_MAX).ok_or_else(too_large)?;
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let path = format!(
            "{name}/{}",
            String::from_utf8_lossy(&entry.path_bytes()).trim_start_matches("./")
        );
        let mut content = Vec::new();
        entry.read_to_end(&mut content).map_err(damaged)?;
        root = root.or(path.strip_suffix("/META.hocon").map(str::to_owned));
        input.add(path, content);
    }
    // The checksum is at the end of the stream.
    std::io::copy(&mut archive.into_inner(), &mut std::io::sink()).map_err(damaged)?;
    root.ok_or_else(|| at.error("it has no META.hocon: create it with `emqx ctl data export`"))
}
