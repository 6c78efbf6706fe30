//! Decides which durable subscriptions are dormant, and so match nothing. Pure.
//!
//! Dormancy is not stored. It follows from the policy when a message is queued, so an edit and its
//! rollback both take effect at their log entry, whatever the number of sessions.

use broker_policy::Policy;

use super::SessionStore;
use super::record::SessionRecord;
use crate::cluster_state::Feature;
use crate::session::SubscriptionState;
use crate::state::{Pick, ReplicatedState, lock};

/// What decides whether a session may have its subscriptions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Access<'a> {
    policy: &'a Policy,
    store: &'a ReplicatedState,
}

/// Caches whether any subscription of a session is dormant, with the serial of that policy.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::state) struct Checked(u32);

/// A cache makes no difference between sessions.
impl PartialEq for Checked {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl ReplicatedState {
    /// Whether the feature level keeps the sessions and subscriptions that lose their access.
    pub(crate) fn has_dormancy(&self) -> bool {
        self.has_feature(Feature::Dormancy)
    }

    /// `None` below feature level 10, where denied messages are dropped on delivery instead.
    #[inline]
    pub(crate) fn access<'a>(&'a self, policy: &'a Policy) -> Option<Access<'a>> {
        self.has_feature(Feature::Dormancy).then_some(Access { policy, store: self })
    }

    /// The filters of a durable session's dormant subscriptions; `None` if there is no such session.
    #[must_use]
    pub fn dormant_filters(&self, client_id: &str, policy: &Policy) -> Option<Vec<String>> {
        let shard = self.sessions.shard(client_id);
        let record = shard.get(client_id)?;
        let is_active = Access { policy, store: self }.active_predicate(record);
        let dormant = record.subscriptions.iter().filter(|it| !is_active(it));
        Some(crate::session::inspect::dormant_filters(dormant.map(|it| &*it.filter)))
    }

    /// The subscriptions that ACLs deny, in the durable sessions of admitted users. Reads all sessions.
    #[must_use]
    pub fn count_dormant(&self, policy: &Policy) -> u64 {
        let (access, mut count) = (Access { policy, store: self }, 0);
        self.sessions.scan(|_, _, it| {
            if it.checked.0 != access.stamp()
                && access.admits(it.username.as_deref(), it.client_id.as_str(), it.attachment)
            {
                let is_active = access.active_predicate(it);
                count += it.subscriptions.iter().filter(|it| !is_active(it)).count() as u64;
            }
        });
        count
    }

    /// Whether a group has a connected durable member whose membership is not dormant.
    pub(crate) fn has_active_member(&self, key: &str, policy: &Policy) -> bool {
        let access = Some(Access { policy, store: self });
        self.sessions.active_members(key, Pick::Next, access).next().is_some()
    }
}

impl Access<'_> {
    /// Whether the policy admits a session's client, and the session is not orphaned.
    pub(in crate::state) fn admits(
        self,
        username: Option<&str>,
        client_id: &str,
        attachment: u64,
    ) -> bool {
        self.policy.admits(username, client_id).is_ok()
            && !lock(&self.store.orphans).users.has_session(username, attachment)
    }

    /// A filter for the session's subscriptions that are not dormant.
    #[cold]
    pub(in crate::state) fn active_predicate(
        self,
        record: &SessionRecord,
    ) -> impl Fn(&SubscriptionState) -> bool + use<> {
        let SessionRecord { username, client_id, attachment, .. } = record;
        let authorizer = self
            .admits(username.as_deref(), client_id.as_str(), *attachment)
            .then(|| self.policy.authorizer_of(username.clone(), client_id.to_shared()));
        move |one| {
            authorizer
                .as_ref()
                .is_some_and(|it| it.allows_subscription(&one.filter, one.options.qos))
        }
    }

    /// The value of [`Checked`] without dormant subscriptions. With some, it is one more.
    #[inline]
    fn stamp(self) -> u32 {
        (self.policy.serial() as u32).wrapping_add(1) << 1
    }

    /// Whether any of the session's subscriptions may be dormant.
    #[inline]
    pub(in crate::state) fn has_dormant(self, record: &mut SessionRecord) -> bool {
        record.checked.0 != self.stamp() && self.recheck_dormant(record)
    }

    #[cold]
    fn recheck_dormant(self, record: &mut SessionRecord) -> bool {
        if record.checked.0 != self.stamp() + 1 {
            let has_dormant = !record.subscriptions.iter().all(self.active_predicate(record));
            record.checked = Checked(self.stamp() + u32::from(has_dormant));
        }
        record.checked.0 != self.stamp()
    }

    /// Whether a session has an active subscription among those that `select` returns.
    pub(in crate::state) fn has_active<'r, I: Iterator<Item = &'r SubscriptionState>>(
        self,
        record: &'r SessionRecord,
        select: impl FnOnce(&'r SessionRecord) -> I,
    ) -> bool {
        record.checked.0 == self.stamp() || select(record).any(self.active_predicate(record))
    }
}

impl SessionStore {
    /// Whether a session's membership in the group `key` is dormant.
    pub(in crate::state) fn is_dormant_member(
        &self,
        access: Option<Access<'_>>,
        client_id: &str,
        key: &str,
    ) -> bool {
        access.zip(self.shard(client_id).get(client_id)).is_some_and(|(access, record)| {
            let membership = |it| SessionRecord::subscription(it, key).into_iter();
            !access.has_active(record, membership)
        })
    }
}

impl SessionRecord {
    fn subscription(&self, filter: &str) -> Option<&SubscriptionState> {
        self.subscriptions.get(self.subscriptions.position(filter)?)
    }
}
