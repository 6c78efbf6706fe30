//! The worker side of `$CONTROL`: queues commands and executes the resulting actions.

use broker_control::{Failure, refusal, response_topic};
use broker_core::engine::{ControlMessage, Engine};

use super::state::Worker;
use broker_cluster::inter_thread::ControlAction;

impl Worker {
    /// Queues a client's commands, or responds with an error.
    pub(super) fn submit(&self, message: ControlMessage) {
        let Some(queue) = &self.shared.control else { return };
        let (connection, topic) = (message.connection, response_topic(&message.topic));
        let address = self.socket(connection).and_then(|socket| socket.address());
        if !queue.offer(&self.handle, address.map(|address| address.ip()), message) {
            let answer = refusal(Failure::Busy);
            self.engine.borrow_mut().answer_command(self.now(), &topic, &answer, Some(connection));
        }
    }

    /// Executes one action. Its sender may have stopped waiting.
    pub(super) fn obey(&self, engine: &mut Engine, order: ControlAction) {
        let now = self.now();
        match order {
            ControlAction::Spare(connection) => engine.spare(now, Some(connection)),
            ControlAction::Answer { topic, payload, only } => {
                engine.answer_command(now, &topic, &payload, only);
                engine.spare(now, None);
            }
            ControlAction::Kick(users, reply) => {
                for (_, connection) in engine.inspect().connections_of(&users) {
                    engine.kick(now, connection);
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
