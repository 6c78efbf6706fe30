//! The response to a policy change. `broker_policy` defines the types for changes, digests and
//! bucket keys.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A policy change was committed, and applied on the responding broker. Each broker's status
/// reports when it is enforced there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyChangeApplied {
    /// The revision after the change.
    pub revision: String,
    /// Log index of the change.
    pub log_index: u64,
}
