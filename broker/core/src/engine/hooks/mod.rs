//! Calls extension [hooks](crate::hooks), and holds packets and messages until they return.
//!
//! An inbound packet stays in the input buffer, as for external authorisation. An outbound message
//! waits ahead of the output buffer. PUBLISH hooks are called from `validation`.

mod deliveries;
mod subscribe;

use broker_policy::realm::name_of;
use broker_redact::Sensitive;

pub(super) use subscribe::{ruled_filter, ruled_subscriptions};

use super::{Effect, Engine};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::{ConnectionSlot, PauseReason, Stage, slot_of};
use crate::hooks::{ConnectionInfo, EnabledHooks, HookCall, HookEvent, HookResult, Hooks, Ticket};
use crate::router::Author;
use crate::types::{ConnectionId, Millis};
use crate::validation::Memory;

impl Engine {
    /// Replaces the extension hooks. Pending results of the previous ones still apply.
    pub fn set_hooks(&mut self, hooks: Option<Box<dyn Hooks>>) {
        if hooks.is_none() && self.gating.hooks.is_none() {
            return;
        }
        let interest = hooks.as_ref().map_or_else(EnabledHooks::default, |hooks| hooks.interest());
        self.router.set_hooked_exits(interest.deliver.clone());
        self.router.forget_checks();
        self.connections.hooked.get_or_insert_default().interest = interest;
        self.gating.hooks = hooks;
    }

    /// Supplies a result that [`Hooks::ask`] deferred, and resumes any work still waiting for it.
    pub fn ruled(&mut self, now: Millis, ticket: Ticket, hook_result: HookResult) {
        let is_open = |id| self.connections.get(id).is_some_and(|state| state.is_open());
        match ticket {
            Ticket::Connect(id) => self.connect_ruled(now, id, &hook_result),
            Ticket::Packet(id) if is_open(id) => {
                self.connections.hooked_client(slot_of(id)).hook_results.push(hook_result);
                self.resume(now, id, PauseReason::Extension);
            }
            Ticket::Delivery(id) if is_open(id) => {
                self.connections.hooked.get_or_insert_default().set_shown(slot_of(id), 0);
                self.release(now, slot_of(id), hook_result);
            }
            Ticket::Due(number) => self.due_ruled(now, number, hook_result),
            Ticket::Announce(id) => match hook_result.refusal() {
                Some((code, text)) => self.refuse_saying(now, id, code, text),
                None => {
                    self.set_awaits_hooks(id, false);
                    self.finish_connect(now, id);
                }
            },
            Ticket::Disconnect(id) => {
                if let Some(client_id) = self.order.departures.hooks.remove(&id) {
                    self.end_hook_hold(now, client_id);
                }
            }
            Ticket::Packet(_) | Ticket::Delivery(_) => {}
        }
    }

    /// Publishes the messages of the connect hooks. True if CONNACK must wait for that.
    pub(super) fn announce(&mut self, id: ConnectionId) -> bool {
        let is_pending = self.gating.hooks.as_mut().is_some_and(|hooks| hooks.announce(id, true));
        self.set_awaits_hooks(id, is_pending);
        is_pending
    }

    fn set_awaits_hooks(&mut self, id: ConnectionId, is_waiting: bool) {
        if let Some(Stage::Settling(pending)) = self.connections.get_mut(id).map(|it| &mut it.stage)
        {
            pending.awaits_hooks = is_waiting;
        }
    }

    /// The client's next connection, and a graceful shutdown, wait for these hooks.
    pub(super) fn call_disconnect_hooks(&mut self, now: Millis, id: ConnectionId, reason: &str) {
        if self
            .ask_hooks(now, slot_of(id), Ticket::Disconnect, HookEvent::Disconnect(reason))
            .is_none()
            && let Some((client_id, _)) =
                self.connections.get(id).and_then(|it| it.client(&self.sessions))
        {
            self.order.departures.hold(client_id);
            self.order.departures.hooks.insert(id, client_id.clone());
        }
    }

    /// The connection details for login hooks, and the extensions' per-connection state.
    pub fn link_of(
        &mut self,
        id: ConnectionId,
    ) -> Option<(ConnectionInfo<'_>, Option<&mut Memory>)> {
        self.connections.get(id).filter(|connection| !connection.is_closing())?;
        let slot = Some(slot_of(id)).filter(|_| self.connections.wants(|it| it.memory));
        Some((self.connections.link(slot_of(id))?, self.gating.hooks_with(slot).1))
    }

