//! Borrowed views of the engine. Each view holds the fields that one step needs, so a method's type shows
//! which state it can change.

use std::collections::HashMap;
use std::sync::Arc;

use broker_policy::Policy;
use foldhash::fast::FixedState;

use super::backpressure::{FullQueues, PressureState};
use super::bans::BanEnforcer;
use super::delayed::Delayed;
use super::durable::RaftAccess;
use super::effect::ProposalIds;
use super::events::ConnectionDetails;
use super::forwarding::Forwards;
use super::handover::Handovers;
use super::http_callers::Callers;
use super::listener_restrictions::Listeners;
use super::order::Order;
use super::publish_frame_cache::Frames;
use super::random::Random;
use super::rate_limit::ListenerLimits;
use super::retained::Searches;
use super::shared_subscriptions::Balancer;
use super::streams::Readers;
use super::timers::Timers;
use super::validation::ValidationState;
use super::{Counters, Effect, Engine, EngineConfig};
use crate::connection::Connections;
use crate::connection_history::Timeline;
use crate::retained::RetainedSource;
use crate::router::Router;
use crate::session::Sessions;
use crate::types::{ConnectionId, ProposalId};

/// The type of each engine field that a view borrows.
#[rustfmt::skip]
macro_rules! field_type {
    (config) => { EngineConfig };
    (sessions) => { Sessions };
    (connections) => { Connections };
    (counters) => { Counters };
    (frames) => { Frames };
    (durable) => { RaftAccess };
    (readers) => { Readers };
    (effects) => { Vec<Effect> };
    (router) => { Router };
    (random) => { Random };
    (forwards) => { Forwards };
    (proposal_ids) => { ProposalIds };
    (details) => { ConnectionDetails };
    (timeline) => { Timeline };
    (validation) => { ValidationState };
    (policy) => { Arc<Policy> };
    (balancer) => { Balancer };
    (delayed) => { Delayed };
    (bans) => { BanEnforcer };
    (assigned_ids) => { u64 };
    (timers) => { Timers };
    (listener_limits) => { ListenerLimits };
    (retained) => { Arc<dyn RetainedSource> };
    (order) => { Order };
    (handovers) => { Handovers };
    (full_queues) => { FullQueues };
    (pressure) => { PressureState };
    (callers) => { Callers };
    (retained_lookups) => { Searches };
    (proposals) => { HashMap<ProposalId, ConnectionId, FixedState> };
}

