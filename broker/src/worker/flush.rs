//! Ends an event-loop iteration: executes engine effects, writes sockets and sends batches.

use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;

use broker_core::codec::ReasonCode;
use broker_core::engine::{AuthOutcome, AuthRequest, CommitLevel, Effect, Profile};
use broker_core::types::{ClientId, ConnectionId, ProposalId};
use broker_policy::realm::{login_name, without_attributes};
use broker_policy::{RefusalReason, scram};

use super::authentication::{
    Decision, check_login, ignore_username, needs_password_providers, reason_code, redact_token,
    remove_sdk_metrics, uses_certificate_provider,
};
use super::connection::{close_after_timeout, linger, write_when_writable};
use super::connection_log;
use super::connection_log::log_denied;
use super::pacing;
use super::rejections::{QUOTA_USED, Why};
use super::socket::{Input, Phase, Socket};
use super::state::Worker;
use broker_cluster::inter_thread::ToHub;

/// Buffers that live as long as the task.
#[derive(Default)]
struct FlushBuffers {
    effects: Vec<Effect>,
    touched: Vec<ConnectionId>,
}

/// Flushes after each iteration, until dropped.
pub(super) async fn run(worker: Rc<Worker>) {
    let mut pass = FlushBuffers::default();
    loop {
        worker.flush.wait().await;
        worker.flush_iteration(&mut pass);
    }
}

impl Worker {
    fn flush_iteration(self: &Rc<Self>, pass: &mut FlushBuffers) {
        loop {
            self.engine.borrow_mut().take_effects(&mut pass.effects);
            let has_effects = !pass.effects.is_empty();
            if has_effects {
                // A proposal or a barrier must not overtake earlier messages.
                self.forward_batches();
            }
            for effect in pass.effects.drain(..) {
                self.execute_effect(effect);
            }
            // Effects first, so their output joins the same write.
            if has_effects {
                continue;
            }
            self.engine.borrow_mut().take_pending_writers(&mut pass.touched);
            if pass.touched.is_empty() {
                break;
            }
            for connection in pass.touched.drain(..) {
                if let Some(socket) = self.socket(connection) {
                    self.write_output(&socket);
                }
            }
        }
        self.forward_batches();
        self.confirm_routing_updates();
        self.engine.borrow_mut().timestamp_captures(|| self.now());
        self.engine.borrow_mut().measure_queues();
        let engine = self.engine.borrow();
        self.handle.counters.publish(engine.counters());
        let waiting = self.hub.queued_count()
            + self.workers.iter().flatten().map(|other| other.queued_count()).sum::<usize>();
        self.handle.counters.set_forwards_waiting(waiting);
        if let Some(next) = engine.next_timeout() {
            self.timer.arm(next);
        }
        self.clear_cached_time();
    }

    /// Writes the socket's pending engine and TLS output without blocking.
    pub(super) fn write_output(self: &Rc<Self>, socket: &Rc<Socket>) {
        if socket.phase() == Phase::Gone {
            return;
        }
        let connection = socket.connection;
        if socket.awaits_writable.get() {
            return self.engine.borrow_mut().on_output_blocked(connection);
        }
        loop {
            let engine = self.engine.borrow();
            let output = engine.output(connection);
            let written = if output.is_empty() {
                if !socket.has_pending() {
                    break;
                }
                socket.flush_pending().map(|()| 0)
            } else {
                socket.try_write(output)
            };
            drop(engine);
            match written {
                Ok(0) => {}
                Ok(bytes) => {
                    // The first packet to a client is its authentication result.
                    socket.permit.mark_waiting_for_client();
                    socket.bytes_out.update(|sum| sum + bytes as u64);
                    self.engine.borrow_mut().on_output_written(self.now(), connection, bytes);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.engine.borrow_mut().on_output_blocked(connection);
                    return write_when_writable(self, socket);
                }
                Err(error) => return self.on_write_error(socket, error.kind()),
            }
        }
        if socket.phase() == Phase::Closing {
            self.remove_socket(socket);
            linger(self, socket);
        }
    }

    /// A client can close without reading its acknowledgements. What it sent before still counts,
    /// so its output is discarded until the reader reaches the end of its input.
    #[cold]
    fn on_write_error(&self, socket: &Socket, error: ErrorKind) {
        let (mut engine, connection) = (self.engine.borrow_mut(), socket.connection);
        let has_closed = matches!(error, ErrorKind::BrokenPipe | ErrorKind::ConnectionReset);
        if !has_closed || socket.phase() != Phase::Open || socket.descriptor().is_none() {
            drop(engine);
            return self.remove_socket(socket);
        }
        let bytes = engine.output(connection).len();
        engine.on_output_written(self.now(), connection, bytes);
        socket.record_input(Input::Closed);
        self.ready_list.push(socket.token());
    }

