//! The group record and the assignment of roles. Pure data.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{PRIORITY_UNSET, clamp_priority};

/// A named set of roles. Membership is stored in the client records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "GroupRecord")]
pub struct Group {
    /// Unique among groups, never empty.
    pub name: String,
    /// The display name.
    #[serde(default)]
    pub text_name: String,
    /// A free-text description.
    #[serde(default)]
    pub text_description: String,
    /// The roles assigned to every member.
    #[serde(default)]
    pub roles: Vec<RoleAssignment>,
}

impl Group {
    pub(super) fn normalise(&mut self) {
        normalise_assignments(&mut self.roles);
    }
}

/// The assignment of a role to a client or group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RoleAssignment {
    /// The role's name.
    pub name: String,
    /// Higher priorities are evaluated first. Ties are broken by name.
    #[serde(default = "unset")]
    pub priority: i32,
}

const fn unset() -> i32 {
    PRIORITY_UNSET
}

impl RoleAssignment {
    /// An assignment with the default priority.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), priority: PRIORITY_UNSET }
    }

    /// An assignment with a priority, which is clamped.
    pub fn with_priority(name: impl Into<String>, priority: i32) -> Self {
        Self { name: name.into(), priority: clamp_priority(priority.into()) }
    }

    pub(crate) fn evaluation_key(&self) -> (Reverse<i32>, &str) {
        (Reverse(self.priority), &self.name)
    }
}

/// Sorts assignments into evaluation order, keeping each role's highest priority.
pub(super) fn normalise_assignments(roles: &mut Vec<RoleAssignment>) {
    for role in roles.iter_mut() {
        role.priority = clamp_priority(role.priority.into());
    }
    roles.sort_by(|a, b| a.evaluation_key().cmp(&b.evaluation_key()));
    let mut seen = BTreeSet::new();
    roles.retain(|role| seen.insert(role.name.clone()));
}
