//! Answers the admin API's questions about clients.

use broker_core::engine::{ConnectionNames, Engine};
use broker_core::types::ConnectionId;

use super::state::Worker;
use broker_cluster::threads::Inspect;

impl ConnectionNames for Worker {
    fn client_address(&self, connection: ConnectionId) -> Option<String> {
        self.address(connection)
    }

    fn listener_name(&self, listener: u8) -> Option<String> {
        Some(self.shared.listeners.get(usize::from(listener))?.name.clone())
    }
}

impl Worker {
    /// Answers one question. Its sender may have stopped waiting.
    pub(super) fn inspect(&self, engine: &mut Engine, question: Inspect) {
        match question {
            Inspect::List(from, reply) => {
                let _ = reply.send(engine.clients(from, self));
            }
            Inspect::Describe(client_id, reply) => {
                let _ = reply.send(engine.client(self.now(), &client_id, self));
            }
            Inspect::MessagesOf(person, from, reply) => {
                let _ = reply.send(engine.messages_of(&person, from));
            }
            Inspect::Forget(person, from, reply) => {
                let _ = reply.send(engine.forget(self.now(), &person, from));
            }
            Inspect::Move { clients_max, is_forced, reply } => {
                let _ = reply.send(engine.move_some(self.now(), clients_max, is_forced));
            }
            Inspect::Disconnect(request, reply) => {
                let _ = reply.send(engine.disconnect_client(self.now(), &request));
            }
        }
    }
}
