//! Authenticates users with identity providers, and disconnects them when their logins end.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker_certificates::name::{joined_common_names, subject_name};
use broker_core::engine::{AuthMethod, AuthOutcome, AuthRequest};
use broker_logins::{Permissions, Placeholders, ProviderRequest};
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
    pub(super) fn query_providers(
        self: &Rc<Self>,
        socket: &Socket,
        mut request: AuthRequest,
        otherwise: Decision,
        for_extensions: Option<Box<broker_extension::Event>>,
    ) {
        let password = request.password.take().filter(|password| !password.is_empty());
        let placeholders = self.placeholders_of(socket, &request);
        let question = ProviderRequest {
            username: request.username.as_deref().unwrap_or_default().to_owned(),
            client_id: request.client_id.as_str().to_owned(),
            password: password.map(|password| Zeroizing::new(password.into_vec())),
            access: None,
            placeholders: placeholders.clone(),
        };
        // A slow provider must not stop the listeners from accepting other clients.
        socket.permit.mark_waiting_for_client();
        let (worker, connection, listener) = (Rc::clone(self), socket.connection, socket.listener);
        self.spawn_login(socket, async move {
            let login = async {
                let login = worker.shared.logins.log_in_by_password(listener, question).await?;
                let topics = Box::pin(worker.provider_acl(
                    connection,
                    listener,
                    &request,
                    &login,
                    placeholders.as_deref(),
                ))
                .await?;
                Ok((login, topics))
            };
            let login = login.await;
            let socket = worker.socket(connection).filter(|socket| socket.phase() == Phase::Open);
            let Some(socket) = socket else { return };
            socket.permit.mark_waiting_for_broker();
            match login {
                Err(RefusalReason::UnknownUser) => {
                    worker.query_extensions(&socket, request, otherwise, for_extensions)
                }
                login => {
                    worker.complete_external_login(&socket, &request, login, AuthMethod::Source)
                }
            }
        });
    }

    /// Completes the CONNECT of a certificate's holder, after any authorisation of its will.
    pub(super) fn complete_certificate_login(
        self: &Rc<Self>,
        socket: &Socket,
        request: AuthRequest,
        login: Result<Login, RefusalReason>,
    ) {
        let login = match login {
            Ok(login) if *login.permissions() == Permissions::Remote => login,
            other => {
                return self.complete_external_login(
                    socket,
                    &request,
                    other.map(|it| (it, None)),
                    AuthMethod::Certificate,
                );
            }
        };
        let placeholders = self.placeholders_of(socket, &request);
        socket.permit.mark_waiting_for_client();
        let (worker, connection, listener) = (Rc::clone(self), socket.connection, socket.listener);
        self.spawn_login(socket, async move {
            let topics = worker.provider_acl(
                connection,
                listener,
                &request,
                &login,
                placeholders.as_deref(),
            );
            let login = Box::pin(topics).await.map(|topics| (login, topics));
            let socket = worker.socket(connection).filter(|socket| socket.phase() == Phase::Open);
            let Some(socket) = socket else { return };
            socket.permit.mark_waiting_for_broker();
            worker.complete_external_login(&socket, &request, login, AuthMethod::Certificate);
        });
    }

    /// The connection's values for request templates, if a provider has any.
    fn placeholders_of(&self, socket: &Socket, request: &AuthRequest) -> Option<Arc<Placeholders>> {
        self.shared.logins.uses_placeholders().then_some(())?;
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let address = self.engine.borrow().address_of(socket.connection);
        let transport = socket.transport();
        let certificate = transport.client_chain().first();
        let values = [
            // As in EMQX, connections never share a cached response.
            ("connection", Some(SERIAL.fetch_add(1, Ordering::Relaxed).to_string())),
            ("username", Some(request.username.as_deref().unwrap_or_default().to_owned())),
            ("peerhost", address.map(|it| it.ip().to_canonical().to_string())),
            ("peerport", address.map(|it| it.port().to_string())),
            (
                "proto_name",
                Some(if request.version.is_v31() { "MQIsdp" } else { "MQTT" }.to_owned()),
            ),
            ("cert_common_name", certificate.and_then(joined_common_names)),
            ("cert_subject", certificate.and_then(subject_name).map(|it| it.to_string())),
        ];
        Some(Arc::new(
            values
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?)))
                .collect(),
        ))
    }

    /// Completes an external user's CONNECT.
    fn complete_external_login(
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
            Err(reason) => return self.reject_connect(connection, request, reason),
        };
        let serving = topics.map(|topics| Box::pin(self.serve_provider_acl(socket, *topics)));
        self.accept_connect(connection, request, AuthOutcome::Accepted { username, proof });
        let worker = Rc::clone(self);
        self.spawn_login(socket, async move {
            let serving = async {
                match serving {
                    Some(serving) => serving.await,
                    None => std::future::pending().await,
                }
            };
            let end = Box::pin(login.wait_for_end(serving)).await;
            if ENDED.allows_line() {
                let user = realm::split(Some(login.stored_name()));
                tracing::info!(
                    username = user.name,
                    source = user.provider,
                    reason = end.text(),
                    "login ended"
                );
            }
            worker.engine.borrow_mut().end_login(worker.now(), connection, end);
            worker.flush.set();
        });
    }
}
