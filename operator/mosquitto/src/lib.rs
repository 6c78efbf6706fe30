//! From Mosquitto's files to manifests and a backup ([`import`]), and back ([`export`]).
//!
//! Pure, except for the random numbers of new keys. Both directions go through the records of a policy,
//! and name each difference in a [`Report`]. A rule without an exact counterpart grants less where that
//! is possible.

mod error;
mod export;
mod import;
mod manifests;
mod report;
mod roles;
mod topic;

pub use error::Error;
pub use export::{ExportOptions, Exported, export};
pub use import::{Files, ImportOptions, Imported, import};
pub use manifests::Manifests;
pub use report::{Difference, Report};
