//! Takes the objects of [`Declared`] kinds to records, and gives their statuses. Pure.
//!
//! [`Wanted`] reads the objects and their Secrets. The [rights driver](crate::rights) compiles them,
//! and sends them with the users' records.
//!
//! Removing a record deletes its queue. So a broken object keeps its last valid record, and only
//! the deletion of the object removes it. A restarted operator reads such records from the brokers.

mod capacity;
mod compile;
mod copies;
mod credentials;
mod pipeline;
mod spec;
mod status;
mod table;
mod wanted;

pub(crate) use compile::Compiler;
pub use compile::{Facts, Others};
pub use copies::Copies;
pub use spec::{rule_spec, sink_spec};
pub(crate) use status::{QUEUE_HAS_ROOM, QUEUES_FIT, Reports};
pub use status::{details_every, is_urgent, refused};
pub use table::{AnyObject, DECLARED, Declared, Kind, Object, Traits, Unchecked};
pub use wanted::Wanted;
