//! Calls extension [hooks](crate::hooks), and holds packets and messages until they return.
//!
//! An inbound packet stays in the input buffer, as for external authorisation. An outbound message
//! waits ahead of the output buffer. PUBLISH hooks are called from `validation`.

mod deliveries;
mod subscribe;

use broker_policy::realm::login_name;
use broker_redact::Sensitive;

pub(super) use subscribe::{filter_after_hook, subscriptions_after_hooks};

use super::split_borrows::Validation;
use super::{Effect, Engine};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::{ConnectionSlot, Connections, PauseReason, Stage, slot_of};
use crate::hooks::{ConnectionInfo, EnabledHooks, HookCall, HookEvent, HookResult, Hooks, Ticket};
use crate::router::Author;
use crate::types::{ConnectionId, Millis};
use crate::validation::Memory;

impl Engine {
    /// Replaces the extension hooks. Pending results of the previous ones still apply.
    pub fn set_hooks(&mut self, hooks: Option<Box<dyn Hooks>>) {
        let interest = hooks.as_ref().map_or_else(EnabledHooks::default, |hooks| hooks.interest());
        if !self.validation.set_hooks(hooks) {
            return;
        }
        self.router.set_delivery_hooks(interest.deliver.clone());
        self.router.invalidate_checks();
        self.connections.hook_state.get_or_insert_default().interest = interest;
    }

    /// Supplies a result that [`Hooks::ask`] deferred, and resumes any work still waiting for it.
    pub fn on_hook_result(&mut self, now: Millis, ticket: Ticket, hook_result: HookResult) {
        let is_open = |id| self.connections.get(id).is_some_and(|state| state.is_open());
        match ticket {
            Ticket::Connect(id) => self.handle_connect_hook_result(now, id, &hook_result),
            Ticket::Packet(id) if is_open(id) => {
                self.connections.client_hooks(slot_of(id)).hook_results.push(hook_result);
                self.resume_input(now, id, PauseReason::Extension);
            }
            Ticket::Delivery(id) if is_open(id) => {
                self.connections
                    .hook_state
                    .get_or_insert_default()
                    .set_copied_bytes(slot_of(id), 0);
                self.apply_hook_result(now, slot_of(id), hook_result);
            }
            Ticket::Due(number) => self.on_deferred_hook_result(now, number, hook_result),
            Ticket::Announce(id) => match hook_result.refusal() {
                Some((code, text)) => self.close_with_hook_reason(now, id, code, text),
                None => {
                    self.connections.set_awaits_hooks(id, false);
                    self.finish_connect(now, id);
                }
            },
            Ticket::Disconnect(id) => {
                if let Some(client_id) = self.order.departures.end_hook(id) {
                    self.end_hook_delay(now, client_id);
                }
            }
            Ticket::Packet(_) | Ticket::Delivery(_) => {}
        }
    }

    /// Reports a close to the hooks and as an event, unless the client was never accepted. The
    /// client's next connection, and a graceful shutdown, wait for the hooks.
    pub(super) fn report_disconnect(
        &mut self,
        now: Millis,
        id: ConnectionId,
        reason: impl Fn() -> String,
    ) {
        if self.connections.is_hook_enabled(|hooks| hooks.disconnect)
            && self.connections.get(id).is_some_and(|state| state.is_open())
            && self
                .validation()
                .call_hooks(now, slot_of(id), Ticket::Disconnect, HookEvent::Disconnect(&reason()))
                .is_none()
            && let Some((client_id, _)) =
                self.connections.get(id).and_then(|it| it.client(&self.sessions))
        {
            self.order.departures.begin_hook(id, client_id);
        }
        self.events().emit_disconnected(now, id, reason);
    }

    /// The connection details for login hooks, and the extensions' per-connection state.
    pub fn hook_context(
        &mut self,
        id: ConnectionId,
    ) -> Option<(ConnectionInfo<'_>, Option<&mut Memory>)> {
        self.connections.get(id).filter(|connection| !connection.is_closing())?;
        let slot = self.connections.is_hook_enabled(|it| it.memory).then(|| slot_of(id));
        Some((
            self.connections.connection_info(slot_of(id))?,
            self.validation.hooks_and_state(slot).1,
        ))
    }

