//! The Mosquitto-compatible `$CONTROL` command API. Pure.
//!
//! A message parses into a [`Batch`]. [`Batch::run`] returns the updated records, the [`Responses`]
//! and the users to disconnect. The caller commits the records, waits until they are enforced, and
//! publishes the response. Commands, fields and errors match Mosquitto 2.1.

mod batch;
mod bootstrap;
mod broker_info;
mod change_index;
mod dynsec;
mod failure;
mod response;

#[cfg(test)]
mod tests;

pub use batch::{Batch, COMMANDS_MAX, MESSAGE_BYTES_MAX, Salt, hash_password};
pub use bootstrap::{FIRST_USERS, default_records, plan_initial_import};
pub use broker_info::{BrokerEndpoint, ListenerInfo};
pub use change_index::State;
pub use dynsec::{Context, Outcome, Sender};
pub use failure::Failure;
pub use response::{Connections, Responses, error_response};

/// The endpoint that edits clients, groups and roles.
pub const DYNAMIC_SECURITY_TOPIC: &str = "$CONTROL/dynamic-security/v1";
/// The endpoint that describes the broker.
pub const BROKER_TOPIC: &str = "$CONTROL/broker/v1";
/// The response for unknown endpoints.
pub const NO_ENDPOINT: &[u8] = br#"{"error": "endpoint not available"}"#;
/// In a cluster, names with this prefix belong to the operator.
pub const OPERATOR_PREFIX: &str = "k8s:";

/// Returns an endpoint's response topic.
pub fn response_topic(endpoint: &str) -> String {
    format!("{endpoint}/response")
}
