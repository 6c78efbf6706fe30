//! The record that stores dynamic security's change index and import flag.

use broker_policy::{Policy, Record};
use broker_records::Kind;
use serde::{Deserialize, Serialize};

const NAME: &str = "v1";

/// Dynamic security metadata.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct State {
    /// The number of successful commands, excluding reads.
    pub change_index: u64,
    /// Whether the cluster has imported its initial document.
    pub is_imported: bool,
}

impl Kind for State {
    const KIND: &'static str = broker_records::DYNSEC_STATE_KIND;

    fn name(&self) -> &str {
        NAME
    }

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl State {
    /// Reads the state from the policy.
    pub fn from_policy(policy: &Policy) -> Self {
        policy.get(NAME).unwrap_or_default()
    }

    /// The state as a record.
    pub fn to_record(self) -> Record {
        Record::of(&self).expect("invariant: every state is a valid record")
    }
}
