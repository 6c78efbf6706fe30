//! Delivers a held message to the in-memory members that were chosen when it was published.

use std::sync::Arc;

use super::Choice;
use crate::engine::Destination;
use crate::engine::outgoing::Outgoing;
use crate::engine::split_borrows::Sharing;
use crate::router::{Route, SharedRoute};
use crate::session::SessionSlot;
use crate::types::Millis;

/// A group's key and its chosen member.
#[derive(Debug)]
pub(in crate::engine) struct HeldMember(Arc<str>, Place);

#[derive(Debug, Clone, Copy)]
enum Place {
    Local(SessionSlot),
    Remote(Destination, u32),
}

impl HeldMember {
    /// `None` for a durable member, which the replicated state serves.
    #[cold]
    pub(super) fn new(group: &SharedRoute, choice: Choice<'_>) -> Option<Self> {
        let place = match choice {
            Choice::Here(target) => Place::Local(target.session),
            Choice::There(destination, position) => Place::Remote(destination, position),
            Choice::State(_) => return None,
        };
        Some(Self(Arc::clone(&group.key), place))
    }
}

impl Sharing<'_> {
    /// Chooses again for a local member that has disconnected.
    pub(in crate::engine) fn deliver_held(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        members: &[HeldMember],
        route: &Route,
    ) {
        for HeldMember(key, place) in members {
            let group = route.groups.iter().find(|it| it.key == *key);
            let choice = group.and_then(|group| match *place {
                Place::Local(slot) => {
                    let at = group.connected.binary_search_by_key(&slot, |it| it.session).ok()?;
                    Some(Choice::Here(&group.connected[at]))
                }
                Place::Remote(destination, position) => Some(Choice::There(destination, position)),
            });
            if let Some((group, choice)) = group.zip(choice) {
                self.deliver_to_member(now, outgoing, group, choice, 0);
            } else if !self.deliver_delegated(now, outgoing, key, route) {
                self.deliveries().record_no_member(outgoing.publish, key);
            }
        }
    }
}