/// Defines a view, and the method that borrows it from each listed owner: the engine, or a wider
/// view. Without a doc comment, the view is defined elsewhere.
macro_rules! view {
    ($(#[$doc:meta])+ $method:ident for $($owner:ty),+ => $view:ident {
        $($read:ident),+ $(; mut $($written:ident),+)?
    }) => {
        $(#[$doc])+
        pub(super) struct $view<'a> {
            $(pub(super) $read: &'a field_type!($read),)+
            $($(pub(super) $written: &'a mut field_type!($written),)+)?
        }
        view!($method for $($owner),+ => $view { $($read),+ $(; mut $($written),+)? });
    };
    ($method:ident for $($owner:ty),+ => $view:ident $fields:tt) => {
        $(impl $owner { view!($method, $view $fields); })+
    };
    ($method:ident, $view:ident { $($read:ident),+ }) => {
        pub(super) const fn $method(&self) -> $view<'_> {
            $view { $($read: &self.$read),+ }
        }
    };
    ($method:ident, $view:ident { $($read:ident),*; mut $($written:ident),+ }) => {
        pub(super) const fn $method(&mut self) -> $view<'_> {
            $view { $($read: &self.$read,)* $($written: &mut self.$written),+ }
        }
    };
}

view!(listeners for Engine, Deliveries<'_>, Proposals<'_>, Emitter<'_>, Streams<'_>, ClientIds<'_>,
    Acknowledgements<'_>
    => Listeners {
    config, connections, sessions
});
view! {
    /// Writes packets to the output buffers of connections.
    outputs for Engine, Deliveries<'_>, Proposals<'_>, Validation<'_>, Sharing<'_>, Delays<'_>,
        Acknowledgements<'_> => Outputs {
        config, sessions; mut connections, counters, durable
    }
}
view! {
    /// Delivers messages to this engine's sessions: sends them at once, or queues them.
    deliveries for Engine, Sharing<'_>, Proposals<'_>, Streams<'_>, Balancing<'_>, Lookups<'_>,
        Routing<'_>, Backpressure<'_> => Deliveries {
        config, readers; mut connections, sessions, counters, frames, effects, durable
    }
}
view! {
    /// Keeps the session table and the router in step when sessions or Subscriptions change.
    registry for Engine, Sharing<'_>, Proposals<'_> => Registry {
        config; mut connections, sessions, counters, router, order
    }
}
view! {
    /// Chooses a member of a Shared Subscription and delivers a message to it.
    sharing for Engine, Balancing<'_>, Routing<'_> => Sharing {
        config, readers;
        mut connections, sessions, counters, frames, effects, router, random, forwards, durable,
        order
    }
}
view! {
    /// Proposes changes to the replicated state, and sends its messages to clients.
    proposals for Engine, Streams<'_>, Delays<'_>, Lookups<'_> => Proposals {
        config;
        mut connections, sessions, counters, frames, effects, router, durable,
        proposal_ids, readers, order
    }
}
view! {
    /// Reports connections and refusals to the device registry.
    devices for Engine, Deliveries<'_>, Feeds<'_>, Emitter<'_> => Devices {
        config, connections, sessions, counters; mut durable
    }
}
view! {
    /// Proposes messages and events to feeds.
    feeds for Engine, Outputs<'_>, Deliveries<'_>, Proposals<'_>, Emitter<'_>, Validation<'_>
        => Feeds {
        config, sessions; mut connections, counters, durable
    }
}
view! {
    /// Reports what clients do: to rules, to the device registry and to the timeline.
    events for Engine, Streams<'_> => Emitter {
        config, sessions; mut connections, counters, durable, details, timeline
    }
}
view! {
    /// Runs schemas and extension hooks.
    validation for Engine => Validation {
        config, sessions; mut connections, counters, router, durable, validation
    }
}
view! {
    /// Runs stream readers, which send to clients or fill their durable queues.
    streams for Engine => Streams {
        config;
        mut connections, sessions, counters, frames, effects, router, durable,
        proposal_ids, readers, order, details, timeline
    }
}
view! {
    /// Answers which members of a Shared Subscription can take a message.
    membership for Engine, Balancing<'_>, Backpressure<'_> => Membership {
        config, policy, router, sessions, durable, readers
    }
}
view! {
    /// Moves queued messages between the members of a Shared Subscription.
    balancing for Engine => Balancing {
        config, policy, readers;
        mut connections, sessions, counters, frames, effects, router, random, forwards, durable,
        order, balancer
    }
}
view! {
    /// Stores delayed messages, in memory or in the replicated state.
    delays for Engine => Delays {
        config, policy;
        mut connections, sessions, counters, frames, effects, router, durable,
        proposal_ids, readers, order, delayed
    }
}
view! {
    /// Checks connections against the bans.
    ban_checks for Engine => BanChecks {
        bans, connections, sessions, durable
    }
}
view! {
    /// Generates client IDs.
    client_ids for Engine => ClientIds {
        config, policy, connections, sessions; mut assigned_ids
    }
}
view! {
    /// Applies the publish rate limits.
    rate_limits for Engine => RateLimits {
        config, policy, sessions, durable; mut connections, counters, timers, listener_limits
    }
}
view! {
    /// Starts and continues enhanced authentication.
    auth_exchanges for Engine => AuthExchanges {
        policy, sessions; mut connections, effects
    }
}
view! {
    /// Decides whether the disks have space for a message.
    disk_checks for Engine => DiskChecks {
        retained, proposals; mut durable
    }
}
view! {
    /// Blocks packets that could overtake, and delays a client's next connection.
    sequencing for Engine => Sequencing {
        validation, proposals, retained;
        mut connections, sessions, router, durable, timers, effects, order
    }
}
view! {
    /// Decides which publishers must wait for subscribers, the Raft log or memory.
    backpressure for Engine => Backpressure {
        config, policy, readers, callers, proposals;
        mut connections, sessions, counters, frames, effects, router, durable, full_queues, pressure
    }
}
view! {
    /// Sends the retained messages of new subscriptions.
    lookups for Engine => Lookups {
        config, policy, retained;
        mut connections, sessions, counters, frames, effects, router, durable,
        proposal_ids, readers, order, retained_lookups
    }
}
view! {
    /// Sends a message to in-memory sessions, groups and other engines, or holds it.
    routing for Engine => Routing {
        config, readers;
        mut connections, sessions, counters, frames, effects, router, random, forwards, durable,
        order, handovers
    }
}
view! {
    /// Responds to a PUBLISH.
    acknowledgements for Engine => Acknowledgements {
        config; mut connections, sessions, counters, durable, proposals, order
    }
}
