//! Offers a message that one member cannot take to each other member in turn.
//!
//! Only a member's own engine knows its packet size limit, and what its identity provider and the
//! extensions decide. The message therefore counts its declines, which select the next member.

use std::sync::Arc;

use crate::connection::{Connections, Declined};
use crate::engine::durable::DurableRecipients;
use crate::engine::outgoing::Outgoing;
use crate::engine::split_borrows::Sharing;
use crate::engine::timeout::TIMERS_PER_CALL_MAX;
use crate::forward_batch_format::Shared;
use crate::router::{Message, Presence, Route, SharedRoute};
use crate::session::{ReaderTag, share_tag};
use crate::state::{DurableGroup, Pick};
use crate::types::{Millis, QoS};

/// A round has 255 offers. The rest are for offline members.
const CONNECTED_OFFERS_MAX: u32 = 224;

impl Connections {
    /// Returns an unsent message to its group, if it has one.
    #[cold]
    pub(in crate::engine) fn decline(
        &mut self,
        at: Millis,
        tag: Option<&Arc<str>>,
        message: impl FnOnce() -> Option<Arc<Message>>,
    ) {
        if let Some(tag) = tag.filter(|tag| !ReaderTag::is_tag(tag))
            && let Some(message) = message()
        {
            self.declined.push_back(Declined { at, tag: Arc::clone(tag), message });
        }
    }
}

impl Sharing<'_> {
    /// Passes on this iteration's declined messages. Those declined again may wait for the next.
    #[cold]
    pub(in crate::engine) fn redispatch_declined(&mut self) {
        for _ in 0..self.connections.declined.len().max(TIMERS_PER_CALL_MAX) {
            let Some(declined) = self.connections.declined.pop_front() else { return };
            if let Some(publish) = declined.message.as_publish() {
                let mut route = self.router.take_route(publish.topic, self.sessions);
                self.durable.refresh_subscribers(&mut route, publish.qos);
                self.offer_to_next_member(
                    &declined,
                    &mut Outgoing::from_stored(&publish, &declined.message),
                    &route,
                );
                self.router.put_route(route);
            }
        }
    }

    fn offer_to_next_member(
        &mut self,
        declined: &Declined,
        outgoing: &mut Outgoing<'_>,
        route: &Route,
    ) -> Option<()> {
        let (key, made) = share_tag::split(&declined.tag);
        let made = made.unwrap_or_default();
        let declines = u32::from(made.in_round);
        let group = route.groups.iter().find(|group| *group.key == *key);
        let is_stored = outgoing.publish.qos != QoS::AtMostOnce;
        let durable = route.durable.groups.iter().find(|group| is_stored && *group.key == *key);
        let places = || group.into_iter().flat_map(SharedRoute::in_memory_counts);
        let kept = durable.map_or(0, DurableGroup::connected);
        let total = kept + places().map(|(_, count)| count).sum::<u32>();
        let offers = match total {
            1 => u32::from(made.round > 0),
            _ if total == kept => total,
            // The positions of in-memory members change as they become busy.
            _ => 2 * total,
        };
        let offers = offers.min(CONNECTED_OFFERS_MAX);
        let tag = made.next()?.tag(key);
        let mut position = ((route.hash >> 33) as u32 + u32::from(made.total)) % total.max(1);
        if declines >= offers || position < kept {
            let pick = declines.checked_sub(offers).map_or(Pick::At(position), Pick::Offline);
            let mut recipients = DurableRecipients::NONE;
            recipients.choose_member(&tag, pick, false);
            return durable
                .map(|_| self.durable.propose_acked_message(&declined.message, &recipients));
        }
        position -= kept;
        let mut is_after =
            |count| position.checked_sub(count).map(|rest| position = rest).is_some();
        let (destination, _) = places().find(|(_, count)| !is_after(*count))?;
        let shared = Shared { filter: &tag, position, hops: 0, turns_kept: 0 };
        match destination {
            Some(to) => _ = self.forwards.push_shared(outgoing, shared, to),
            None => self.offer_declined(declined.at, outgoing, shared, group),
        }
        Some(())
    }

    /// Offers a declined message to the local in-memory member at its position.
    pub(super) fn offer_declined(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        shared: Shared<'_>,
        group: Option<&SharedRoute>,
    ) {
        let members = group
            .into_iter()
            .flat_map(|it| it.local_members(Presence::Live).iter().chain(&it.offline));
        let position = (shared.position as usize).checked_rem(members.clone().count());
        let tag = Some(shared.filter.into());
        match position.and_then(|at| members.clone().nth(at)) {
            Some(target) => {
                outgoing.share = tag;
                self.deliveries().deliver_one(now, outgoing, target);
            }
            None => self.connections.decline(now, tag.as_ref(), || outgoing.stored_message()),
        }
    }
}
