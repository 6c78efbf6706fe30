//! Extensions as identity providers: password, certificate and AUTH logins, and topic access.

use std::cell::RefCell;
use std::collections::HashMap;
use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_core::codec::ReasonCode;
use broker_core::engine::{AuthMethod, AuthOutcome, AuthRequest, ExchangeOutcome, ExchangeRequest};
use broker_core::types::{ClientId, ConnectionId};
use broker_extension::{Event, Field, Hook, HookOutput, Number, decode_items};
use broker_logins::{Identity, User};
use broker_policy::Policy;
use broker_policy::external_user::{ExternalUser, LoginEnd, in_realm};
use broker_policy::realm::login_name;
use broker_redact::Sensitive;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};

use super::authentication::{AuthMethods, Decision, needs_extensions};
use super::rejections::QUOTA_USED;
use super::socket::{Phase, Socket};
use super::state::Worker;
use broker_kinds::extensions::{Conclusion, Outcome, rejection_reason};

/// Receives the client's next Authentication Data.
type NextStep = oneshot::Sender<Box<[u8]>>;

/// The connections authenticated by extensions.
#[derive(Default)]
pub(super) struct ExtensionLogins(RefCell<HashMap<ConnectionId, Login>>);

#[derive(Default)]
struct Login {
    step: Option<NextStep>,
    /// The login's expiry, which re-authentication may change.
    end: watch::Sender<Option<Instant>>,
}

/// A user authenticated by an extension.
pub(super) struct Admitted {
    pub(super) extension: String,
    /// As sessions store it.
    pub(super) username: Arc<str>,
    /// Whether the extension authorises the user's topics.
    pub(super) authorises_topics: bool,
}

/// The reason code and text for a rejected client.
pub(super) type Refusal = (ReasonCode, Sensitive);

impl ExtensionLogins {
    pub(super) fn take_step(&self, connection: ConnectionId) -> Option<NextStep> {
        self.0.borrow_mut().get_mut(&connection)?.step.take()
    }

    pub(super) fn remove(&self, connection: ConnectionId) {
        let mut logins = self.0.borrow_mut();
        if !logins.is_empty() {
            logins.remove(&connection);
        }
    }

    /// Sets the login's expiry from the lifetime in the response.
    fn update_expiry(
        &self,
        connection: ConnectionId,
        answer: &Event,
    ) -> watch::Receiver<Option<Instant>> {
        let lifetime = answer.number(Number::Lifetime).map(Duration::from_secs);
        let mut logins = self.0.borrow_mut();
        let end = &logins.entry(connection).or_default().end;
        end.send_replace(lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime)));
        end.subscribe()
    }
}

impl Worker {
    /// An event about a connection; `None` if it is gone.
    pub(super) fn connection_event(
        &self,
        hook: Hook,
        connection: ConnectionId,
        client_id: &ClientId,
        username: Option<&str>,
    ) -> Option<Box<Event>> {
        let mut engine = self.engine.borrow_mut();
        let (link, memory) = engine.hook_context(connection)?;
        let mut event = self.enforcing.extensions.borrow().connection_event(hook, link, memory);
        event.set(Field::ClientId, Some(client_id.as_str()));
        event.set(Field::Username, login_name(username));
        Some(event)
    }

    /// The authentication event for a CONNECT; `None` if extensions do not apply.
    #[inline]
    pub(super) fn login_event(
        &self,
        socket: &Socket,
        proofs: AuthMethods,
        request: &AuthRequest,
        own: &Decision,
    ) -> Option<Box<Event>> {
        if !self.enforcing.extensions.borrow().has_hook(Hook::Authenticate, None)
            || !needs_extensions(proofs, self.realm_of(socket.listener), request, own)
        {
            return None;
        }
        let name = request.username.as_deref().filter(|name| !name.is_empty());
        let name = name.or(request.certificate_name.as_deref());
        let mut event =
            self.connection_event(Hook::Authenticate, socket.connection, &request.client_id, name)?;
        event.set(Field::Password, request.password.as_ref().filter(|_| proofs.checks_passwords()));
        Some(event)
    }

