//! Borrowed views of the engine. Each view holds the fields that one step needs, so a method's type shows
//! which state it can change.

use super::frames::Frames;
use super::listener::Listeners;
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
}

impl Deliveries<'_> {
    pub(super) fn outputs(&mut self) -> Outputs<'_> {
        Outputs {
            config: self.config,
            connections: self.connections,
            sessions: self.sessions,
            counters: self.counters,
            frames: self.frames,
        }
    }

    pub(super) const fn listeners(&self) -> Listeners<'_> {
        Listeners { config: self.config, connections: self.connections, sessions: self.sessions }
    }
}

/// Keeps the session table and the router in step when sessions or Subscriptions change.
pub(super) struct Registry<'a> {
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
}

impl Sharing<'_> {
    pub(super) fn deliveries(&mut self) -> Deliveries<'_> {
        Deliveries {
            config: self.config,
            connections: self.connections,
            sessions: self.sessions,
            counters: self.counters,
            frames: self.frames,
            effects: self.effects,
            durable: self.durable,
        }
    }

    pub(super) fn registry(&mut self) -> Registry<'_> {
        Registry { sessions: self.sessions, counters: self.counters, router: self.router }
    }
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

impl Proposals<'_> {
    pub(super) fn outputs(&mut self) -> Outputs<'_> {
        Outputs {
            config: self.config,
            connections: self.connections,
            sessions: self.sessions,
            counters: self.counters,
            frames: self.frames,
        }
    }

    pub(super) fn deliveries(&mut self) -> Deliveries<'_> {
        Deliveries {
            config: self.config,
            connections: self.connections,
            sessions: self.sessions,
            counters: self.counters,
            frames: self.frames,
            effects: self.effects,
            durable: self.durable,
        }
    }

    pub(super) fn registry(&mut self) -> Registry<'_> {
        Registry { sessions: self.sessions, counters: self.counters, router: self.router }
    }

    pub(super) const fn listeners(&self) -> Listeners<'_> {
        Listeners { config: self.config, connections: self.connections, sessions: self.sessions }
    }
}

impl Engine {
    pub(super) fn proposals(&mut self) -> Proposals<'_> {
        Proposals {
            config: &self.config,
            connections: &mut self.connections,
            sessions: &mut self.sessions,
            counters: &mut self.counters,
            frames: &mut self.frames,
            effects: &mut self.effects,
            router: &mut self.router,
            durable: &mut self.durable,
            proposal_ids: &mut self.proposal_ids,
            readers: &mut self.readers,
        }
    }

    pub(super) fn sharing(&mut self) -> Sharing<'_> {
        Sharing {
            config: &self.config,
            connections: &mut self.connections,
            sessions: &mut self.sessions,
            counters: &mut self.counters,
            frames: &mut self.frames,
            effects: &mut self.effects,
            router: &mut self.router,
            random: &mut self.random,
            forwards: &mut self.forwards,
            durable: &mut self.durable,
        }
    }

    pub(super) fn registry(&mut self) -> Registry<'_> {
        Registry {
            sessions: &mut self.sessions,
            counters: &mut self.counters,
            router: &mut self.router,
        }
    }

    pub(super) fn deliveries(&mut self) -> Deliveries<'_> {
        Deliveries {
            config: &self.config,
            connections: &mut self.connections,
            sessions: &mut self.sessions,
            counters: &mut self.counters,
            frames: &mut self.frames,
            effects: &mut self.effects,
            durable: &mut self.durable,
        }
    }

    pub(super) fn outputs(&mut self) -> Outputs<'_> {
        Outputs {
            config: &self.config,
            connections: &mut self.connections,
            sessions: &self.sessions,
            counters: &mut self.counters,
            frames: &mut self.frames,
        }
    }
}
