//! The sticky strategy: a group's messages go to one member while it stays connected.

use super::super::SharedSubscriptionStrategy as Strategy;
use super::Candidates;
use crate::engine::split_borrows::Sharing;
use crate::router::{GroupIndex, MemberPlace, Presence, SharedRoute, Target, hash_topic, scale};

impl Sharing<'_> {
    /// Returns the group's sticky member, selecting a new one if it is gone.
    pub(super) fn stick(
        &mut self,
        draw: Candidates<'_>,
        presence: Presence,
    ) -> Option<MemberPlace> {
        let group = draw.group;
        let known = self.router.turn(group.group).and_then(|turn| turn.place);
        match known {
            Some(MemberPlace::Here(_)) if let Some(offset) = self.stuck_to(group, presence) => {
                return Some(MemberPlace::Here(offset));
            }
            Some(MemberPlace::There(destination, _)) if group.has(destination, presence) => {
                return known;
            }
            Some(MemberPlace::State) if draw.kept() > 0 => return known,
            _ => {}
        }
        let total = draw.kept() + group.total(presence);
        if total == 0 {
            return None;
        }
        // Use a hash, so that engines with the same membership select the same member.
        let position = scale(hash_topic(&group.key), total);
        let place = match position.checked_sub(draw.kept()) {
            None => Some(MemberPlace::State),
            Some(position) => group.locate(position, presence),
        };
        if let Some(turn) = self.router.turn(group.group) {
            turn.place = place;
        }
        place
    }

    /// The local position of the sticky member.
    pub(super) fn stuck_to(&mut self, group: &SharedRoute, presence: Presence) -> Option<u32> {
        if self.config.mqtt.shared_subscription_strategy != Strategy::Sticky {
            return None;
        }
        let session = self.router.turn(group.group)?.session?;
        let place = group.here(presence).binary_search_by_key(&session, |target| target.session);
        place.ok().map(|at| at as u32)
    }

    pub(super) fn remember(&mut self, group: GroupIndex, target: &Target) {
        if self.config.mqtt.shared_subscription_strategy == Strategy::Sticky
            && let Some(turn) = self.router.turn(group)
        {
            turn.session = Some(target.session);
        }
    }
}