    /// Queries the extensions, if applicable. Uses `otherwise` if none recognises the client.
    pub(super) fn query_extensions(
        self: &Rc<Self>,
        socket: &Socket,
        request: AuthRequest,
        otherwise: Decision,
        question: Option<Box<Event>>,
    ) {
        let (worker, connection) = (Rc::clone(self), socket.connection);
        let Some(event) = question else {
            return self.apply_auth_decision(connection, request, otherwise);
        };
        // A slow extension must not keep the listeners from accepting other clients.
        socket.permit.mark_waiting_for_client();
        self.spawn_login(socket, async move {
            let (event, conclusion) = worker.shared.extensions.call_hooks(None, event).await;
            let who = (&*request.policy, &request.client_id);
            let admitted = worker.authenticated_user(connection, who, &event, conclusion).await;
            let Some(socket) = worker.socket_if_open(connection) else { return };
            socket.permit.mark_waiting_for_broker();
            match admitted {
                None => worker.apply_auth_decision(connection, request, otherwise),
                Some(Err(refusal)) => worker.reject_extension_login(connection, &refusal),
                Some(Ok(admitted)) => {
                    let (username, proof) =
                        (Some(Arc::clone(&admitted.username)), AuthMethod::Source);
                    worker.supervise_extension_login(&socket, &request.client_id, admitted, &event);
                    worker.accept_connect(
                        connection,
                        &request,
                        AuthOutcome::Accepted { username, proof },
                    );
                }
            }
        });
    }

    /// Starts an AUTH exchange for a method that is not built in.
    pub(super) fn begin_extension_exchange(
        self: &Rc<Self>,
        id: ConnectionId,
        request: ExchangeRequest,
    ) {
        let Some(socket) = self.socket(id) else { return };
        let proofs = self.auth_methods.borrow().get(usize::from(socket.listener.0)).copied();
        let worker = Rc::clone(self);
        self.spawn("exchange", async move {
            let outcome = match proofs.is_some_and(|proofs| proofs.password) {
                true => worker.run_extension_exchange(id, &request).await,
                false => None,
            };
            match outcome {
                Some(Ok(proved)) => worker.submit(id, proved),
                Some(Err(refusal)) => worker.reject_extension_login(id, &refusal),
                None => {
                    let text = "no extension supports this authentication method on this listener";
                    worker.reject_extension_login(
                        id,
                        &(ReasonCode::BadAuthenticationMethod, text.into()),
                    );
                }
            }
        });
    }

    /// `None` if no extension supports the method or the client disconnected.
    async fn run_extension_exchange(
        self: &Rc<Self>,
        id: ConnectionId,
        request: &ExchangeRequest,
    ) -> Option<Result<ExchangeOutcome, Refusal>> {
        let ExchangeRequest { policy, client_id, username, .. } = request;
        let (mut data, mut state, mut only) = (request.data.clone(), None, None);
        let (event, conclusion) = loop {
            let mut event =
                self.connection_event(Hook::Authenticate, id, client_id, username.as_deref())?;
            event.set(Field::Method, Some(&*request.method));
            event.set(Field::Password, Some(&data));
            event.set(Field::State, state.as_ref());
            let (event, conclusion) =
                self.shared.extensions.call_hooks(only.as_deref(), event).await;
            let Some((extension, Outcome::Answered(HookOutput::Challenge))) = &conclusion else {
                break (event, conclusion);
            };
            self.socket_if_open(id)?;
            (state, only) =
                (event.get(Field::State).map(<[u8]>::to_vec), Some(extension.name().to_owned()));
            let (step, next) = oneshot::channel();
            self.extension_logins.0.borrow_mut().entry(id).or_default().step = Some(step);
            let challenge = event.get(Field::Reply).unwrap_or_default().into();
            self.submit(id, ExchangeOutcome::Continue { data: challenge });
            data = next.await.ok()?;
        };
        let admitted =
            match self.authenticated_user(id, (policy, client_id), &event, conclusion).await? {
                Ok(admitted) => admitted,
                Err(refusal) => return Some(Err(refusal)),
            };
        let (socket, data) =
            (self.socket_if_open(id)?, event.get(Field::Reply).unwrap_or_default().into());
        // Only an authenticated client's name includes a provider.
        if let Some((username, before)) =
            username.as_ref().and_then(|it| Some((it, ExternalUser::parse(it)?)))
        {
            let now = ExternalUser::parse(&admitted.username)?;
            let is_same = login_name(Some(username)) == login_name(Some(&admitted.username))
                && (before.source, before.groups) == (now.source, now.groups);
            if !is_same {
                return Some(Err((ReasonCode::NotAuthorized, LoginEnd::Changed.text().into())));
            }
            self.extension_logins.update_expiry(id, &event);
            return Some(Ok(ExchangeOutcome::Proved {
                is_previous: false,
                username: Arc::clone(username),
                data,
            }));
        }
        let username = Arc::clone(&admitted.username);
        if !self.is_within_quota(&socket, &username, client_id) {
            return Some(Err((ReasonCode::QuotaExceeded, QUOTA_USED.into())));
        }
        self.supervise_extension_login(&socket, client_id, admitted, &event);
        Some(Ok(ExchangeOutcome::Proved { is_previous: false, username, data }))
    }

