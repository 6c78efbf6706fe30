//! Reads user-supplied text files. Layer: bottom. IO.

use std::io::Read as _;
use std::path::Path;

use broker_config::text_decoding::decode;

/// Maximum file size, enough for a million users.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Reads a size-limited text file, detecting its encoding.
pub fn read_text(path: &Path) -> Result<String, String> {
    let file = std::fs::File::open(path).map_err(|error| error.to_string())?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("the file is longer than {FILE_BYTES_MAX} bytes; shorten it"));
    }
    Ok(decode(bytes))
}
