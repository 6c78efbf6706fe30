//! Bounds what the aliases of one file expand to. Pure.
//!
//! The library's limits hold for each document, and a file may have thousands of them.

use serde_json::Value;

/// The documents of a file that may expand to more than their length suggests.
const LARGE_MAX: usize = 8;

/// The large documents that a file has had so far.
#[derive(Default)]
pub(super) struct Anchors(usize);

impl Anchors {
    /// Says whether a document may be read. The error is a message for its author.
    pub(super) fn admit(&mut self, text: &str) -> Result<(), String> {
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
            "{}; more than {LARGE_MAX} documents of this file are broken or have aliases that repeat \
             much: mend them, or split the file",
            super::document::reason(&error)
        ))
    }
}
