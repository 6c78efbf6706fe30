//! Sessions: what is kept for a client beyond its Network Connection. Pure.
//!
//! Layer: above topics and messages, below the engine, which moves bytes between sessions and
//! connections. Spec: MQTT 5.0 section 4.1.

mod by_client_id;
mod by_user;
mod delivery;
mod durable_view;
mod handover;
mod in_flight;
mod inbound;
pub(crate) mod inspect;
mod new_subscriptions;
mod on_demand;
mod queue;
mod reader_tag;
mod state;
mod subscriptions;
mod table;

#[cfg(test)]
mod in_flight_test;

use std::collections::VecDeque;
use std::sync::Arc;

use broker_admin_api::ClientDrops;
use broker_policy::{Action, Authorizer};

pub(crate) use by_user::{ByUser, UserHash};
pub(crate) use delivery::Delivery;
pub(crate) use durable_view::DurableView;
pub(crate) use handover::Handover;
pub(crate) use in_flight::{AckError, InFlight, Resend};
pub(crate) use inbound::InboundQoS2;
pub(crate) use inspect::Since;
pub(crate) use new_subscriptions::NewSubscriptions;
pub(crate) use on_demand::OnDemand;
pub(crate) use queue::{Queue, QueueLimits};
pub(crate) use reader_tag::ReaderTag;
pub use state::{
    DeliveryState, InFlightState, RestMessage, RetainedProgress, SessionState, SubscriptionState,
};
pub(crate) use subscriptions::Subscriptions;
pub(crate) use table::Sessions;

use self::on_demand::Unwritten;
use crate::codec::packet::SubscriptionOptions;
use crate::connection::{ConnectionSlot, Identity, Will};
use crate::topic::{TopicFilter, matches};
use crate::types::{Claim, ClientId, Millis, QoS, SubscriptionId};

/// Index of a session in its engine.
pub(crate) type SessionSlot = u32;

/// A Subscription as its session knows it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Subscription {
    pub(crate) filter: Arc<str>,
    pub(crate) options: SubscriptionOptions,
    pub(crate) id: Option<SubscriptionId>,
}

/// Retained messages that a Subscription is still to be sent.
#[derive(Debug)]
pub(crate) struct RetainedCursor {
    pub(crate) filter: Arc<str>,
    pub(crate) options: SubscriptionOptions,
    pub(crate) id: Option<SubscriptionId>,
    /// The topic looked at last.
    pub(crate) after: Option<Box<str>>,
    /// The only topic that is meant.
    pub(crate) topic: Option<Box<str>>,
}

impl Unwritten for VecDeque<RetainedCursor> {
    const UNWRITTEN: &'static Self = &Self::new();
}

/// A session.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) client_id: ClientId,
    /// Tells it from others that had or will have its slot.
    pub(crate) serial: u32,
    pub(crate) claim: Claim,
    pub(crate) identity: Identity,
    pub(crate) authorizer: Authorizer,
    /// Whether messages wait, or may be sent again, that were let in under other rights.
    pub(crate) is_recheck_due: bool,
    /// Whether it may hold Subscriptions that other rights allowed: for a moment after a new policy.
    pub(crate) has_unchecked_filters: bool,
    pub(crate) connection: Option<ConnectionSlot>,
    /// When its client connected last.
    pub(crate) connected_at: Since,
    /// What this engine has dropped since then. The connection counts what was too large.
    pub(crate) drops: OnDemand<ClientDrops>,
    /// Session Expiry Interval in seconds; `u32::MAX` for never.
    pub(crate) expiry_seconds: u32,
    /// When it ends unless the client comes back; `NEVER` while it is connected.
    pub(crate) expires_at: Millis,
    pub(crate) subscriptions: Subscriptions<Subscription>,
    pub(crate) in_flight: OnDemand<InFlight>,
    /// What of the bytes in flight is in the engine's total.
    pub(crate) in_flight_counted: u64,
    pub(crate) queue: OnDemand<Queue>,
    pub(crate) inbound_qos2: OnDemand<InboundQoS2>,
    /// At most one for each Subscription.
    pub(crate) retained_cursors: OnDemand<VecDeque<RetainedCursor>>,
    /// Whether it is among those whose search for retained messages goes on in a later pass.
    pub(crate) is_searching: bool,
    /// What the client was last told to lack a right for, as a checksum.
    pub(crate) denied: Option<u32>,
    pub(crate) will: Option<Box<Will>>,
    /// When the will of a lost connection is published; `NEVER` while it is connected.
    pub(crate) will_at: Millis,
    /// When its entry in the timers is due.
    pub(crate) timer_at: Millis,
    /// Of a session that the replicated state keeps: where the engine is in it.
    pub(crate) durable: Option<Box<DurableView>>,
    /// Where it stands between two engines, if it does.
    pub(crate) handover: Option<Box<Handover>>,
    /// While messages may be under way that its latest Subscriptions are too new for.
    pub(crate) new_subscriptions: Option<Box<NewSubscriptions>>,
}

impl Session {
    /// Whether it holds its Client Identifier: it is neither given away nor a caller's.
    pub(crate) fn has_claim(&self) -> bool {
        self.given_away().is_none() && !self.client_id.is_http()
    }

    /// Whether it can outlive its connection, so that messages must be kept until acknowledged.
    pub(crate) const fn is_persistent(&self) -> bool {
        self.expiry_seconds > 0
    }

    /// Whether a message of the durable queue may go to the client. The state knows no rights, so it goes
    /// on queueing for a Subscription whose right was removed while the client was away.
    #[inline]
    pub(crate) fn may_take_queued(&self, topic: &str, qos: QoS) -> bool {
        let asked = self.durable.iter().flat_map(|view| &view.asked);
        let mut filters = self.subscriptions.iter().map(|one| &one.filter).chain(asked);
        let wants = |filter: &Arc<str>| {
            TopicFilter::parse_unbounded(filter).is_ok_and(|it| matches(it.filter(), topic))
        };
        // The second right also covers what a client has unsubscribed from, and saves the search.
        self.authorizer.allows(Action::Receive, topic)
            && (self.authorizer.allows_subscription(topic, qos) || filters.any(wants))
    }

    /// Whether the client may receive a message that has waited for it.
    pub(crate) fn may_still_receive(&self, delivery: &Delivery) -> bool {
        !self.is_recheck_due || self.authorizer.allows(Action::Receive, delivery.message.topic())
    }

    /// The claim that it was given away under: this is no session any more, but what is left of one.
    pub(crate) fn given_away(&self) -> Option<Claim> {
        self.handover.as_ref().and_then(|handover| handover.given)
    }

    /// Whether a Subscription that it holds counts.
    pub(crate) fn may_hold(&self, filter: &str) -> bool {
        !self.has_unchecked_filters || self.authorizer.allows(Action::Subscribe, filter)
    }

    pub(crate) fn subscription(&self, filter: &str) -> Option<usize> {
        self.subscriptions.position(filter)
    }
}
