//! Limits YAML alias expansion per file. Pure.
//!
//! The parser's limits apply per document, and a file may have thousands of documents.

use serde_json::Value;

/// Maximum documents per file with disproportionate alias expansion.
const LARGE_MAX: usize = 8;

/// Counts a file's documents with large expansions.
#[derive(Default)]
pub(super) struct Anchors(usize);

impl Anchors {
    /// Checks whether a document may be parsed. The error is a user-facing message.
    pub(super) fn check_limits(&mut self, text: &str) -> Result<(), String> {
        if !text.contains('&') || !text.contains('*') {
            return Ok(());
        }
        let mut options = super::document::options();
        options.budget = serde_saphyr::budget! {
            max_nodes: 64 + text.len(),
            max_total_scalar_bytes: 64 * text.len(),
        };
        let Err(error) = serde_saphyr::from_str_with_options::<Value>(text, options) else {
            return Ok(());
        };
        self.0 += 1;
        if self.0 <= LARGE_MAX {
            return Ok(());
        }
        Err(format!(
            "{}; more than {LARGE_MAX} documents in this file are invalid or have large alias \
             expansions: fix them, or split the file",
            super::document::reason(&error)
        ))
    }
}
