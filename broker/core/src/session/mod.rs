//! MQTT sessions: client state that can outlive a connection. Pure.
//!
//! Built on topics and messages. The engine moves data between sessions and connections. Spec: MQTT
//! 5.0 section 4.1.

mod by_client_id;
mod by_user;
mod delivery;
mod durable_view;
mod handover;
mod in_flight;
mod inbound_qos2;
pub(crate) mod inspect;
mod lazy_box;
mod new_subscriptions;
mod queue;
mod queue_account;
mod reader_tag;
mod retained_cursors;
mod serialised_state;
pub(crate) mod share_tag;
mod subscription_account;
mod subscriptions;
mod table;

#[cfg(test)]
mod in_flight_test;

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_admin_api::ClientDrops;
use broker_policy::{Action, Authorizer, Digest};

pub(crate) use by_user::{ByUser, UserHash};
pub(crate) use delivery::Delivery;
pub(crate) use durable_view::DurableView;
pub(crate) use handover::Handover;
pub(crate) use in_flight::{AckError, InFlight, Resend};
pub(crate) use inbound_qos2::InboundQoS2;
pub(crate) use inspect::Since;
pub(crate) use lazy_box::LazyBox;
pub(crate) use new_subscriptions::{LastValue, NewSubscriptions};
pub(crate) use queue::{Queue, QueueLimits, WillOrder};
pub(crate) use queue_account::{Charge, QueueAccount, TeamAccount};
pub(crate) use reader_tag::ReaderTag;
pub(crate) use retained_cursors::{RetainedCursor, RetainedCursors};
pub use serialised_state::{
    DeliveryState, HandoverItem, InFlightState, RetainedProgress, SessionState, SubscriptionState,
};
pub(crate) use subscription_account::SubscriptionAccount;
pub(crate) use subscriptions::Subscriptions;
pub(crate) use table::Sessions;

use crate::codec::packet::SubscriptionOptions;
use crate::connection::{ConnectionSlot, Identity, Will};
use crate::topic::{TopicFilter, matches};
use crate::types::{Claim, ClientId, Millis, QoS, SubscriptionId};

/// Index of a session in its engine.
pub(crate) type SessionSlot = u32;

/// A session's subscription.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Subscription {
    pub(crate) filter: Arc<str>,
    pub(crate) options: SubscriptionOptions,
    pub(crate) id: Option<SubscriptionId>,
}

/// A session.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) client_id: ClientId,
    /// Distinguishes sessions that reuse the same slot.
    pub(crate) serial: u32,
    pub(crate) claim: Claim,
    pub(crate) identity: Identity,
    pub(crate) authorizer: Authorizer,
    /// Present if its team has a quota.
    pub(crate) team: Option<Arc<TeamAccount>>,
    /// Whether queued or in-flight messages were authorised under earlier ACLs.
    pub(crate) needs_recheck: bool,
    /// Whether its subscriptions have yet to be checked against a new policy.
    pub(crate) has_unchecked_filters: bool,
    pub(crate) connection: Option<ConnectionSlot>,
    /// When its client connected last.
    pub(crate) connected_at: Since,
    /// Messages dropped by this engine since then. The connection counts oversized ones.
    pub(crate) drops: LazyBox<ClientDrops>,
    /// Session Expiry Interval in seconds; `u32::MAX` for never.
    pub(crate) expiry_seconds: u32,
    /// The expiry time; `NEVER` while the client is connected.
    pub(crate) expires_at: Millis,
    pub(crate) subscriptions: Subscriptions<Subscription>,
    /// The subscriptions that its ACLs deny at present. They match nothing.
    pub(crate) dormant: LazyBox<Dormant>,
    /// Present in an in-memory session whose user was deleted.
    pub(crate) orphan: Option<Box<Orphan>>,
    pub(crate) in_flight: LazyBox<InFlight>,
    /// The in-flight bytes already included in the engine's total.
    pub(crate) in_flight_counted: u64,
    pub(crate) queue: LazyBox<Queue>,
    pub(crate) inbound_qos2: LazyBox<InboundQoS2>,
    /// At most one for each Subscription.
    pub(crate) retained_cursors: LazyBox<RetainedCursors>,
    /// Whether its retained message search continues in a later event-loop iteration.
    pub(crate) is_searching: bool,
    /// A checksum of the last ACL denial reported for the client.
    pub(crate) denied: Option<u32>,
    pub(crate) will: Option<Box<Will>>,
    /// When the will of a lost connection is published; `NEVER` while it is connected.
    pub(crate) will_at: Millis,
    /// The deadline of its timer entry.
    pub(crate) timer_at: Millis,
    /// The engine's delivery progress, for a durable session.
    pub(crate) durable: Option<Box<DurableView>>,
    /// Present during a handover between engines.
    pub(crate) handover: Option<Box<Handover>>,
    /// Present while its newest subscriptions await retained messages.
    pub(crate) new_subscriptions: Option<Box<NewSubscriptions>>,
}