    /// Rejects or disconnects a client with a reason supplied by an extension.
    pub fn close_with_hook_reason(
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
        self.connections.set_reason_string(slot_of(id), None, text.reveal());
        if is_open {
            return self.fail(now, id, ReasonCode::NotAuthorized);
        }
        let reason = text.to_string().into();
        self.effects.push(Effect::Refused { connection: id, client_id, username, reason });
        self.reject_connect(now, id, code);
    }
}

impl Validation<'_> {
    /// Publishes the messages of the connect hooks. True if CONNACK must wait for that.
    pub(super) fn publish_hook_messages(&mut self, id: ConnectionId) -> bool {
        let is_pending =
            self.validation.hooks_and_state(None).0.is_some_and(|it| it.announce(id, true));
        self.connections.set_awaits_hooks(id, is_pending);
        is_pending
    }

    /// Calls the hooks for a connection's packet or message. `None`: the result is deferred.
    #[inline]
    pub(super) fn call_hooks(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        ticket: fn(ConnectionId) -> Ticket,
        subject: HookEvent<'_>,
    ) -> Option<HookResult> {
        let Some(connection) = self.connections.at(slot) else { return Some(HookResult::Pass) };
        let Some((client_id, identity)) = connection.client(self.sessions) else {
            return Some(HookResult::Pass);
        };
        // Inbound and outbound messages wait for budget instead.
        let waits_for_budget = matches!(subject, HookEvent::Publish(_) | HookEvent::Deliver(_));
        let call = HookCall {
            subject,
            client_id: client_id.as_str(),
            username: login_name(identity.and_then(|identity| identity.username.as_deref())),
            connection: self.connections.connection_info(slot),
            ticket: ticket(connection.id),
            now,
            is_over_budget: !waits_for_budget && self.validation.is_budget_exhausted(),
            is_shared: matches!(subject, HookEvent::Deliver(_))
                && self.connections.is_attempt_shared(slot),
        };
        let remembered = self.connections.is_hook_enabled(|it| it.memory).then_some(slot);
        let (Some(hooks), memory) = self.validation.hooks_and_state(remembered) else {
            return Some(HookResult::Pass);
        };
        let (hook_result, steps) = hooks.ask(&call, memory);
        match (subject, &mut self.connections.hook_state) {
            (HookEvent::Deliver(_), Some(hooked)) => hooked.steps += steps,
            _ => self.validation.charge(steps),
        }
        hook_result
    }

    /// Calls the hooks for a message that has no connection.
    pub(super) fn call_connectionless_hooks(
        &mut self,
        now: Millis,
        ticket: Ticket,
        Author { client_id, username }: Author<'_>,
        publish: &Publish<'_>,
    ) -> Option<HookResult> {
        let (subject, username) = (HookEvent::Publish(publish), login_name(username));
        let is_over_budget = self.validation.is_budget_exhausted();
        let call = HookCall {
            subject,
            client_id,
            username,
            connection: None,
            ticket,
            now,
            is_over_budget,
            is_shared: false,
        };
        let (Some(hooks), _) = self.validation.hooks_and_state(None) else {
            return Some(HookResult::Pass);
        };
        let (hook_result, steps) = hooks.ask(&call, None);
        self.validation.charge(steps);
        hook_result
    }

    /// Drops a closing connection's hook state. Held messages remain in its session.
    #[inline]
    pub(super) fn drop_hook_state(&mut self, id: ConnectionId) {
        if let Some(hooked) = &mut self.connections.hook_state {
            hooked.set_copied_bytes(slot_of(id), 0);
            hooked.held -= hooked.clients.remove(&slot_of(id)).map_or(0, |it| it.held.len());
            self.validation.clear_connection(id);
        }
    }
}

impl Connections {
    #[inline]
    fn connection_info(&self, slot: ConnectionSlot) -> Option<ConnectionInfo<'_>> {
        self.at(slot).map(|connection| ConnectionInfo {
            address: self.address(connection.id),
            listener: connection.listener,
            version: connection.version,
            certificate_name: connection.certificate_name.as_deref(),
        })
    }

    fn set_awaits_hooks(&mut self, id: ConnectionId, is_waiting: bool) {
        if let Some(Stage::Settling(pending)) = self.get_mut(id).map(|it| &mut it.stage) {
            pending.awaits_hooks = is_waiting;
        }
    }

    /// Clears the hook results of a packet that has been handled, whether used or not.
    pub(super) fn clear_hook_results(&mut self, id: ConnectionId) {
        if let Some(client) = self.hooks_mut(slot_of(id)) {
            (client.hook_results, client.decision) = (Vec::new(), None);
        }
    }
}
