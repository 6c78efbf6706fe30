//! Admin API commands that change an engine: disconnect, delete, publish, and erase a user's data.

use broker_admin_api::{DisconnectRequest, PersonRequest};

use super::close::WillAction;
use super::listener_restrictions::ListenerRules as _;
use super::publish::{CONTROL_PREFIX, expiry};
use super::reason::Fault;
use super::{AdmissionError, Engine};
use crate::codec::packet::Publish;
use crate::feed::EVENTS_PREFIX;
use crate::incremental_scan::Scan;
use crate::personal_data::{STEP_WORK, has_topic, is_user};
use crate::router::Message;
use crate::session::{Session, SessionSlot};
use crate::topic::SYS_PREFIX;
use crate::types::Millis;

impl Engine {
    /// Disconnects a client with 0x98. Returns whether it was connected to this engine.
    pub fn disconnect_client(&mut self, now: Millis, request: &DisconnectRequest) -> bool {
        let found = self.inspect().connection_of_client(&request.client_id);
        let Some((id, _)) = found else { return false };
        let will = if request.drop_will { WillAction::Dropped } else { WillAction::Published };
        self.close(now, id, Some(Fault::Administrator), will);
        true
    }

    /// Disconnects a client with 0x98, publishes its will and deletes its in-memory session.
    /// Returns whether this engine had either. Durable sessions are deleted through the Raft log.
    pub fn delete_client(&mut self, now: Millis, client_id: &str) -> bool {
        let request = DisconnectRequest { client_id: client_id.to_owned(), drop_will: false };
        let was_connected = self.disconnect_client(now, &request);
        let lives_here = |one: &Session| one.durable.is_none() && one.taken_over_by().is_none();
        let slot = self.sessions.slot_of(client_id);
        let slot = slot.filter(|slot| self.sessions.get(*slot).is_some_and(lives_here));
        let Some(slot) = slot else { return was_connected };
        self.end_session(now, slot);
        true
    }

    /// Removes a subscription without notifying the client. Returns whether this engine had it. For
    /// a durable session, the replicated state is updated asynchronously.
    pub fn delete_subscription(&mut self, now: Millis, client_id: &str, filter: &str) -> bool {
        let Some(slot) = self.sessions.slot_of(client_id) else { return false };
        self.sessions.get(slot).is_some_and(Session::is_served_here)
            && self.remove_subscription(now, slot, filter)
            || self.streams().end_reader(now, slot, filter)
    }

    /// Validates an administrator's message and caps its expiry at the configured maximum.
    ///
    /// # Errors
    /// The topic is reserved, or the message would be invalid from any client.
    pub fn admit_admin_publish(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
    ) -> Result<Message, AdmissionError> {
        let (mut publish, topic) = (*publish, publish.topic);
        let is_below = |prefix: &str| topic.starts_with(prefix.trim_end_matches('/'));
        let reserved = [CONTROL_PREFIX, SYS_PREFIX, EVENTS_PREFIX, "$share", "$delayed"];
        if reserved.into_iter().any(is_below) {
            return Err(AdmissionError::Reserved);
        }
        self.inspect().check_packet(&publish, u32::MAX)?;
        let listeners = &self.config.listeners;
        if !listeners.is_empty() && !listeners.iter().any(|it| it.takes_payload(publish.payload)) {
            return Err(AdmissionError::PayloadTooLarge);
        }
        self.config.cap_expiry(&mut publish);
        let expires_at = match publish.retain {
            true => self.outputs().retained_expiry(now, &publish),
            false => expiry(now, &publish),
        };
        Ok(Message::new(&publish, expires_at)?)
    }

    /// Erases the user's messages (see [`super::Inspector::messages_of`]), timeline, connections
    /// and sessions, without publishing wills. Returns the cursor of the next batch.
    pub fn erase_user(
        &mut self,
        now: Millis,
        person: &PersonRequest,
        from: usize,
    ) -> Option<usize> {
        if from == 0 {
            self.delays().erase_delayed(person);
        }
        let scan = Scan::new(from..self.sessions.slot_count()).advance(STEP_WORK, |slot| {
            let Some(session) = self.sessions.get_mut(slot as SessionSlot) else { return 0 };
            let work = session.queue.len();
            // Include the user's own queue, or a shared subscription would redispatch it.
            if let Some(queue) = session.queue.allocated_mut() {
                for gone in queue.take_matching(|one| has_topic(person, one.message.topic())) {
                    self.counters.queued_messages -= 1;
                    self.counters.queued_bytes -= gone.message.bytes() as u64;
                }
            }
            if is_user(person, session.identity.username.as_deref()) {
                self.end_without_will(now, slot as SessionSlot);
            }
            work
        });
        // Done last, because closing the user's connections adds timeline events.
        if scan.cursor().is_none() {
            self.timeline.erase_user(&person.username);
            self.durable.devices.record_erasure(now, &person.username);
        }
        scan.cursor()
    }

    fn end_without_will(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        self.durable.drop_will(session);
        let lives_here = session.durable.is_none() && session.taken_over_by().is_none();
        if let Some(connection) = self.connections.of_session(session) {
            self.close(now, connection.id, Some(Fault::Erased), WillAction::Dropped);
        }
        if lives_here {
            self.erase_session(now, slot);
        }
    }
}
