//! Compiles objects of [`Declared`] kinds into broker records, and builds their statuses. Pure.
//!
//! [`Wanted`] reads the objects, their Secrets and their ConfigMaps. The [access control
//! driver](crate::rights) compiles them, and sends them with the users' records.
//!
//! Removing a record deletes its messages, so an invalid object keeps its last valid record until
//! the object is deleted. A restarted operator reads such records back from the brokers.

mod capacity;
mod compile;
mod copies;
mod credentials;
pub mod extension;
#[cfg(test)]
mod extension_test;
mod image;
mod module;
mod pipeline;
mod schema;
mod schema_spec;
#[cfg(test)]
mod schema_spec_test;
mod spec;
mod status;
mod stream;
mod table;
mod wanted;

pub use capacity::Room;
pub(crate) use compile::Compiler;
pub use compile::{Facts, Others};
pub use copies::Copies;
pub use image::{Image, Next};
pub use module::{Access, FindModule, Module, Order, Source, Stock, is_of_module};
pub use schema_spec::{ConfigMapData, FindConfigMap, config_map_data, schema_spec};
pub use spec::{rule_spec, sink_spec};
pub(crate) use status::{QUEUE_HAS_ROOM, QUEUES_FIT, Reports};
pub use status::{Status, details_every, is_urgent, refused};
pub use table::{AnyObject, DECLARED, Declared, Find, Inputs, Kind, Object, Traits, Unchecked};
pub use wanted::Wanted;
