//! Ends an event-loop iteration: executes engine effects, writes sockets and sends batches.

use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;

use broker_core::codec::ReasonCode;
use broker_core::engine::{AuthMethod, AuthOutcome, AuthRequest, CommitLevel, Effect, Profile};
use broker_core::types::{ClientId, ConnectionId, ProposalId};
use broker_policy::realm::{name_of, without_attributes};
use broker_policy::{PasswordHash, RefusalReason, VerificationCost, scram};
use zeroize::Zeroizing;

use super::authentication::{
    Decision, decide, ignore_given_name, is_for_certificate_source, is_for_password_sources,
    reason_code, remove_sdk_metrics, without_token,
};
use super::connection::{close_in_time, linger, write_when_there_is_room};
use super::connection_log;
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
        worker.end(&mut pass);
    }
}

impl Worker {
    fn end(self: &Rc<Self>, pass: &mut FlushBuffers) {
        loop {
            self.engine.borrow_mut().take_effects(&mut pass.effects);
            let has_effects = !pass.effects.is_empty();
            if has_effects {
                // A proposal or a barrier must not overtake earlier messages.
                self.forward();
            }
            for effect in pass.effects.drain(..) {
                self.carry_out(effect);
            }
            // Effects first, so their output joins the same write.
            if has_effects {
                continue;
            }
            self.engine.borrow_mut().take_touched(&mut pass.touched);
            if pass.touched.is_empty() {
                break;
            }
            for connection in pass.touched.drain(..) {
                if let Some(socket) = self.socket(connection) {
                    self.write(&socket);
                }
            }
        }
        self.forward();
        self.tell_applied();
        self.engine.borrow_mut().stamp_taps(|| self.now());
        self.engine.borrow_mut().measure_queues();
        let engine = self.engine.borrow();
        self.handle.counters.publish(engine.counters());
        let waiting = self.hub.waiting()
            + self.workers.iter().flatten().map(|other| other.waiting()).sum::<usize>();
        self.handle.counters.set_forwards_waiting(waiting);
        if let Some(next) = engine.next_timeout() {
            self.timer.arm(next);
        }
        self.end_pass();
    }

