//! The worker side of `$CONTROL`: queues commands and executes the resulting actions.

use broker_control::{Failure, error_response, response_topic};
use broker_core::engine::{ControlMessage, Engine};

use super::state::Worker;
use broker_cluster::inter_thread::ControlAction;

impl Worker {
    /// Queues a client's commands, or responds with an error.
    pub(super) fn submit_control_message(&self, message: ControlMessage) {
        let Some(queue) = &self.shared.control else { return };
        let (connection, topic) = (message.connection, response_topic(&message.topic));
        let address = self.socket(connection).and_then(|socket| socket.address());
        if !queue.try_enqueue(&self.handle, address.map(|address| address.ip()), message) {
            let answer = error_response(Failure::Busy);
            self.engine.borrow_mut().publish_command_response(
                self.now(),
                &topic,
                &answer,
                Some(connection),
            );
        }
    }

    /// Executes one action. Its sender may have stopped waiting.
    pub(super) fn execute_control_action(&self, engine: &mut Engine, order: ControlAction) {
        let now = self.now();
        match order {
            ControlAction::Spare(connection) => {
                engine.set_command_connection(now, Some(connection))
            }
            ControlAction::Answer { topic, payload, only } => {
                engine.publish_command_response(now, &topic, &payload, only);
                engine.set_command_connection(now, None);
            }
            ControlAction::Kick(users, reply) => {
                for (_, connection) in engine.inspect().connections_of(&users) {
                    engine.disconnect_by_command(now, connection);
                }
                let _ = reply.send(Vec::new());
            }
            ControlAction::Locate(users, reply) => {
                let found = engine.inspect().connections_of(&users).into_iter().map(
                    |(user, connection)| {
                        let address = self.socket(connection).and_then(|socket| socket.address());
                        (user.to_owned(), address.map(|address| address.ip().to_canonical()))
                    },
                );
                let _ = reply.send(found.collect());
            }
        }
    }
}
