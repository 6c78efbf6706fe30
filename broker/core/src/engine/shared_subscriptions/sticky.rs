//! The sticky strategy: a group's messages go to one member while it stays connected.

use super::super::SharedSubscriptionStrategy as Strategy;
use super::Candidates;
use crate::engine::split_borrows::Sharing;
use crate::router::{GroupIndex, MemberPlace, Presence, SharedRoute, Target, hash_topic, scale};

impl Sharing<'_> {
    /// Returns the group's sticky member, selecting a new one if it is gone.
    pub(super) fn choose_sticky_member(
        &mut self,
        candidates: Candidates<'_>,
        presence: Presence,
    ) -> Option<MemberPlace> {
        let group = candidates.group;
        let known = self.router.pick_state(group.group).and_then(|turn| turn.place);
        match known {
            Some(MemberPlace::Here(_)) if let Some(offset) = self.sticky_at(group, presence) => {
                return Some(MemberPlace::Here(offset));
            }
            Some(MemberPlace::There(destination, _))
                if group.has_members(destination, presence) =>
            {
                return known;
            }
            Some(MemberPlace::State) if candidates.connected_durable() > 0 => return known,
            _ => {}
        }
        let total = candidates.connected_durable() + group.total(presence);
        if total == 0 {
            return None;
        }
        // Use a hash, so that engines with the same membership select the same member.
        let position = scale(hash_topic(&group.key), total);
        let place = match position.checked_sub(candidates.connected_durable()) {
            None => Some(MemberPlace::State),
            Some(position) => group.locate(position, presence),
        };
        if let Some(turn) = self.router.pick_state(group.group) {
            turn.place = place;
        }
        place
    }

    /// The local position of the sticky member.
    pub(super) fn sticky_at(&mut self, group: &SharedRoute, presence: Presence) -> Option<u32> {
        if self.config.mqtt.shared_subscription_strategy != Strategy::Sticky {
            return None;
        }
        let session = self.router.pick_state(group.group)?.session?;
        let place =
            group.local_members(presence).binary_search_by_key(&session, |target| target.session);
        place.ok().map(|at| at as u32)
    }

    pub(super) fn set_sticky_member(&mut self, group: GroupIndex, target: &Target) {
        if self.config.mqtt.shared_subscription_strategy == Strategy::Sticky
            && let Some(turn) = self.router.pick_state(group)
        {
            turn.session = Some(target.session);
        }
    }
}
