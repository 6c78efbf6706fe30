//! The recipients of a published message that the replicated state must deliver to.

use std::sync::Arc;

use crate::state::{ALL_SHARDS, GroupForm, Pick};

/// The durable recipients of a message.
#[derive(Debug)]
pub(in crate::engine) struct DurableRecipients {
    /// A bitmask of the shards with matching sessions.
    pub(super) shards: u16,
    /// Boxed, because every message creates and drops its recipients, and few have groups.
    groups: Option<Box<Groups>>,
}

#[derive(Debug, Default)]
struct Groups {
    choices: Vec<Choice>,
    /// Groups already served by an in-memory member; `None` if this node's view of durable sessions
    /// is complete.
    served: Option<Vec<Arc<str>>>,
}

/// A shared subscription group whose member the replicated state selects.
#[derive(Debug)]
struct Choice {
    key: Arc<str>,
    pick: Pick,
    /// Whether the group has connected in-memory members.
    has_live: bool,
}

impl DurableRecipients {
    /// No durable recipients.
    pub(in crate::engine) const NONE: Self = Self::for_shards(0);

    /// Targets the matching sessions in these shards.
    pub(in crate::engine) const fn for_shards(shards: u16) -> Self {
        Self { shards, groups: None }
    }

    /// Targets all shards, because this node may not know all sessions.
    pub(super) fn for_all_shards() -> Self {
        let groups = Box::new(Groups { choices: Vec::new(), served: Some(Vec::new()) });
        Self { shards: ALL_SHARDS, groups: Some(groups) }
    }

    /// Whether there is nothing to do.
    pub(super) fn is_empty(&self) -> bool {
        self.shards == 0 && self.groups.as_ref().is_none_or(|it| it.choices.is_empty())
    }

    /// Delegates this group's member selection to the replicated state.
    pub(in crate::engine) fn choose_member(&mut self, key: &Arc<str>, pick: Pick, has_live: bool) {
        let choice = Choice { key: Arc::clone(key), pick, has_live };
        self.groups.get_or_insert_default().choices.push(choice);
    }

    /// Records that an in-memory member of this group receives the message.
    pub(in crate::engine) fn mark_group_served(&mut self, key: &Arc<str>) {
        if let Some(served) = self.groups.as_mut().and_then(|it| it.served.as_mut()) {
            served.push(Arc::clone(key));
        }
    }

    /// The groups that in-memory members serve, if the operation must list them.
    pub(super) fn served_groups(&self) -> Option<Vec<&str>> {
        Some(self.groups.as_ref()?.served.as_ref()?.iter().map(|key| &**key).collect())
    }

    /// The groups in their Raft log representation.
    pub(super) fn group_forms(&self) -> Vec<GroupForm<'_>> {
        let groups = self.groups.iter().flat_map(|it| &it.choices);
        groups
            .map(|Choice { key, pick, has_live }| GroupForm {
                key,
                pick: *pick,
                has_live: *has_live,
            })
            .collect()
    }
}
