//! Authenticates and authorises Mosquitto HTTP API requests like MQTT clients of the listener.

use std::sync::Arc;

use broker_config::Listener;
use broker_core::engine::{AuthOutcome, AuthRequest};
use broker_core::types::ProtocolVersion;
use broker_core::types::QoS;
use broker_logins::{Permissions, ProviderRequest};
use broker_policy::external_user::in_realm;
use broker_policy::{Action, PasswordHash, Policy, RefusalReason};
use zeroize::Zeroizing;

use super::WorkerShared;
use super::authentication::{
    AuthMethods, Decision, check_login, needs_password_providers, redact_token,
};
use broker_cluster::inter_thread::ListenerId;
use broker_cluster::raft::RaftGroup;
use broker_services::login::{Login, Logins, PasswordPool};

/// Credentials from the `Authorization` header.
pub(crate) struct Credentials {
    pub(crate) username: Arc<str>,
    pub(crate) password: Zeroizing<Vec<u8>>,
}

impl Credentials {
    pub(crate) fn name_for_audit(&self) -> &str {
        redact_token(&self.username)
    }
}

/// The users and their password verifiers.
pub(crate) struct HttpLogins {
    raft: RaftGroup,
    passwords: Arc<PasswordPool>,
    providers: Arc<Logins>,
}

impl HttpLogins {
    /// The client identifier of every request, as in Mosquitto.
    pub(crate) const CLIENT_ID: &str = "http-api";

    pub(crate) fn new(shared: &WorkerShared, raft: &RaftGroup) -> Self {
        let (passwords, providers) = (Arc::clone(&shared.passwords), Arc::clone(&shared.logins));
        Self { raft: raft.clone(), passwords, providers }
    }

    /// Whether the caller may receive `topic`.
    ///
    /// # Errors
    /// Authentication failed.
    pub(crate) async fn may_read(
        &self,
        id: ListenerId,
        listener: &Listener,
        credentials: Option<&Credentials>,
        topic: &str,
    ) -> Result<bool, RefusalReason> {
        let policy = self.raft.policy().borrow().policy.clone();
        let (proofs, request) = (AuthMethods::of(listener), auth_request(&policy, credentials));
        let realm = listener.policy.as_ref().map(|policy| &*policy.realm);
        let decision = check_login(proofs, realm, &request);
        if self.providers.serves_listener(id)
            && needs_password_providers(
                proofs,
                realm,
                &request,
                &decision,
                self.providers.handles_anonymous(id),
            )
        {
            let question = ProviderRequest {
                username: request.username.as_deref().unwrap_or_default().to_owned(),
                client_id: Self::CLIENT_ID.to_owned(),
                password: credentials.map(|own| own.password.clone()).filter(|own| !own.is_empty()),
                ..ProviderRequest::default()
            };
            match self.providers.log_in_by_password(id, question).await {
                Err(RefusalReason::UnknownUser) => {}
                login => return external_user_may_read(&policy, realm, &login?, topic).await,
            }
        }
        let username = match (decision, credentials) {
            (Decision::Refused(reason), _) => return Err(reason),
            (Decision::Done(AuthOutcome::Accepted { username, .. }), _) => username,
            (Decision::Password { username, hash }, Some(credentials)) => {
                self.verify(hash, &credentials.password).await?;
                Some(username)
            }
            _ => return Err(RefusalReason::CredentialMissing),
        };
        Ok(policy.authorizer(username.as_deref(), Self::CLIENT_ID).allows(Action::Receive, topic))
    }

    async fn verify(
        &self,
        hash: PasswordHash,
        password: &Zeroizing<Vec<u8>>,
    ) -> Result<(), RefusalReason> {
        if self.passwords.is_cached_match(&hash, password) {
            return Ok(());
        }
        let verdict = self.passwords.verify(hash, password.clone());
        match verdict.map_err(|_| RefusalReason::SourceUnavailable)?.await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(RefusalReason::WrongPassword),
        }
    }
}

fn auth_request(policy: &Arc<Policy>, credentials: Option<&Credentials>) -> AuthRequest {
    AuthRequest {
        policy: Arc::clone(policy),
        client_id: HttpLogins::CLIENT_ID.into(),
        version: ProtocolVersion::V5,
        username: credentials.map(|own| Arc::clone(&own.username)),
        password: credentials.map(|own| own.password.as_slice().into()),
        certificate_name: None,
        clean_start: true,
        keep_alive_seconds: 0,
        certificate_valid_from: 0,
    }
}

async fn external_user_may_read(
    policy: &Policy,
    realm: Option<&str>,
    login: &Login,
    topic: &str,
) -> Result<bool, RefusalReason> {
    let (username, client_id) = (in_realm(realm, login.stored_name()), HttpLogins::CLIENT_ID);
    policy.admits(Some(&username), client_id)?;
    let client = policy.authorizer(Some(&username), client_id);
    Ok(match (login.permissions(), login.topic_checks(client_id, None)) {
        // An HTTP service authorises subscriptions instead of deliveries.
        (_, Some(checks))
            if client.uses_http_authorizer() && client.is_deferred(Action::Subscribe, topic) =>
        {
            let by_rules = client.allows_locally(Action::Subscribe, topic, QoS::AtMostOnce, false);
            let answer = checks.authorize(Action::Subscribe, topic.into()).await;
            answer.is_ok_and(|it| it.is_allowed.unwrap_or(by_rules))
                && client.allows(Action::Receive, topic)
        }
        _ if !client.is_deferred(Action::Receive, topic) => client.allows(Action::Receive, topic),
        (Permissions::Listed(grants), _) => {
            grants.allow(&client, Action::Receive, topic, broker_policy::record::ANY_FLAGS)
        }
        (_, Some(checks)) => checks
            .authorize(Action::Receive, topic.into())
            .await
            .is_ok_and(|answer| answer.is_allowed == Some(true)),
        (_, None) => false,
    })
}
