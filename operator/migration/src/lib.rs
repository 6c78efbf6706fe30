//! What all imports share: the [`Manifests`] of a cluster, its first backup, and the [`Report`]. Pure,
//! except for key generation.

mod backup;
mod error;
mod manifests;
mod names;
mod report;
pub mod tls;

pub use backup::write_backup;
pub use error::Error;
pub use manifests::{Manifests, name};
pub use names::object_name;
pub use report::{Difference, Report};