    fn execute_effect(self: &Rc<Self>, effect: Effect) {
        let worker = self.id();
        match effect {
            Effect::Close { connection } => self.close_socket(connection),
            Effect::Authenticate { connection, request } => {
                if let Some(socket) = self.socket(connection) {
                    socket.permit.mark_waiting_for_broker();
                }
                self.authenticate(connection, *request);
            }
            Effect::AuthorizeTopics { connection, action, topics } => {
                self.send_acl_request(connection, (action, topics))
            }
            Effect::BeginExchange { connection, request } if &*request.method == scram::METHOD => {
                self.begin_exchange(connection, *request);
            }
            Effect::BeginExchange { connection, request } => {
                self.begin_extension_exchange(connection, *request);
            }
            Effect::ContinueExchange { connection, data } => {
                self.handle_auth_data(connection, data)
            }
            Effect::Resume { connection } => {
                if let Some(socket) = self.socket(connection) {
                    socket.resume();
                    self.ready_list.push(socket.token());
                }
            }
            Effect::Claim { connection, client_id, clean_start } => {
                let claims_max = self.engine.borrow().claims_max(&client_id);
                let claim = ToHub::Claim { worker, connection, client_id, clean_start, claims_max };
                self.hub.push(claim);
            }
            Effect::Withdraw { connection, client_id } => {
                self.hub.push(ToHub::Withdraw { worker, connection, client_id });
            }
            Effect::Control(message) => self.submit_control_message(*message),
            Effect::Dropping { client_id } => log_dropping_messages(&client_id),
            Effect::Loss { client_id, reason, topic, detail } => {
                connection_log::log_loss(&client_id, reason, topic.as_deref(), &detail);
            }
            Effect::ReaderTrouble { client_id, filter, what } => {
                connection_log::log_stream_reader_issue(&client_id, &filter, &what);
            }
            Effect::Refused { connection, client_id, username, reason } => {
                self.on_rejection(connection, client_id.as_ref(), username.as_deref(), reason);
            }
            Effect::Denied { connection, client_id, username, action, topic } => {
                let address = connection.and_then(|connection| self.socket(connection)?.address());
                log_denied(address, &client_id, username.as_deref(), action, &topic);
            }
            Effect::Release { client_id, claim } => {
                self.hub.push(ToHub::Release { worker, client_id, claim });
            }
            Effect::Barrier(barrier) => self.hub.push(ToHub::Barrier { worker, barrier }),
            Effect::FetchRemainder { claim } => {
                self.hub.push(ToHub::FetchRemainder { worker, claim })
            }
            Effect::Remainder { claim, messages } => {
                self.hub.push(ToHub::Remainder { claim, messages })
            }
            Effect::Interest { seq, changes } => {
                self.hub.push(ToHub::Interest { worker, seq, changes });
            }
            Effect::Propose { proposal, change } => {
                self.hub.push(ToHub::Propose { worker, proposal, change });
            }
            Effect::ProposeSessions { proposal, operations, reach } => {
                self.propose(proposal, operations, reach);
            }
        }
    }

    fn close_socket(self: &Rc<Self>, connection: ConnectionId) {
        if let Some(socket) = self.socket(connection) {
            socket.set_phase(Phase::Closing);
            self.write_output(&socket);
            close_after_timeout(self, &socket);
        }
    }

    fn propose(&self, proposal: ProposalId, operations: Vec<u8>, reach: CommitLevel) {
        let (worker, operations, traffic) = (self.id(), operations.into(), pacing::traffic());
        let message = ToHub::ProposeSessions { worker, proposal, operations, reach, traffic };
        if message.is_urgent() { self.hub.push(message) } else { self.hub.push_quietly(message) }
    }

    /// Passes a client's Authentication Data to the handler of its exchange.
    fn handle_auth_data(self: &Rc<Self>, connection: ConnectionId, data: Box<[u8]>) {
        match self.extension_logins.take_step(connection) {
            Some(step) => drop(step.send(data)),
            None => self.continue_scram_exchange(connection, &data),
        }
    }

