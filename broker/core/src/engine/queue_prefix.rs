//! EMQX's `$queue/FILTER`, which is the shared subscription `$share/$queue/FILTER`.
//!
//! Packets are translated first, so that hooks, ACLs and sessions see only one spelling.

use super::receive::Handled;
use super::{Engine, EngineConfig, Profile};
use crate::codec::packet::{
    Subscribe, SubscribeFilter, SubscribeFilters, Unsubscribe, UnsubscribeFilters,
};
use crate::types::{ConnectionId, Millis};

const PREFIX: &str = "$queue/";

impl EngineConfig {
    /// The shared subscription that a filter stands for. Mosquitto has no such prefix.
    pub(super) fn queue_filter(&self, text: &str) -> Option<String> {
        let is_queue = text.starts_with(PREFIX) && self.mqtt.profile != Profile::Mosquitto;
        is_queue.then(|| format!("$share/{text}"))
    }
}

impl Engine {
    pub(super) fn receive_subscribe(
        &mut self,
        now: Millis,
        id: ConnectionId,
        packet: &Subscribe<'_>,
    ) -> Handled {
        self.events().record_filter_properties(
            id,
            packet.filters.iter().map(|it| it.filter),
            packet.user_properties,
        );
        if !packet.filters.iter().any(|one| one.filter.starts_with(PREFIX)) {
            return self.handle_subscribe(now, id, packet);
        }
        let texts =
            Vec::from_iter(packet.filters.iter().map(|it| self.config.queue_filter(it.filter)));
        let filters = Vec::from_iter(packet.filters.iter().zip(&texts).map(|(one, text)| {
            let mut options = one.options;
            // Shared subscriptions do not allow No Local. [MQTT-3.8.3-4]
            options.no_local &= text.is_none();
            SubscribeFilter { filter: text.as_deref().unwrap_or(one.filter), options }
        }));
        self.handle_subscribe(
            now,
            id,
            &Subscribe { filters: SubscribeFilters::from_slice(&filters), ..*packet },
        )
    }

    pub(super) fn receive_unsubscribe(
        &mut self,
        now: Millis,
        id: ConnectionId,
        packet: &Unsubscribe<'_>,
    ) -> Handled {
        self.events().record_filter_properties(id, packet.filters.iter(), packet.user_properties);
        if !packet.filters.iter().any(|filter| filter.starts_with(PREFIX)) {
            return self.handle_unsubscribe(now, id, packet);
        }
        let session = self.connections.get(id).and_then(|it| self.sessions.get(it.session?));
        // An earlier version stored the filter as an ordinary one.
        let is_stored = |text| session.is_some_and(|it| it.subscription_index(text).is_some());
        let texts = Vec::from_iter(
            packet.filters.iter().map(|it| self.config.queue_filter(it).filter(|_| !is_stored(it))),
        );
        let filters = Vec::from_iter(
            packet.filters.iter().zip(&texts).map(|(it, text)| text.as_deref().unwrap_or(it)),
        );
        self.handle_unsubscribe(
            now,
            id,
            &Unsubscribe { filters: UnsubscribeFilters::from_slice(&filters), ..*packet },
        )
    }
}
