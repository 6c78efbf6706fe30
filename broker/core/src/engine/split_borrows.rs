//! Borrowed views of the engine. Each view holds the fields that one step needs, so a method's type shows
//! which state it can change.

use super::listener_restrictions::Listeners;
use super::publish_frame_cache::Frames;
use super::{Counters, Effect, Engine, EngineConfig};
use crate::connection::Connections;
use crate::engine::durable::DurablePart;
use crate::engine::effect::ProposalIds;
use crate::engine::forwarding::Forwards;
use crate::engine::random::Random;
use crate::engine::streams::Readers;
use crate::router::Router;
use crate::session::Sessions;

/// Writes packets to the output buffers of connections.
pub(super) struct Outputs<'a> {
    pub(super) config: &'a EngineConfig,
    pub(super) connections: &'a mut Connections,
    pub(super) sessions: &'a Sessions,
    pub(super) counters: &'a mut Counters,
    pub(super) frames: &'a mut Frames,
    pub(super) durable: &'a mut DurablePart,
}

/// Delivers messages to this engine's sessions: sends them at once, or queues them.
pub(super) struct Deliveries<'a> {
    pub(super) config: &'a EngineConfig,
    pub(super) connections: &'a mut Connections,
    pub(super) sessions: &'a mut Sessions,
    pub(super) counters: &'a mut Counters,
    pub(super) frames: &'a mut Frames,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) durable: &'a mut DurablePart,
    pub(super) readers: &'a Readers,
}

/// Keeps the session table and the router in step when sessions or Subscriptions change.
pub(super) struct Registry<'a> {
    pub(super) config: &'a EngineConfig,
    pub(super) connections: &'a mut Connections,
    pub(super) sessions: &'a mut Sessions,
    pub(super) counters: &'a mut Counters,
    pub(super) router: &'a mut Router,
}

/// Chooses a member of a Shared Subscription and delivers a message to it.
pub(super) struct Sharing<'a> {
    pub(super) config: &'a EngineConfig,
    pub(super) connections: &'a mut Connections,
    pub(super) sessions: &'a mut Sessions,
    pub(super) counters: &'a mut Counters,
    pub(super) frames: &'a mut Frames,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) router: &'a mut Router,
    pub(super) random: &'a mut Random,
    pub(super) forwards: &'a mut Forwards,
    pub(super) durable: &'a mut DurablePart,
    pub(super) readers: &'a Readers,
}

/// Proposes changes to the replicated state, and sends its messages to clients.
pub(super) struct Proposals<'a> {
    pub(super) config: &'a EngineConfig,
    pub(super) connections: &'a mut Connections,
    pub(super) sessions: &'a mut Sessions,
    pub(super) counters: &'a mut Counters,
    pub(super) frames: &'a mut Frames,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) router: &'a mut Router,
    pub(super) durable: &'a mut DurablePart,
    pub(super) proposal_ids: &'a mut ProposalIds,
    pub(super) readers: &'a mut Readers,
}

/// Defines the method that borrows a view from each listed owner: the engine, or a wider view.
macro_rules! view {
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

view!(listeners for Engine, Deliveries<'_>, Proposals<'_> => Listeners {
    config, connections, sessions
});
view!(outputs for Engine, Deliveries<'_>, Proposals<'_> => Outputs {
    config, sessions; mut connections, counters, frames, durable
});
view!(deliveries for Engine, Sharing<'_>, Proposals<'_> => Deliveries {
    config, readers; mut connections, sessions, counters, frames, effects, durable
});
view!(registry for Engine, Sharing<'_>, Proposals<'_> => Registry {
    config; mut connections, sessions, counters, router
});
view!(sharing for Engine => Sharing {
    config, readers;
    mut connections, sessions, counters, frames, effects, router, random, forwards, durable
});
view!(proposals for Engine => Proposals {
    config;
    mut connections, sessions, counters, frames, effects, router, durable, proposal_ids, readers
});
