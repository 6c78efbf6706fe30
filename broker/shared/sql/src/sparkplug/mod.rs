//! Sparkplug B 3.0 topics and payloads. Payloads are Protobuf messages with a fixed schema.

mod aliases;
mod compression;
mod layout;
mod read;
mod topic;
mod write;

pub use aliases::{Arrival, Births, History, resolve_aliases};
pub use compression::{decompress, is_envelope};
pub use read::{Fields, Item, decode};
pub use topic::{CERTIFICATES, Topic, Verb};
pub use write::encode;
