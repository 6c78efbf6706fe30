//! Import and export of the JSON document used by Mosquitto's dynamic-security plugin. Pure.
//!
//! Two formats are read: Mosquitto 2.0 (`password`, `salt` and `iterations`) and 2.1
//! (`encoded_password` and `allowwildcardsubs`). Features that Mosquitto lacks (multiple client
//! IDs, certificates, quotas) are stored in each client's `dunlin` object, which Mosquitto ignores.

mod export;
pub mod fields;
mod import;
mod line_number;
mod malformed_acl;

#[cfg(test)]
mod document_test;

pub use export::{Assignment, DocumentForm, RoleEntry, assignments, export, export_at, role_entry};
pub use import::{DocumentError, Imported, SkippedEntry, import};
pub use line_number::line_of;
