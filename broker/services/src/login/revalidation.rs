//! Periodically revalidates the login of a connected external user.

use std::sync::Arc;
use std::time::Duration;

use broker_core::types::Millis;
use broker_logins::{
    Key, Lease, LoginResult, Permissions, Placeholders, ProviderRequest, Query, Reply, User,
};
use broker_policy::external_user::LoginEnd;
use broker_policy::realm::login_name;
use tokio::time::{sleep_until, timeout};

use super::provider::Provider;
use super::provider_requests::Remote;
use super::topic_acl::TopicChecks;
use super::unix_time;
use broker_tls::ExternalCertificate;

/// The basis on which a login was accepted.
pub(super) enum Evidence {
    /// A provider's response, cached under `login`. `again` holds a credential only if needed.
    Answer { remote: Arc<Remote>, login: Key, again: Query },
    /// A certificate.
    Certificate(Box<ExternalCertificate>),
}

/// An external user's accepted login. It lives as long as the connection.
pub struct Login {
    provider: Arc<Provider>,
    lease: Lease,
    evidence: Evidence,
}

impl Login {
    pub(super) fn new(
        source: &Arc<Provider>,
        user: User,
        confirmed_at: u64,
        evidence: Evidence,
    ) -> Self {
        source.add_connection(&user.stored_name);
        let lease = Lease::new(&source.config, user, confirmed_at);
        Self { provider: Arc::clone(source), lease, evidence }
    }

    /// The session's username, without a realm.
    pub const fn stored_name(&self) -> &Arc<str> {
        &self.lease.user().stored_name
    }

    /// How the identity provider supplies this user's permissions.
    pub const fn permissions(&self) -> &Permissions {
        &self.lease.user().permissions
    }

    /// The per-topic authoriser, if the identity provider authorises this user's topics.
    pub fn topic_checks(
        &self,
        client_id: &str,
        placeholders: Option<&Placeholders>,
    ) -> Option<TopicChecks> {
        if let (Some(service), Permissions::Remote) = (&self.provider.service, self.permissions()) {
            let mut all = placeholders.cloned().unwrap_or_default();
            all.extend(self.lease.user().attributes.clone());
            let name = login_name(Some(self.stored_name()))?;
            // A token or certificate determines the username, whatever CONNECT contained.
            let has_own_name = match &self.evidence {
                Evidence::Answer { remote, .. } => !remote.handles_anonymous(),
                Evidence::Certificate(_) => true,
            };
            all.extend(has_own_name.then(|| ("username".to_owned(), name.to_owned())));
            let client = service.client_request(&ProviderRequest::default(), name, client_id);
            let client = ProviderRequest { placeholders: Some(Arc::new(all)), ..client };
            return Some(TopicChecks {
                provider: Arc::clone(&self.provider),
                remote: Arc::clone(service),
                client,
            });
        }
        let (Evidence::Answer { remote, again, .. }, Permissions::Remote) =
            (&self.evidence, self.permissions())
        else {
            return None;
        };
        Some(TopicChecks {
            provider: Arc::clone(&self.provider),
            remote: Arc::clone(remote.topics.as_ref()?),
            client: remote.client_request(
                &again.request,
                login_name(Some(self.stored_name()))?,
                client_id,
            ),
        })
    }

    /// Waits until the login becomes invalid, or until `otherwise` completes.
    pub async fn wait_for_end(&mut self, otherwise: impl Future<Output = LoginEnd>) -> LoginEnd {
        let end = tokio::select! {
            end = self.wait_until_invalid() => end,
            end = otherwise => end,
        };
        self.provider.count_disconnect();
        end
    }

    async fn wait_until_invalid(&mut self) -> LoginEnd {
        loop {
            let expiry = self.lease.user().expires_at.map_or(Duration::MAX, Duration::from_secs);
            // The next check is due within a day, so a longer timer would never fire.
            let left = expiry.saturating_sub(unix_time()).min(Duration::from_secs(7 * 86_400));
            if let Err(end) = timeout(left, self.renew()).await.unwrap_or(Err(LoginEnd::Expired)) {
                return end;
            }
        }
    }

    async fn renew(&mut self) -> Result<(), LoginEnd> {
        let clock = &self.provider.clock;
        sleep_until(clock.instant_of(Millis(self.lease.due_at())).into()).await;
        match &mut self.evidence {
            Evidence::Answer { remote, login, again } => {
                let reply = remote.query_or_cached(again, self.lease.confirmed_at() + 1).await;
                let asked_at = reply.requested_at;
                // The client reconnects immediately, and must not hit the stale cached response.
                self.lease
                    .renew(clock.now().0, reply)
                    .inspect_err(|_| remote.invalidate(*login, asked_at))
            }
            Evidence::Certificate(certificate) => {
                let result = match certificate.is_still_trusted() {
                    true => LoginResult::User(self.lease.user().clone()),
                    false => LoginResult::NotMine,
                };
                let now = clock.now().0;
                self.lease.renew(now, Reply { result, requested_at: now })
            }
        }
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        self.provider.remove_connection(self.stored_name());
    }
}
