//! What all imports share: the [`Manifests`] of a cluster, its first backup, and the [`Report`]. Pure,
//! except for key generation.

mod backup;
pub mod embedded;
mod error;
mod input;
mod manifests;
mod names;
mod placeholders;
mod plan;
mod report;
mod settings;
pub mod spreadsheet;
pub mod tls;
pub mod yaml;

pub use backup::write_backup;
pub use error::Error;
pub use input::{Input, Location, ReadFile, file_name, has_suffix, may_deploy, resolve};
pub use manifests::{Manifests, name};
pub use names::object_name;
pub use placeholders::{is_secret_reference, is_variable};
pub use plan::{
    AclRule, Audience, ClientCertificates, EXPANSION_ADVICE, Imported, Listener, Options, Password,
    Plan, RuleTopic, Selector, User, expand_username,
};
pub use report::{Difference, Report};
pub use settings::{DEPTH_MAX, EXPANSION_BYTES_MAX, Node, NodeValue, Setting};
