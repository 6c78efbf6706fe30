//! Connects the clients of a benchmark to an engine, without a network.

use std::ops::ControlFlow;

use broker_core::codec::packet::{
    Connect, ConnectProperties, Subscribe, SubscribeFilter, SubscribeFilters, SubscriptionOptions,
};
use broker_core::codec::{Packet, UserProperties, encode};
use broker_core::engine::{
    AuthMethod, AuthOutcome, ClaimOutcome, ConnectionOrigin, Effect, Engine,
};
use broker_core::retained::{RetainedMessage, RetainedSearch, RetainedSource};
use broker_core::types::{Claim, ConnectionId, Millis, PacketId, ProtocolVersion};

pub(crate) const NOW: Millis = Millis(1_000);

pub(crate) struct NothingRetained;

impl RetainedSource for NothingRetained {
    fn for_each_match(
        &self,
        _: &str,
        _: Option<&str>,
        _: Millis,
        _: &mut usize,
        _: &mut dyn FnMut(&RetainedMessage) -> ControlFlow<()>,
    ) -> RetainedSearch {
        RetainedSearch::Done
    }
}

/// Connects a client that subscribes to its own topics and to the common ones.
pub(crate) fn connect(
    engine: &mut Engine,
    number: usize,
    other: &mut impl FnMut(&mut Engine, Effect),
) -> ConnectionId {
    let origin = ConnectionOrigin::default();
    let connection = engine.on_connection_opened(NOW, origin);
    let name = format!("pump-{number}");
    let own = format!("fleet/{name}/#");
    let options = SubscriptionOptions::default();
    let filter = |filter| SubscribeFilter { filter, options };
    let filters = [filter(own.as_str()), filter("news/+")];
    let packets = [
        Packet::Connect(Connect {
            is_bridge: false,
            version: ProtocolVersion::V5,
            clean_start: true,
            keep_alive_seconds: 0,
            properties: ConnectProperties::default(),
            client_id: &name,
            will: None,
            user_name: Some(&name),
            password: None,
        }),
        Packet::Subscribe(Subscribe {
            packet_id: PacketId::new(1).unwrap(),
            subscription_id: None,
            user_properties: UserProperties::NONE,
            filters: SubscribeFilters::from_slice(&filters),
        }),
    ];
    for packet in packets {
        let mut bytes = Vec::new();
        encode(&packet, ProtocolVersion::V5, &mut bytes).unwrap();
        let _ = engine.receive(NOW, connection, &bytes);
        settle(engine, other);
    }
    connection
}

/// Answers all effects, and passes on those that need no login.
pub(crate) fn settle(engine: &mut Engine, other: &mut impl FnMut(&mut Engine, Effect)) {
    let mut effects = Vec::new();
    engine.take_effects(&mut effects);
    while !effects.is_empty() {
        effects.drain(..).for_each(|effect| answer(engine, effect, other));
        engine.take_effects(&mut effects);
    }
}

fn answer(engine: &mut Engine, effect: Effect, other: &mut impl FnMut(&mut Engine, Effect)) {
    match effect {
        Effect::Authenticate { connection, request } => {
            let outcome =
                AuthOutcome::Accepted { username: request.username, proof: AuthMethod::None };
            engine.on_authenticated(NOW, connection, outcome);
        }
        Effect::Claim { connection, .. } => {
            let outcome = ClaimOutcome::Granted { claim: Claim { term: 1, seq: 1 }, session: None };
            engine.on_claim(NOW, connection, outcome);
        }
        Effect::Interest { seq, .. } => engine.on_interest_confirmed(NOW, seq),
        _ => other(engine, effect),
    }
}
