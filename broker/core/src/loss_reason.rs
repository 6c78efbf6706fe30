//! Why a broker drops a message, refuses a request or disconnects a client. Pure data.

use broker_admin_api::RefusalKind;
use serde::{Deserialize, Serialize};

/// What shows that a connected client no longer has a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// A message to the same topic is accepted.
    Publish,
    /// A message to the same topic is accepted, or any other at QoS 1 or 2.
    Store,
    /// The session has the subscription.
    Subscribe,
    /// The client receives a message, and may receive the topic.
    Delivery,
    /// It has not recurred for a minute, because the delivery of other messages proves nothing.
    Time,
    /// The client is no longer paused.
    Resume,
    /// Only a new connection.
    Reconnect,
}

macro_rules! loss_reasons {
    ($($reason:ident $name:literal $kind:ident $recovery:ident, $headline:literal, $next_step:literal;)+) => {
        /// The reason for a drop, a refusal or a forced disconnect.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        pub enum LossReason {
            $(#[doc = $headline] $reason,)+
        }

        impl LossReason {
            /// Every reason.
            pub const ALL: &[Self] = &[$(Self::$reason),+];

            /// Its name in logs and in the admin API.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$reason => $name,)+ }
            }

            /// Its category in the admin API.
            #[must_use]
            pub const fn kind(self) -> RefusalKind {
                match self { $(Self::$reason => RefusalKind::$kind,)+ }
            }

            /// What happened to the device.
            #[must_use]
            pub const fn headline(self) -> &'static str {
                match self { $(Self::$reason => $headline,)+ }
            }

            /// What to do about it.
            #[must_use]
            pub const fn next_step(self) -> &'static str {
                match self { $(Self::$reason => $next_step,)+ }
            }

            pub(crate) const fn recovery(self) -> Recovery {
                match self { $(Self::$reason => Recovery::$recovery,)+ }
            }
        }
    };
}

// Persisted by position: only append. The first reason of each kind stands for entries without one.
loss_reasons! {
    ConnectRejected "connect_rejected" Connect Reconnect, "Its connection was rejected",
        "Check its credentials, certificate and user, and look for a ban";
    PublishDenied "publish_denied" Publish Publish, "It was not authorised to publish",
        "Correct the device's topic, or allow it in an ACL";
    SubscribeDenied "subscribe_denied" Subscribe Subscribe, "It was not authorised to subscribe",
        "Allow the filter in an ACL. The device must then subscribe again";
    ReceiveDenied "receive_denied" Receive Delivery, "It was not authorised to receive a message",
        "Allow the topic in an ACL, or narrow the device's subscription";
    SchemaRejected "schema_rejected" Validation Publish, "Its message was rejected",
        "Correct the payload or the schema";
    LimitReached "limit_reached" Quota Store, "Its message was refused, because a limit is reached",
        "Find the full queue with `devices --refused`, or the full stream or disk in the cluster's status";
    PacketTooLarge "packet_too_large" PacketSize Reconnect, "A packet was too large",
        "Send smaller messages, or raise mqtt.packet_bytes_max";
    TakenOver "taken_over" TakenOver Reconnect, "Another connection with its client ID replaced it",
        "Give each device its own client ID";
    QueueFull "queue_full" QueueFull Delivery, "Its queue was full, so messages for it were dropped or refused",
        "Make the device connect and acknowledge sooner, or raise sessions.queued_messages_max";
    NoSubscribers "no_subscribers" NoSubscribers Publish, "Its message had no subscribers",
        "Check the topic, and whether the backend is subscribed";
    Closed "closed" Closed Reconnect, "The broker closed its connection",
        "Trace the client to see its last packets";
    WillDenied "will_denied" Publish Reconnect, "Its will or delayed message was not authorised",
        "Allow the topic in an ACL";
    ReplayDenied "replay_denied" Subscribe Subscribe, "It was not authorised to replay a stream",
        "Grant the replay permission for the filter";
    ExtensionRejected "extension_rejected" Validation Publish,
        "Its message was rejected by an extension", "Check the extension's reason and its logs";
    ExtensionDiscarded "extension_discarded" Validation Publish,
        "Its message was discarded by an extension", "Check whether the extension should keep it";
    ExtensionWithheld "extension_withheld" Receive Time,
        "An extension withheld a message from it", "Check the extension's reason and its logs";
    PayloadTooLarge "payload_too_large" PacketSize Publish,
        "Its payload was too large for the listener",
        "Send smaller messages, or raise the listener's payload limit";
    DeliveryTooLarge "delivery_too_large" PacketSize Time,
        "A message was too large for its Maximum Packet Size",
        "Raise the device's Maximum Packet Size, or send it smaller messages";
    DelayedRejected "delayed_rejected" Quota Store, "Its delayed message was rejected",
        "Check the form of the $delayed topic, and the limits in [delayed]";
    RateLimited "rate_limited" Quota Resume, "A rate limit is holding back its messages",
        "Raise the quota of its user or listener, or make the device send less";
    SubscriptionLimit "subscription_limit" Quota Subscribe, "It has too many subscriptions",
        "Use wildcards, or raise sessions.subscriptions_max";
    SlowConsumer "slow_consumer" QueueFull Delivery,
        "It read too slowly, so QoS 0 messages were dropped",
        "Subscribe with QoS 1, or to fewer topics";
    Expired "expired" QueueFull Delivery, "A message expired before it could receive it",
        "Raise the Message Expiry Interval, or make the device connect more often";
    DeadLettered "dead_lettered" Validation Reconnect, "Its message became a dead letter",
        "List the dead letters to see the error, correct it, and replay them";
    RetainedSkipped "retained_skipped" QueueFull Reconnect,
        "It disconnected before it had all retained messages", "Make the device subscribe again";
    SubscribeRejected "subscribe_rejected" Subscribe Subscribe, "Its subscription was rejected",
        "Correct the filter, or the stream or extension that rejects it. The device must then subscribe again";
    AccessRevoked "access_revoked" Closed Reconnect, "It was disconnected, because its login was no longer valid",
        "Check its user, credentials and certificate, and look for a ban";
    WillRejected "will_rejected" Validation Reconnect, "Its will or delayed message was rejected",
        "Correct the payload, or the schema or extension that checks its topic";
    DeliveryDiscarded "delivery_discarded" Receive Delivery, "A message for it was discarded by an extension",
        "Check whether the extension should deliver it";
}

impl LossReason {
    /// The reason with this [name](Self::name).
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.name() == name)
    }

    /// The usual reason of a kind.
    #[must_use]
    pub fn of_kind(kind: RefusalKind) -> Self {
        Self::ALL.iter().copied().find(|it| it.kind() == kind).unwrap_or(Self::Closed)
    }

    /// A reason does not replace a current one with a higher priority.
    pub(crate) const fn priority(self) -> u8 {
        match self {
            Self::NoSubscribers => 0,
            Self::Expired
            | Self::WillDenied
            | Self::WillRejected
            | Self::DeliveryDiscarded
            | Self::RateLimited => 1,
            _ => 2,
        }
    }
}
