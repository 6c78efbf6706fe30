//! Changes to a running cluster: granting stream replay, and replacing a follower's disk.

use std::time::Duration;

use anyhow::{Context, Result};
use broker_admin_api::{RemoveRequest, path};
use broker_policy::{Acl, AclType, Policy, Record};

use super::{ANSWERS_WITHIN, Brokers, accepted, join};

impl Brokers {
    /// Grants the user stream replay. Returns the new policy.
    ///
    /// # Errors
    /// The cluster rejects the ACL, or does not enforce it in time.
    pub fn allow_replay(&self, before: &Policy) -> Result<Policy> {
        let role = before.records().records().find_map(|record| match &**record {
            Record::Role(role) => Some(role.clone()),
            _ => None,
        });
        let mut role = role.context("the policy has no role")?;
        role.acls.push(Acl {
            acl_type: AclType::Replay,
            topic: "#".into(),
            priority: 0,
            allow: true,
            conditions: None,
        });
        let change = before.change(vec![Record::Role(role)], Vec::new())?;
        accepted(&self.nodes[0], path::POLICY_CHANGES, &change)?;
        let revision = change.to.to_string();
        self.until_all("allows replay", |status| status.policy.enforced_revision == revision)?;
        Ok(before.apply(&change)?)
    }

    /// Wipes a follower's disk, and rejoins it with a new node ID.
    ///
    /// # Errors
    /// The leader refuses a step, or the follower does not catch up `within` this time.
    pub fn replace_disk(&mut self, leader: usize, follower: usize, within: Duration) -> Result<()> {
        let [leader, node] = self.nodes.get_disjoint_mut([leader, follower])?;
        let node_id = node.admin.status(ANSWERS_WITHIN)?.node_id;
        node.kill();
        let request = RemoveRequest { node_id, expected_membership_log_index: None };
        accepted(leader, path::REMOVE, &request)?;
        // Deleting gigabytes would stall the disk that the brokers share.
        std::fs::rename(node.data(), node.data().with_extension("lost"))?;
        node.start()?;
        join(leader, node, within)
    }
}
