//! Passes `$CONTROL` commands to the driver, and handles their responses and disconnects.

use broker_admin_api::TraceVerdict;
use broker_policy::Action;

use super::super::close::WillAction;
use super::super::outgoing::Outgoing;
use super::super::{ControlMessage, Effect, Engine};
use super::{CONTROL_PREFIX, Publisher, Scope, broker_publish};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::ConnectionSlot;
use crate::engine::split_borrows::Deliveries;
use crate::session::SessionSlot;
use crate::types::{ConnectionId, Millis};

impl Engine {
    /// Publishes a command response at QoS 0 to all authorised subscribers, or just to `only`.
    pub fn publish_command_response(
        &mut self,
        now: Millis,
        topic: &str,
        payload: &[u8],
        only: Option<ConnectionId>,
    ) {
        let publish = broker_publish(topic, payload);
        let Some(only) = only else {
            return self.route(now, &publish, Publisher::Gone(0), Scope::All);
        };
        let session = self.connections.get(only).and_then(|connection| connection.session);
        let route = self.router.take_route(topic, &self.sessions);
        if let Some(target) = route.targets.iter().find(|target| Some(target.session) == session) {
            self.deliveries().deliver_one(now, &mut Outgoing::new(&publish, Millis::NEVER), target);
        }
        self.router.put_route(route);
    }

    /// Disconnects with 0x98 and drops the will. Deferred for a [spared](Self::set_command_connection) connection.
    pub fn disconnect_by_command(&mut self, now: Millis, connection: ConnectionId) {
        match &mut self.command_connection {
            Some((deferred, must_close)) if *deferred == connection => *must_close = true,
            _ => {
                let fault = Some(ReasonCode::AdministrativeAction.into());
                self.close(now, connection, fault, WillAction::Dropped);
            }
        }
    }

    /// Defers disconnecting one connection until the next call, so that it receives the response to
    /// the command that disconnects it.
    pub fn set_command_connection(&mut self, now: Millis, connection: Option<ConnectionId>) {
        let deferred = connection.map(|connection| (connection, false));
        if let Some((earlier, true)) = std::mem::replace(&mut self.command_connection, deferred) {
            self.disconnect_by_command(now, earlier);
        }
    }
}

impl Deliveries<'_> {
    /// Passes an authorised command to the driver. Only unroutable messages reach this point, so it
    /// adds no cost to ordinary publishes.
    #[cold]
    pub(super) fn dispatch_command(
        &mut self,
        slot: ConnectionSlot,
        sender: SessionSlot,
        publish: &Publish<'_>,
    ) -> bool {
        let (Some(connection), Some(session)) =
            (self.connections.at(slot), self.sessions.get(sender))
        else {
            return false;
        };
        let is_command = self.config.handles_commands
            && publish.topic.starts_with(CONTROL_PREFIX)
            && session.authorizer.allows(Action::Publish, publish.topic)
            && session.authorizer.allows_flags(
                Action::Publish,
                publish.topic,
                publish.qos,
                publish.retain,
            );
        if is_command {
            self.effects.push(Effect::Control(Box::new(ControlMessage {
                connection: connection.id,
                client_id: session.client_id.clone(),
                username: session.identity.username.clone(),
                topic: publish.topic.into(),
                payload: publish.payload.into(),
            })));
            self.outputs()
                .tap(|tap| tap.trace_unrouted(sender, publish, TraceVerdict::Allowed, "a command"));
        }
        is_command
    }
}
