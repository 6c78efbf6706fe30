//! Compiles objects of [`Declared`] kinds into broker records, and builds their statuses. Pure.
//!
//! [`DesiredRecords`] reads the objects, their Secrets and their ConfigMaps. The [access control
//! driver](crate::access_control) compiles them, and sends them with the users' records.
//!
//! Removing a record deletes its messages, so an invalid object keeps its last valid record until
//! the object is deleted. A restarted operator reads such records back from the brokers.

mod capacity;
mod compile;
mod credentials;
mod desired;
pub mod extension;
#[cfg(test)]
mod extension_test;
mod integration_config;
mod integrations;
mod kind_registry;
mod oci_image;
mod placeholder;
mod pull_secret;
mod schema;
mod schema_spec;
#[cfg(test)]
mod schema_spec_test;
mod secret_copies;
mod status;
mod stream;
mod wasm_module;

pub use capacity::StorageDemand;
pub(crate) use compile::Compiler;
pub use compile::{Facts, OtherObjects};
pub use desired::DesiredRecords;
pub use integration_config::{rule_spec, sink_spec};
pub use kind_registry::{
    AnyObject, DECLARED, Declared, Find, Inputs, Kind, Object, Traits, Unchecked,
};
pub use oci_image::{Image, Next};
pub use placeholder::Placeholder;
pub use pull_secret::RegistryLogin;
pub use schema_spec::{ConfigMapData, FindConfigMap, config_map_data, schema_spec};
pub use secret_copies::Copies;
pub(crate) use status::{QUEUE_HAS_ROOM, QUEUES_FIT, Reports};
pub use status::{Status, details_interval, is_urgent, rejected_status};
pub use wasm_module::{
    Access, FindModule, Module, ModuleCache, ModuleRequest, Source, is_module_record,
};
