//! Converts Mosquitto's files to manifests and a backup ([`import`]), and back ([`export`]).
//!
//! Pure, except for key generation. Both directions use policy records as the intermediate form,
//! and list each difference in a [`Report`]. Where possible, a rule without an exact equivalent
//! grants less.

mod acl_placeholders;
mod error;
mod export;
mod import;
mod roles;

pub use error::Error;
pub use export::{ExportOptions, Exported, export};
pub use import::{Files, ImportOptions, import};
pub use operator_migration::{Difference, Imported, Manifests, Report};
