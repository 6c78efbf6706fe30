//! Pages of dead letters, and requests for a single one.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{DeadLetter, IntegrationKind};

/// Selects a page of dead letters, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DeadLetterQuery {
    /// The kind of integration. Defaults to `rule`.
    pub kind: IntegrationKind,
    /// Its name.
    pub name: String,
    /// The last `number` of the previous page.
    pub after: u64,
    /// Maximum number of dead letters: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// A dead letter with its place in the queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NumberedDeadLetter {
    /// Identifies it in the queue. A message that fails again gets a new number.
    pub number: u64,
    /// The dead letter.
    #[serde(flatten)]
    pub letter: DeadLetter,
}

/// Identifies one dead letter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterName {
    /// The kind of integration. Defaults to `rule`.
    #[serde(default)]
    pub kind: IntegrationKind,
    /// Its name.
    pub name: String,
    /// The dead letter's number.
    pub number: u64,
}
