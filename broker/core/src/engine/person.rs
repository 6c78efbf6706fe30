//! Finds and erases one user's data in this engine's memory, in short steps.

use std::sync::Arc;

use broker_admin_api::{MessagePlace, PersonRequest};

use super::Engine;
use super::close::WillFate;
use super::reason::Fault;
use crate::connection::Keeper;
use crate::person::{Found, STEP_WORK, has_topic, is_user};
use crate::session::SessionSlot;
use crate::types::Millis;

impl Engine {
    /// The user's messages in the step that starts at `from`, and the start of the next step.
    /// A search starts at 0.
    #[must_use]
    pub fn messages_of(&self, person: &PersonRequest, from: usize) -> (Found, Option<usize>) {
        let mut found = Found::new();
        if from == 0 {
            let delayed = self.delayed.of(person);
            found.extend(delayed.map(|one| (MessagePlace::Delayed, Arc::new(one.clone()))));
        }
        let (slots, next) = self.person_step(from);
        for session in slots.into_iter().filter_map(|slot| self.sessions.get(slot)) {
            if is_user(person, session.identity.username.as_deref()) {
                let all = session.in_flight.deliveries().chain(session.queue.iter());
                found.extend(all.map(|one| (MessagePlace::Queued, Arc::clone(&one.message))));
                let is_stored = session.durable.as_ref().is_some_and(|view| view.has_will);
                let will =
                    session.will.as_ref().filter(|will| !is_stored && will.keeper != Keeper::State);
                found.extend(will.map(|will| (MessagePlace::Will, Arc::new(will.message.clone()))));
            } else {
                let messages = session.queue.iter().map(|one| &one.message);
                let own = messages.filter(|message| has_topic(person, message.topic()));
                found.extend(own.map(|one| (MessagePlace::QueuedForOthers, Arc::clone(one))));
            }
        }
        (found, next)
    }

    /// Erases what [`Self::messages_of`] finds, and ends the user's connections and sessions without
    /// their wills. Erases its timeline too. Returns the start of the next step.
    pub fn forget(&mut self, now: Millis, person: &PersonRequest, from: usize) -> Option<usize> {
        if from == 0 {
            self.forget_delayed(person);
        }
        let (slots, next) = self.person_step(from);
        for slot in slots {
            let Some(session) = self.sessions.get_mut(slot) else { continue };
            // The user's own queue too: a shared subscription would hand it on.
            if let Some(queue) = session.queue.written() {
                for gone in queue.take(|one| has_topic(person, one.message.topic())) {
                    self.counters.queued_messages -= 1;
                    self.counters.queued_bytes -= gone.message.bytes() as u64;
                }
            }
            if is_user(person, session.identity.username.as_deref()) {
                self.end_without_will(now, slot);
            }
        }
        // Last, because the ends of the user's connections are events too.
        if next.is_none() {
            self.timeline.forget(&person.username);
        }
        next
    }

    fn end_without_will(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        self.durable.drop_will(session);
        let lives_here = session.durable.is_none() && session.given_away().is_none();
        if let Some(connection) = session.connection.and_then(|at| self.connections.at(at)) {
            self.close(now, connection.id, Some(Fault::Administrator), WillFate::Dropped);
        }
        if lives_here {
            self.end_session(now, slot);
        }
    }

    fn person_step(&self, from: usize) -> (Vec<SessionSlot>, Option<usize>) {
        let (mut slots, mut work) = (Vec::new(), 0);
        for at in from..self.sessions.slot_count() {
            if work >= STEP_WORK {
                return (slots, Some(at));
            }
            let slot = at as SessionSlot;
            work += 1 + self.sessions.get(slot).map_or(0, |session| session.queue.len());
            slots.push(slot);
        }
        (slots, None)
    }
}