    /// The user that the extensions authenticated; `None` if none recognises the client.
    async fn authenticated_user(
        &self,
        connection: ConnectionId,
        (policy, client_id): (&Policy, &ClientId),
        answer: &Event,
        conclusion: Conclusion,
    ) -> Option<Result<Admitted, Refusal>> {
        let (extension, outcome) = conclusion?;
        let name = extension.name();
        if outcome != Outcome::Answered(HookOutput::Allow) {
            let remark = rejection_reason(name, Hook::Authenticate, outcome);
            return Some(Err((remark.code, remark.text)));
        }
        let groups = decode_items(answer.get(Field::Groups).unwrap_or_default(), Field::Groups);
        let identity = Identity {
            groups: groups.unwrap_or_default().into_iter().map(str::to_owned).collect(),
            is_checked_per_topic: extension.has_hook(Hook::Authorise),
            ..Identity::named(answer.text(Field::Username).unwrap_or_default())
        };
        let (authorises_topics, realm) =
            (identity.is_checked_per_topic, self.realm_of(self.socket(connection)?.listener));
        let user = User::from_provider(&extension.provider_name(), &[], identity, None)
            .map_err(|it| it.to_string());
        let username = user.map(|user| in_realm(realm, &user.stored_name)).and_then(|username| {
            let admitted = policy.admits(Some(&username), client_id.as_str());
            admitted.map(|()| username).map_err(|reason| reason.to_string())
        });
        Some(match username {
            Err(why) => Err((
                ReasonCode::NotAuthorized,
                format!("extension {name} accepted the client, but {why}").into(),
            )),
            Ok(username) => {
                let admitted = Admitted { extension: name.to_owned(), username, authorises_topics };
                self.authorise_will(connection, (policy, client_id), admitted).await
            }
        })
    }

    /// Serves topic authorisation requests, and disconnects when the login expires.
    fn supervise_extension_login(
        self: &Rc<Self>,
        socket: &Socket,
        client_id: &ClientId,
        user: Admitted,
        answer: &Event,
    ) {
        let (worker, connection) = (Rc::clone(self), socket.connection);
        let (mut end, name) =
            (self.extension_logins.update_expiry(connection, answer), user.extension.clone());
        let answering = self.serve_extension_acl(socket, client_id.clone(), user);
        self.spawn_login(socket, async move {
            let mut extensions = worker.shared.extensions.watch();
            let removed = async {
                let _ = extensions.wait_for(|all| !all.has_hook(Hook::Authenticate, Some(&name))).await;
            };
            let expired = async {
                loop {
                    let at = *end.borrow_and_update();
                    tokio::select! {
                        () = sleep_until(at.unwrap_or_else(Instant::now)), if at.is_some() => return,
                        Ok(()) = end.changed() => {}
                        else => return pending().await,
                    }
                }
            };
            let end = tokio::select! {
                end = Box::pin(answering) => end,
                () = removed => LoginEnd::Revoked,
                () = expired => LoginEnd::Expired,
            };
            worker.engine.borrow_mut().end_login(worker.now(), connection, end);
            worker.flush.set();
        });
    }

    fn socket_if_open(&self, connection: ConnectionId) -> Option<Rc<Socket>> {
        self.socket(connection).filter(|socket| socket.phase() == Phase::Open)
    }

    fn reject_extension_login(&self, connection: ConnectionId, (code, text): &Refusal) {
        if self.socket_if_open(connection).is_some() {
            self.handle.counters.authentication_refused();
            self.engine.borrow_mut().close_with_hook_reason(self.now(), connection, *code, text);
            self.flush.set();
        }
    }
}