    /// Writes the socket's pending engine and TLS output without blocking.
    pub(super) fn write(self: &Rc<Self>, socket: &Rc<Socket>) {
        if socket.phase() == Phase::Gone {
            return;
        }
        let connection = socket.connection;
        if socket.awaits_room.get() {
            return self.engine.borrow_mut().output_blocked(connection);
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
                    socket.place.waits_for_client();
                    socket.bytes_out.update(|sum| sum + bytes as u64);
                    self.engine.borrow_mut().output_written(self.now(), connection, bytes);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.engine.borrow_mut().output_blocked(connection);
                    return write_when_there_is_room(self, socket);
                }
                Err(error) => return self.write_failed(socket, error.kind()),
            }
        }
        if socket.phase() == Phase::Closing {
            self.forget(socket);
            linger(self, socket);
        }
    }

    /// A client can close without reading its acknowledgements. What it sent before still counts,
    /// so its output is discarded until the reader reaches the end of its input.
    #[cold]
    fn write_failed(&self, socket: &Socket, error: ErrorKind) {
        let (mut engine, connection) = (self.engine.borrow_mut(), socket.connection);
        let has_closed = matches!(error, ErrorKind::BrokenPipe | ErrorKind::ConnectionReset);
        if !has_closed || socket.phase() != Phase::Open || socket.descriptor().is_none() {
            drop(engine);
            return self.forget(socket);
        }
        let bytes = engine.output(connection).len();
        engine.output_written(self.now(), connection, bytes);
        socket.note_input(Input::Closed);
        self.woken.push(socket.token());
    }

    fn carry_out(self: &Rc<Self>, effect: Effect) {
        let worker = self.id();
        match effect {
            Effect::Close { connection } => {
                if let Some(socket) = self.socket(connection) {
                    socket.set_phase(Phase::Closing);
                    self.write(&socket);
                    close_in_time(self, &socket);
                }
            }
            Effect::Authenticate { connection, request } => {
                if let Some(socket) = self.socket(connection) {
                    socket.place.waits_for_broker();
                }
                self.authenticate(connection, *request);
            }
            Effect::Ask { connection, action, topics } => {
                self.ask_about_topics(connection, (action, topics))
            }
            Effect::BeginExchange { connection, request } if &*request.method == scram::METHOD => {
                self.begin_exchange(connection, *request);
            }
            Effect::BeginExchange { connection, request } => {
                self.begin_extension_exchange(connection, *request);
            }
            Effect::ContinueExchange { connection, data } => self.take_data(connection, data),
            Effect::Resume { connection } => {
                if let Some(socket) = self.socket(connection) {
                    socket.resume();
                    self.woken.push(socket.token());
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
            Effect::Control(message) => self.submit(*message),
            Effect::Dropping { client_id } => tell_dropping(&client_id),
            Effect::ReaderTrouble { client_id, filter, what } => {
                connection_log::tell_of_reader(&client_id, &filter, &what);
            }
            Effect::Refused { connection, client_id, username, reason } => {
                self.refused_by_engine(connection, client_id.as_ref(), username.as_deref(), reason);
            }
            Effect::Denied { connection, client_id, username, action, topic } => {
                let address = connection.and_then(|connection| self.socket(connection)?.address());
                let username = username.as_deref();
                connection_log::tell_denied(address, &client_id, username, action, &topic);
            }
            Effect::Release { client_id, claim } => {
                self.hub.push(ToHub::Release { worker, client_id, claim });
            }
            Effect::Barrier(barrier) => self.hub.push(ToHub::Barrier { worker, barrier }),
            Effect::FetchRest { claim } => self.hub.push(ToHub::FetchRest { worker, claim }),
            Effect::Rest { claim, messages } => self.hub.push(ToHub::Rest { claim, messages }),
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

    fn propose(&self, proposal: ProposalId, operations: Vec<u8>, reach: CommitLevel) {
        let (worker, operations, is_fleet) = (self.id(), operations.into(), pacing::is_fleet());
        let message = ToHub::ProposeSessions { worker, proposal, operations, reach, is_fleet };
        if message.is_urgent() { self.hub.push(message) } else { self.hub.push_quietly(message) }
    }

    /// Passes a client's Authentication Data to the handler of its exchange.
    fn take_data(self: &Rc<Self>, connection: ConnectionId, data: Box<[u8]>) {
        match self.extension_logins.take_step(connection) {
            Some(step) => drop(step.send(data)),
            None => self.continue_exchange(connection, &data),
        }
    }

    fn authenticate(self: &Rc<Self>, connection: ConnectionId, mut request: AuthRequest) {
        let Some(socket) = self.socket(connection) else { return };
        let proofs = self.proofs.borrow().get(usize::from(socket.listener.0)).copied();
        let Some(proofs) = proofs else { return };
        let (realm, logins) = (self.realm_of(socket.listener), &self.shared.logins);
        let certificate = socket.certificate.take().filter(|_| proofs.certificate);
        remove_sdk_metrics(proofs, realm, &mut request, certificate.as_ref().map(|it| &it.name));
        let certificate = match super::key_pinning::settle(realm, &mut request, certificate) {
            Ok(certificate) => certificate,
            Err(reason) => return self.refuse(connection, &request, reason),
        };
        if let Some(certificate) = certificate
            && is_for_certificate_source(realm, &request, &certificate.name)
        {
            request.username = Some(Arc::clone(&certificate.name));
            return self.admit_certificate(&socket, request, logins.by_certificate(certificate));
        }
        ignore_given_name(proofs, self.shared.engine.mqtt.profile, &mut request);
        let decision = decide(proofs, realm, &request);
        let login = self.login_event(&socket, proofs, &request, &decision);
        if logins.serves(socket.listener)
            && is_for_password_sources(
                proofs,
                realm,
                &request,
                &decision,
                logins.takes_any_client(socket.listener),
            )
        {
            return self.ask_sources(&socket, request, decision, login);
        }
        self.ask_extensions(&socket, request, decision, login);
    }

    /// Applies a decision based on built-in users.
    pub(super) fn follow(
        self: &Rc<Self>,
        connection: ConnectionId,
        request: AuthRequest,
        decision: Decision,
    ) {
        match decision {
            Decision::Done(outcome) => self.accept(connection, &request, outcome),
            Decision::Refused(reason) => self.refuse(connection, &request, reason),
            Decision::Password { username, hash } => {
                self.check_password(connection, request, username, hash);
            }
        }
    }

    fn check_password(
        self: &Rc<Self>,
        connection: ConnectionId,
        mut request: AuthRequest,
        username: Arc<str>,
        hash: PasswordHash,
    ) {
        let password = Zeroizing::new(request.password.take().unwrap_or_default().into_vec());
        let counters = &self.handle.counters;
        let accepted =
            AuthOutcome::Accepted { username: Some(username), proof: AuthMethod::Password };
        if hash.cost() == VerificationCost::Inline {
            counters.password_verified();
            return if hash.verify(&password) {
                self.accept(connection, &request, accepted);
            } else {
                self.refuse(connection, &request, RefusalReason::WrongPassword);
            };
        }
        if self.shared.passwords.remembers(&hash, &password) {
            counters.password_remembered();
            return self.accept(connection, &request, accepted);
        }
        let Ok(verified) = self.shared.passwords.verify(hash, password) else {
            counters.authentication_shed();
            let reason = "the broker is busy verifying other passwords";
            let username = request.username.as_deref().map(|name| self.shown(name));
            self.note_refused(connection, None, username, reason.into());
            let reason_code = ReasonCode::ServerBusy;
            return self.answer(connection, AuthOutcome::Refused { reason_code });
        };
        counters.password_verified();
        let worker = Rc::clone(self);
        self.spawn("password", async move {
            // No result means that verification failed or the process is stopping.
            if verified.await.unwrap_or(false) {
                worker.accept(connection, &request, accepted);
            } else {
                worker.refuse(connection, &request, RefusalReason::WrongPassword);
            }
        });
    }

    pub(super) fn refuse(
        &self,
        connection: ConnectionId,
        request: &AuthRequest,
        reason: RefusalReason,
    ) {
        self.handle.counters.authentication_refused();
        self.tell_refused(connection, request, (reason.as_str(), reason.to_string().into()));
        self.answer(
            connection,
            AuthOutcome::Refused {
                reason_code: reason_code(reason, self.shared.engine.mqtt.profile),
            },
        );
    }

    /// Redacts a rejected username. Valid tokens are also rejected while their provider is down.
    pub(super) fn shown<'a>(&self, username: &'a str) -> &'a str {
        let may_be_token = self.shared.logins.takes_any_name_as_token()
            && self.engine.borrow().policy().client(username).is_none();
        if may_be_token { "(token)" } else { without_token(username) }
    }

    fn tell_refused(&self, connection: ConnectionId, request: &AuthRequest, why: Why<'_>) {
        let username = request
            .username
            .as_deref()
            .map(|name| self.shown(name))
            .or(request.certificate_name.as_deref());
        self.tell_of_refusal(connection, Some(&request.client_id), username, why);
    }

    /// Accepts an authenticated client if its user's connection quota allows.
    pub(super) fn accept(
        &self,
        connection: ConnectionId,
        request: &AuthRequest,
        outcome: AuthOutcome,
    ) {
        let Some(socket) = self.socket(connection) else { return };
        let client_id = &request.client_id;
        tracing::debug!(address = self.address(connection), %client_id, "client authenticated");
        let outcome = match &outcome {
            AuthOutcome::Accepted { username: Some(username), .. }
                if name_of(Some(username)).is_some()
                    && !self.may_enter(&socket, username, client_id) =>
            {
                self.tell_refused(connection, request, ("ConnectionsOfUser", QUOTA_USED.into()));
                AuthOutcome::Refused { reason_code: ReasonCode::QuotaExceeded }
            }
            _ => outcome,
        };
        if self.shared.engine.mqtt.profile == Profile::Mosquitto
            && let AuthOutcome::Accepted { username, .. } = &outcome
        {
            connection_log::tell_connected(|| socket.address(), request, username.as_deref());
        }
        let AuthOutcome::Accepted { username, .. } = outcome.clone() else {
            return self.answer(connection, outcome);
        };
        self.complete_login(connection, username.as_deref(), client_id.as_str(), move |it| {
            it.answer(connection, outcome)
        });
    }

    /// Whether this user may open another connection.
    pub(super) fn may_enter(
        &self,
        socket: &Socket,
        username: &Arc<str>,
        client_id: &ClientId,
    ) -> bool {
        let policy = Arc::clone(self.engine.borrow().policy());
        let quota = policy.quotas_of(username).and_then(|quotas| quotas.connections);
        socket.place.log_in(&without_attributes(username), client_id, quota)
    }

    fn answer(&self, connection: ConnectionId, outcome: AuthOutcome) {
        self.engine.borrow_mut().authenticated(self.now(), connection, outcome);
        self.flush.set();
    }
}

/// Logs that a client is losing messages. Triggered once until its queue has emptied.
pub(super) fn tell_dropping(client_id: &ClientId) {
    tracing::warn!(
        client = client_id.as_str(),
        "messages to this client are dropped: its queue is full"
    );
}
