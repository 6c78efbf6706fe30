//! Authenticates users with identity providers, and disconnects them when their logins end.

use std::rc::Rc;

use broker_core::engine::{AuthMethod, AuthOutcome, AuthRequest};
use broker_logins::ProviderRequest;
use broker_policy::external_user::{in_realm, mounted};
use broker_policy::{RefusalReason, realm};
use zeroize::Zeroizing;

use super::authentication::Decision;
use super::external_acl::Topics;
use super::socket::{Phase, Socket};
use super::state::Worker;
use broker_process::logging::LogRateLimit;
use broker_services::login::Login;

static ENDED: LogRateLimit = LogRateLimit::new("more logins have ended");

impl Worker {
    /// Queries the identity providers, then the extensions. Uses `otherwise` if none recognises the
    /// client. The engine's connect timeout bounds the wait.
    pub(super) fn ask_sources(
        self: &Rc<Self>,
        socket: &Socket,
        mut request: AuthRequest,
        otherwise: Decision,
        for_extensions: Option<Box<broker_extension::Event>>,
    ) {
        let password = request.password.take().filter(|password| !password.is_empty());
        let question = ProviderRequest {
            username: request.username.as_deref().unwrap_or_default().to_owned(),
            client_id: request.client_id.as_str().to_owned(),
            password: password.map(|password| Zeroizing::new(password.into_vec())),
            access: None,
        };
        // A slow provider must not stop the listeners from accepting other clients.
        socket.place.waits_for_client();
        let (worker, connection, listener) = (Rc::clone(self), socket.connection, socket.listener);
        self.spawn_login(socket, async move {
            let login = async {
                let login = worker.shared.logins.by_password(listener, question).await?;
                let topics =
                    Box::pin(worker.topics_of(connection, listener, &request, &login)).await?;
                Ok((login, topics))
            };
            let login = login.await;
            let socket = worker.socket(connection).filter(|socket| socket.phase() == Phase::Open);
            let Some(socket) = socket else { return };
            socket.place.waits_for_broker();
            match login {
                Err(RefusalReason::UnknownUser) => {
                    worker.ask_extensions(&socket, request, otherwise, for_extensions)
                }
                login => worker.admit(&socket, &request, login, AuthMethod::Source),
            }
        });
    }

    /// Completes an external user's CONNECT.
    pub(super) fn admit(
        self: &Rc<Self>,
        socket: &Socket,
        request: &AuthRequest,
        login: Result<(Login, Option<Box<Topics>>), RefusalReason>,
        proof: AuthMethod,
    ) {
        let connection = socket.connection;
        let admitted = login.and_then(|(login, topics)| {
            let name = topics.as_ref().map_or(login.stored_name(), |topics| &topics.stored_name);
            let username = in_realm(self.realm_of(socket.listener), name);
            let listener = self.shared.engine.listeners.get(usize::from(socket.listener.0));
            let mount_point = listener.and_then(|it| it.mount_point.as_deref());
            let username = mounted(&username, mount_point).unwrap_or(username);
            request.policy.admits(Some(&username), request.client_id.as_str())?;
            Ok((Box::new(login), topics, Some(username)))
        });
        let (mut login, topics, username) = match admitted {
            Ok(admitted) => admitted,
            Err(reason) => return self.refuse(connection, request, reason),
        };
        let serving = topics.map(|topics| Box::pin(self.serve_topics(socket, *topics)));
        self.accept(connection, request, AuthOutcome::Accepted { username, proof });
        let worker = Rc::clone(self);
        self.spawn_login(socket, async move {
            let serving = async {
                match serving {
                    Some(serving) => serving.await,
                    None => std::future::pending().await,
                }
            };
            let end = Box::pin(login.ended(serving)).await;
            if ENDED.allows_one() {
                let user = realm::split(Some(login.stored_name()));
                tracing::info!(
                    username = user.name,
                    source = user.source,
                    reason = end.text(),
                    "login ended"
                );
            }
            worker.engine.borrow_mut().end_login(worker.now(), connection, end);
            worker.flush.set();
        });
    }
}