/// The credential with which a deleted user adopts its session, and the end of the retention.
#[derive(Debug)]
pub(crate) struct Orphan {
    pub(crate) credential: Digest,
    pub(crate) until: Millis,
}

/// Dormant subscriptions, by filter.
pub(crate) type Dormant = BTreeMap<Arc<str>, Subscription>;

impl lazy_box::Unwritten for Dormant {
    const UNWRITTEN: &'static Self = &Self::new();
}

impl Session {
    /// Its active and dormant subscriptions.
    pub(crate) fn all_subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        self.subscriptions.iter().chain(self.dormant.values())
    }

    pub(crate) fn subscription_count(&self) -> usize {
        self.subscriptions.len() + self.dormant.len()
    }

    /// Whether it owns its client ID, unlike a handed-over session or an HTTP caller's.
    pub(crate) fn has_claim(&self) -> bool {
        self.taken_over_by().is_none() && !self.client_id.is_http()
    }

    /// Whether it can outlive its connection, so that messages must be kept until acknowledged.
    pub(crate) const fn is_persistent(&self) -> bool {
        self.expiry_seconds > 0
    }

    /// Whether a queued message may be delivered. Its subscription may have
    /// become dormant since it was queued.
    #[inline]
    pub(crate) fn may_deliver_queued(&self, topic: &str, qos: QoS) -> bool {
        let mut pending = self.durable.iter().flat_map(|view| &view.pending_filters);
        let wants = |filter: &Arc<str>| {
            TopicFilter::parse_unbounded(filter).is_ok_and(|it| matches(it.filter(), topic))
        };
        // The second permission also covers unsubscribed filters, and avoids the search.
        self.authorizer.allows(Action::Receive, topic)
            && (self.authorizer.allows_subscription(topic, qos)
                || self.subscriptions.any_match(topic, |_| true)
                || pending.any(wants))
    }

    /// Whether the client is still authorised to receive a queued message.
    pub(crate) fn may_still_receive(&self, delivery: &Delivery) -> bool {
        !self.needs_recheck
            || match self.dormant.is_empty() {
                true => self.authorizer.allows(Action::Receive, delivery.message.topic()),
                false => self.may_deliver_queued(delivery.message.topic(), delivery.qos),
            }
    }

    /// The claim that took the session over, if this is only the remaining stub.
    pub(crate) fn taken_over_by(&self) -> Option<Claim> {
        self.handover.as_ref().and_then(|handover| handover.taken_by)
    }

    /// Whether an existing subscription is still authorised.
    pub(crate) fn may_keep_subscription(&self, filter: &str) -> bool {
        !self.has_unchecked_filters || self.authorizer.allows(Action::Subscribe, filter)
    }

    pub(crate) fn subscription_index(&self, filter: &str) -> Option<usize> {
        self.subscriptions.position(filter)
    }
}