    /// Rejects or disconnects a client with a reason supplied by an extension.
    pub fn refuse_saying(
        &mut self,
        now: Millis,
        id: ConnectionId,
        code: ReasonCode,
        text: &Sensitive,
    ) {
        let Some(connection) = self.connections.get(id).filter(|one| !one.is_closing()) else {
            return;
        };
        let (is_open, pending) = (connection.is_open(), connection.stage.pending());
        let client_id = pending.map(|pending| pending.client_id.clone());
        let username = pending.and_then(|pending| match &pending.identity {
            Some(identity) => identity.username.clone(),
            None => pending.given_username.clone(),
        });
        self.connections.remark(slot_of(id), None, text.reveal());
        if is_open {
            return self.fail(now, id, ReasonCode::NotAuthorized);
        }
        let reason = text.to_string().into();
        self.effects.push(Effect::Refused { connection: id, client_id, username, reason });
        self.turn_away(now, id, code);
    }

    /// Calls the hooks for a connection's packet or message. `None`: the result is deferred.
    #[inline]
    pub(super) fn ask_hooks(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        ticket: fn(ConnectionId) -> Ticket,
        subject: HookEvent<'_>,
    ) -> Option<HookResult> {
        let Some(connection) = self.connections.at(slot) else { return Some(HookResult::Pass) };
        let Some((client_id, identity)) = connection.client(&self.sessions) else {
            return Some(HookResult::Pass);
        };
        // Inbound and outbound messages wait for budget instead.
        let takes_turns = matches!(subject, HookEvent::Publish(_) | HookEvent::Deliver(_));
        let question = HookCall {
            subject,
            client_id: client_id.as_str(),
            username: name_of(identity.and_then(|identity| identity.username.as_deref())),
            connection: self.connections.link(slot),
            ticket: ticket(connection.id),
            now,
            is_over_budget: !takes_turns && self.gating.is_spent(),
            is_shared: matches!(subject, HookEvent::Deliver(_)) && self.is_attempt_shared(slot),
        };
        let remembered = Some(slot).filter(|_| self.connections.wants(|it| it.memory));
        let (Some(hooks), memory) = self.gating.hooks_with(remembered) else {
            return Some(HookResult::Pass);
        };
        let (hook_result, steps) = hooks.ask(&question, memory);
        match (subject, &mut self.connections.hooked) {
            (HookEvent::Deliver(_), Some(hooked)) => hooked.steps += steps,
            _ => self.gating.steps += steps,
        }
        hook_result
    }

    /// Calls the hooks for a message that has no connection.
    pub(super) fn ask_hooks_alone(
        &mut self,
        now: Millis,
        ticket: Ticket,
        Author { client_id, username }: Author<'_>,
        publish: &Publish<'_>,
    ) -> Option<HookResult> {
        let (subject, username) = (HookEvent::Publish(publish), name_of(username));
        let is_over_budget = self.gating.is_spent();
        let question = HookCall {
            subject,
            client_id,
            username,
            connection: None,
            ticket,
            now,
            is_over_budget,
            is_shared: false,
        };
        let Some(hooks) = &mut self.gating.hooks else { return Some(HookResult::Pass) };
        let (hook_result, steps) = hooks.ask(&question, None);
        self.gating.steps += steps;
        hook_result
    }

    /// Clears the hook results of a packet that has been handled, whether used or not.
    pub(super) fn forget_hook_results(&mut self, id: ConnectionId) {
        if let Some(client) = self.connections.hooked_mut(slot_of(id)) {
            (client.hook_results, client.decision) = (Vec::new(), None);
        }
    }

    /// Drops a closing connection's hook state. Held messages remain in its session.
    #[inline]
    pub(super) fn leave_hooks(&mut self, id: ConnectionId) {
        if let Some(hooked) = &mut self.connections.hooked {
            hooked.set_shown(slot_of(id), 0);
            hooked.held -= hooked.clients.remove(&slot_of(id)).map_or(0, |it| it.held.len());
            self.gating.forget(slot_of(id));
            self.gating.hooks.iter_mut().for_each(|hooks| _ = hooks.announce(id, false));
        }
    }
}

impl crate::connection::Connections {
    #[inline]
    fn link(&self, slot: ConnectionSlot) -> Option<ConnectionInfo<'_>> {
        self.at(slot).map(|connection| ConnectionInfo {
            address: self.address(connection.id),
            listener: connection.listener,
            version: connection.version,
            certificate_name: connection.certificate_name.as_deref(),
        })
    }
}
