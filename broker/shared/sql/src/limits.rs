//! The bounds on a statement and on single values. `meter` bounds the work for a message.

use crate::error::{Result, fail};

/// The longest statement or template.
pub(crate) const SOURCE_BYTES_MAX: usize = 64 << 10;
/// The deepest nesting of expressions, paths and values.
pub(crate) const DEPTH_MAX: usize = 64;
/// The most elements of the array of a `FOREACH`.
pub(crate) const ROWS_MAX: usize = 10_000;
/// The longest string that a function makes by repeating or decompressing.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// Refuses a string of `bytes` before it is made, if it is too long.
pub(crate) fn check_length(bytes: usize) -> Result<()> {
    if bytes > TEXT_BYTES_MAX {
        return fail(format!("the result is longer than {} MiB", TEXT_BYTES_MAX >> 20));
    }
    Ok(())
}
