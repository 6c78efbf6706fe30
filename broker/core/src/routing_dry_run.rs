//! Dry-run routing: predicts a message's outcome for each subscribed session. Pure.

use std::cmp::Reverse;
use std::fmt;

use broker_admin_api::WayOutcome;
use broker_policy::{Action, Authorizer, Explanation};

use crate::admin_scan::{SessionInfo, covers_topic, visit_cost};
use crate::codec::packet::SubscriptionOptions;
use crate::router::Message;
use crate::state::SessionLimits;
use crate::topic::is_shared;
use crate::types::QoS;

/// The cost of evaluating one recipient, counted towards the batch budget.
const DECISION_WORK: usize = 8;

/// An admitted message that is evaluated but not published.
#[derive(Debug)]
pub struct Probe {
    /// The message, under its final topic.
    pub message: Message,
    /// Its publisher's Client Identifier.
    pub publisher: String,
    /// The durable session limits.
    pub limits: SessionLimits,
    /// Whether the replicated state would reject the message entirely.
    pub is_state_full: bool,
}

/// A session, or a member of a group, whose filter matches.
#[derive(Debug)]
pub struct RouteReceiver<'a> {
    /// The session.
    pub session: SessionInfo<'a>,
    /// The full filter that determines the outcome.
    pub filter: &'a str,
    /// The QoS of the delivery.
    pub qos: QoS,
    /// The predicted outcome. For a group member, assumes that it is selected.
    pub outcome: DeliveryOutcome,
}

/// A message's predicted outcome for one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// It is sent at once.
    Sent,
    /// It is queued until the client reconnects.
    Away,
    /// It waits for the client to read or acknowledge earlier ones.
    Behind,
    /// It awaits authorisation by the client's identity provider.
    SourceIsAsked,
    /// The client lacks this permission.
    Denied(Action, Explanation),
    /// The client's identity provider has denied the topic.
    SourceDenies,
    /// The topic is outside the mount point of the client's listener.
    OutsideMountPoint,
    /// No Local suppresses the client's own message.
    NoLocal,
    /// It has QoS 0, and the client is offline.
    AwayAtQoS0,
    /// It has QoS 0, and the client reads too slowly.
    SlowConsumer,
    /// The session's queue is full.
    QueueFull,
    /// In-memory sessions have reached their total queue limit.
    MemoryFull,
    /// The replicated state is full.
    StateFull,
    /// It is larger than the client's Maximum Packet Size.
    TooLarge,
}

impl DeliveryOutcome {
    /// The corresponding admin API outcome.
    #[must_use]
    pub const fn to_api_outcome(&self) -> WayOutcome {
        match self {
            Self::Sent => WayOutcome::Delivered,
            Self::Away | Self::Behind | Self::SourceIsAsked => WayOutcome::Queued,
            Self::Denied(..) | Self::SourceDenies | Self::OutsideMountPoint => WayOutcome::Denied,
            Self::NoLocal
            | Self::AwayAtQoS0
            | Self::SlowConsumer
            | Self::QueueFull
            | Self::MemoryFull
            | Self::StateFull
            | Self::TooLarge => WayOutcome::Dropped,
        }
    }

    /// `None` if the client has the permission.
    pub(crate) fn denial(client: &Authorizer, action: Action, text: &str) -> Option<Self> {
        (!client.allows(action, text)).then(|| Self::Denied(action, client.explain(action, text)))
    }
}

impl fmt::Display for DeliveryOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Denied(Action::Receive, why) => return write!(f, "receiving is {why}"),
            Self::Denied(_, why) => return write!(f, "the subscription is now {why}"),
            Self::Sent => "the client is connected and ready to receive",
            Self::Away => "the session queues it until the client reconnects",
            Self::Behind => "the client has yet to read or acknowledge earlier messages",
            Self::SourceIsAsked => "the user's identity provider must authorise it first",
            Self::SourceDenies => "the user's identity provider denies this topic",
            Self::OutsideMountPoint => "the topic is outside the mount point of its listener",
            Self::NoLocal => "it is the client's own message, and the subscription has No Local",
            Self::AwayAtQoS0 => "the client is offline, and QoS 0 messages are not queued",
            Self::SlowConsumer => "the client reads too slowly, and QoS 0 is not queued",
            Self::QueueFull => "the session's queue is full",
            Self::MemoryFull => "this broker's in-memory queues have reached their total limit",
            Self::StateFull => {
                "the replicated state is full: its queues, the retained messages or the disk have \
                 reached their limit"
            }
            Self::TooLarge => "it is larger than the client's Maximum Packet Size",
        })
    }
}

impl Probe {
    /// Visits one result per matching group of a session, and one for all its other matching
    /// subscriptions. `decide` receives the filter and its Maximum QoS. Returns the cost.
    pub(crate) fn visit_receivers<'a>(
        &self,
        topic: &str,
        session: SessionInfo<'_>,
        subscriptions: impl Iterator<Item = (&'a str, SubscriptionOptions)>,
        mut decide: impl FnMut(&str, QoS) -> (QoS, DeliveryOutcome),
        visit: &mut impl FnMut(RouteReceiver<'_>),
    ) -> usize {
        let (mut work, mut own) = (0, None);
        let mut decided = |filter: &str, qos: QoS, is_heard: bool| {
            let (qos, outcome) = decide(filter, qos);
            let is_kept_back = !is_heard && outcome.to_api_outcome() != WayOutcome::Denied;
            let outcome = if is_kept_back { DeliveryOutcome::NoLocal } else { outcome };
            visit(RouteReceiver { session, filter, qos, outcome });
            DECISION_WORK
        };
        for (filter, options) in subscriptions {
            work += visit_cost(filter);
            if !covers_topic(filter, topic) {
                continue;
            }
            if is_shared(filter) {
                work += decided(filter, options.qos, true);
            } else {
                let is_heard = !options.no_local || session.client_id != self.publisher;
                own = own.max(Some((is_heard, options.qos, Reverse(filter))));
            }
        }
        work + own.map_or(0, |(is_heard, qos, Reverse(filter))| decided(filter, qos, is_heard))
    }
}
