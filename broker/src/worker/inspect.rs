//! Answers the admin API's questions about clients.

use broker_admin_api::ClientDetail;
use broker_core::engine::{ConnectionNames, Engine};

use super::state::Worker;
use broker_cluster::threads::Inspect;

impl ConnectionNames for Worker {
    fn listener_name(&self, listener: u8) -> Option<String> {
        Some(self.shared.listeners.get(usize::from(listener))?.name.clone())
    }
}

impl Worker {
    /// What the engine knows of a client, with what its socket knows.
    fn describe_client(&self, engine: &Engine, client_id: &str) -> Option<ClientDetail> {
        let mut detail = engine.client(self.now(), client_id, self)?;
        let socket = engine.connection_of_client(client_id).and_then(|id| self.socket(id));
        if let Some((connection, socket)) = detail.connection.as_mut().zip(socket) {
            connection.counters.bytes_in = socket.bytes_in.get();
            connection.counters.bytes_out = socket.bytes_out.get();
            connection.certificate = self.certificate(socket.connection);
        }
        Some(detail)
    }

    /// Answers one question. Its sender may have stopped waiting.
    pub(super) fn inspect(&self, engine: &mut Engine, question: Inspect) {
        match question {
            Inspect::List(mut listing, reply) => {
                let from = listing.next;
                listing.next = from.and_then(|at| engine.list_clients(at, &mut listing.page));
                let _ = reply.send(listing);
            }
            Inspect::Delete(client_id, reply) => {
                let _ = reply.send(engine.delete_client(self.now(), &client_id));
            }
            Inspect::Describe(client_id, reply) => {
                let _ = reply.send(self.describe_client(engine, &client_id));
            }
            Inspect::Timeline(from, reply) => {
                let _ = reply.send(engine.timeline(from));
            }
            Inspect::Certificates(from, reply) => {
                let _ = reply.send(self.certificates(engine, from));
            }
            Inspect::Taps(specs, reply) => {
                let _ = reply.send(engine.exchange_taps(self.now(), &specs));
            }
            Inspect::Task(task) => task.0(engine, self.now(), self),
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
