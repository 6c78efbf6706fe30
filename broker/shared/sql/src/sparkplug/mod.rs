//! Sparkplug B 3.0 topics and payloads. Payloads are Protobuf messages with a fixed schema.

mod aliases;
mod layout;
mod read;
mod topic;
mod write;

pub use aliases::{Births, name_aliases};
pub use read::{Fields, Item, decode};
pub use topic::{CERTIFICATES, Topic, Verb};
pub use write::encode;
