//! Size limits for statements and values. `meter` limits the work per message.

use crate::error::{Result, fail};

/// Maximum length of a statement or template.
pub(crate) const SOURCE_BYTES_MAX: usize = 64 << 10;
/// Maximum nesting of expressions, paths and values.
pub(crate) const DEPTH_MAX: usize = 64;
/// Maximum length of a `FOREACH` array.
pub(crate) const ROWS_MAX: usize = 10_000;
/// Maximum length of a string produced by repetition or decompression.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// Checks a string's length before it is allocated.
pub(crate) fn check_length(bytes: usize) -> Result<()> {
    if bytes > TEXT_BYTES_MAX {
        return fail(format!("the result is longer than {} MiB", TEXT_BYTES_MAX >> 20));
    }
    Ok(())
}