    fn authenticate(self: &Rc<Self>, connection: ConnectionId, mut request: AuthRequest) {
        let Some(socket) = self.socket(connection) else { return };
        let proofs = self.auth_methods.borrow().get(usize::from(socket.listener.0)).copied();
        let Some(proofs) = proofs else { return };
        let (realm, logins) = (self.realm_of(socket.listener), &self.shared.logins);
        let certificate = socket.certificate.take().filter(|_| proofs.certificate);
        remove_sdk_metrics(proofs, realm, &mut request, certificate.as_ref().map(|it| &it.name));
        let certificate =
            match super::key_pinning::apply_pinned_key(realm, &mut request, certificate) {
                Ok(certificate) => certificate,
                Err(reason) => return self.reject_connect(connection, &request, reason),
            };
        if let Some(certificate) = certificate
            && uses_certificate_provider(realm, &request, &certificate.name)
        {
            request.username = Some(Arc::clone(&certificate.name));
            return self.complete_certificate_login(
                &socket,
                request,
                logins.log_in_by_certificate(certificate),
            );
        }
        ignore_username(proofs, self.shared.engine.mqtt.profile, &mut request);
        let decision = check_login(proofs, realm, &request);
        let login = self.login_event(&socket, proofs, &request, &decision);
        if logins.serves_listener(socket.listener)
            && needs_password_providers(
                proofs,
                realm,
                &request,
                &decision,
                logins.handles_anonymous(socket.listener),
            )
        {
            return self.query_providers(&socket, request, decision, login);
        }
        self.query_extensions(&socket, request, decision, login);
    }

    /// Applies a decision based on built-in users.
    pub(super) fn apply_auth_decision(
        self: &Rc<Self>,
        connection: ConnectionId,
        request: AuthRequest,
        decision: Decision,
    ) {
        match decision {
            Decision::Done(outcome) => self.accept_connect(connection, &request, outcome),
            Decision::Refused(reason) => self.reject_connect(connection, &request, reason),
            Decision::Password { username, hash } => {
                self.check_password(connection, request, username, hash);
            }
        }
    }

    pub(super) fn reject_connect(
        &self,
        connection: ConnectionId,
        request: &AuthRequest,
        reason: RefusalReason,
    ) {
        self.handle.counters.authentication_refused();
        self.log_rejection(connection, request, (reason.as_str(), reason.to_string().into()));
        self.submit_auth_outcome(
            connection,
            AuthOutcome::Refused {
                reason_code: reason_code(reason, self.shared.engine.mqtt.profile),
            },
        );
    }

    /// Redacts a rejected username. Valid tokens are also rejected while their provider is down.
    pub(super) fn redact_username<'a>(&self, username: &'a str) -> &'a str {
        let may_be_token = self.shared.logins.accepts_token_usernames()
            && self.engine.borrow().policy().client(username).is_none();
        if may_be_token { "(token)" } else { redact_token(username) }
    }

    fn log_rejection(&self, connection: ConnectionId, request: &AuthRequest, why: Why<'_>) {
        let username = request
            .username
            .as_deref()
            .map(|name| self.redact_username(name))
            .or(request.certificate_name.as_deref());
        self.report_rejection(connection, Some(&request.client_id), username, why);
    }

    /// Accepts an authenticated client if its user's connection quota allows.
    pub(super) fn accept_connect(
        &self,
        connection: ConnectionId,
        request: &AuthRequest,
        outcome: AuthOutcome,
    ) {
        let Some(socket) = self.socket(connection) else { return };
        let client_id = &request.client_id;
        tracing::debug!(address = self.client_address(connection), %client_id, "client authenticated");
        let outcome = match &outcome {
            AuthOutcome::Accepted { username: Some(username), .. }
                if login_name(Some(username)).is_some()
                    && !self.is_within_quota(&socket, username, client_id) =>
            {
                self.log_rejection(connection, request, ("ConnectionsOfUser", QUOTA_USED.into()));
                AuthOutcome::Refused { reason_code: ReasonCode::QuotaExceeded }
            }
            _ => outcome,
        };
        if self.shared.engine.mqtt.profile == Profile::Mosquitto
            && let AuthOutcome::Accepted { username, .. } = &outcome
        {
            connection_log::log_connected(|| socket.address(), request, username.as_deref());
        }
        let AuthOutcome::Accepted { username, .. } = outcome.clone() else {
            return self.submit_auth_outcome(connection, outcome);
        };
        self.complete_login(connection, username.as_deref(), client_id.as_str(), move |it| {
            it.submit_auth_outcome(connection, outcome)
        });
    }

    /// Whether this user may open another connection.
    pub(super) fn is_within_quota(
        &self,
        socket: &Socket,
        username: &Arc<str>,
        client_id: &ClientId,
    ) -> bool {
        let policy = Arc::clone(self.engine.borrow().policy());
        let quota = policy.quotas_of(username).and_then(|quotas| quotas.connections);
        socket.permit.count_user(&without_attributes(username), client_id, quota)
    }

    pub(super) fn submit_auth_outcome(&self, connection: ConnectionId, outcome: AuthOutcome) {
        self.engine.borrow_mut().on_authenticated(self.now(), connection, outcome);
        self.flush.set();
    }
}

/// Logs that a client is losing messages. Triggered once until its queue has emptied.
fn log_dropping_messages(client_id: &ClientId) {
    tracing::warn!(
        client = client_id.as_str(),
        "messages to this client are dropped or refused: its queue is full"
    );
}
