//! What the replicated state is to do with a message that is being published.

use std::sync::Arc;

use crate::state::{ALL_SHARDS, GroupForm, Pick};

/// The part of a message's audience that the replicated state sees to.
#[derive(Debug)]
pub(in crate::engine) struct ForState {
    /// Shards with sessions that want it, a bit each.
    pub(super) shards: u16,
    groups: Vec<Choice>,
    /// Groups of which a member outside the state has it; `None` where this node knows of all durable
    /// sessions.
    pub(super) served: Option<Vec<Arc<str>>>,
}

/// A group of which the state is to choose a member.
#[derive(Debug)]
struct Choice {
    key: Arc<str>,
    pick: Pick,
    /// Whether it has members that are connected and not in the state.
    has_live: bool,
}

impl ForState {
    /// Nothing.
    pub(in crate::engine) const NONE: Self = Self::of_shards(0);

    /// To give it to the sessions of these shards that want it.
    pub(in crate::engine) const fn of_shards(shards: u16) -> Self {
        Self { shards, groups: Vec::new(), served: None }
    }

    /// To find out who wants it, as this node may not know of all sessions. `notes_served`: the state
    /// can be told which groups have it.
    pub(super) fn of_unknown(notes_served: bool) -> Self {
        Self { served: notes_served.then(Vec::new), ..Self::of_shards(ALL_SHARDS) }
    }

    /// Whether there is nothing to do.
    pub(super) const fn is_empty(&self) -> bool {
        self.shards == 0 && self.groups.is_empty()
    }

    /// A member of this group is the state's to choose.
    pub(in crate::engine) fn choose_member(&mut self, key: &Arc<str>, pick: Pick, has_live: bool) {
        self.groups.push(Choice { key: Arc::clone(key), pick, has_live });
    }

    /// A member of this group that the state does not serve gets the message.
    pub(in crate::engine) fn has_member(&mut self, key: &Arc<str>) {
        if let Some(served) = &mut self.served {
            served.push(Arc::clone(key));
        }
    }

    /// The groups as the log has them.
    pub(super) fn group_forms(&self) -> Vec<GroupForm<'_>> {
        let groups = self.groups.iter();
        groups
            .map(|Choice { key, pick, has_live }| GroupForm {
                key,
                pick: *pick,
                has_live: *has_live,
            })
            .collect()
    }
}
