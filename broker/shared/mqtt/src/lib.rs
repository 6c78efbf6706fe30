//! MQTT's packets and topics, for every version of the protocol. Pure.

pub mod codec;
pub mod topic;
pub mod types;
