//! Authentication through identity providers, and the password verification threads.
//!
//! Layer: below the workers and the admin API. IO; `broker_logins` makes the decisions. Workers
//! read the cache directly. Requests run on the `login` thread, which starts only if needed.

mod hash_limiter;
mod password;
mod provider;
mod provider_requests;
mod revalidation;
mod start;
mod topic_acl;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use broker_config::{ProviderKind, TokenFrom};
use broker_logins::{Chain, Identity, ProviderRequest, Reply, User};
use broker_policy::RefusalReason;

use broker_cluster::inter_thread::ListenerId;
use broker_tls::ExternalCertificate;

pub use password::{PasswordPool, PasswordPoolError, VERIFICATIONS_MAX};
use provider::Provider;
pub use provider::ProviderStats;
use revalidation::Evidence;
pub use revalidation::Login;
pub use start::LoginError;
pub use topic_acl::TopicChecks;

/// The broker's identity providers, in order. The default has none.
#[derive(Default)]
pub struct Logins {
    providers: Vec<Arc<Provider>>,
}

impl Logins {
    /// Whether a provider checks passwords or tokens for this listener.
    pub fn serves_listener(&self, listener: ListenerId) -> bool {
        self.providers.iter().any(|source| source.remote_for(listener).is_some())
    }

    /// Whether a provider of this listener decides on clients without a username or password.
    pub fn handles_anonymous(&self, listener: ListenerId) -> bool {
        self.providers
            .iter()
            .filter_map(|it| it.remote_for(listener))
            .any(|it| it.handles_anonymous())
    }

    /// Whether a request may need the [placeholders](ProviderRequest::placeholders) of a connection.
    pub fn uses_placeholders(&self) -> bool {
        self.configs().any(|it| {
            it.authorization.is_some() || matches!(it.kind, ProviderKind::HttpTemplate(_))
        })
    }

    /// Whether any username may be a token, because a provider accepts opaque tokens there.
    pub fn accepts_token_usernames(&self) -> bool {
        self.configs().any(|source| {
            matches!(&source.kind, ProviderKind::Jwt(jwt) if jwt.trusts_service() && jwt.token_from == TokenFrom::Username)
        })
    }

    /// Queries the listener's providers in order. Cancel-safe.
    ///
    /// # Errors
    /// The rejection, which is `UnknownUser` if no provider has the user.
    pub async fn log_in_by_password(
        &self,
        listener: ListenerId,
        question: ProviderRequest,
    ) -> Result<Login, RefusalReason> {
        let mut chain = Chain::default();
        for source in &self.providers {
            let Some(remote) = source.remote_for(listener) else { continue };
            let Some(query) = remote.login_query(&question) else { continue };
            let password = question.password.as_ref().map(|password| password.as_slice());
            let Reply { result, requested_at } =
                remote.log_in(&query, password.unwrap_or_default()).await;
            source.count_result(&result);
            if let ControlFlow::Break(user) =
                chain.apply_result(result, source.config.continue_on_refusal)
            {
                let user = user.ok_or(chain.refusal())?;
                let login = query.key;
                let again = remote.look_up_query(&question).unwrap_or(query);
                let evidence = Evidence::Answer { remote: Arc::clone(remote), login, again };
                return Ok(Login::new(source, user, requested_at, evidence));
            }
        }
        Err(chain.refusal())
    }

    /// Accepts the holder of a verified certificate.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn log_in_by_certificate(
        &self,
        certificate: Box<ExternalCertificate>,
    ) -> Result<Login, RefusalReason> {
        let source =
            self.provider(certificate.provider_name()).ok_or(RefusalReason::UnknownUser)?;
        let identity =
            Identity { expires_at: certificate.expires_at, ..Identity::named(&*certificate.name) };
        let user = User::new(&source.config, identity, None)
            .map_err(|_| RefusalReason::UnusableIdentity)?;
        source.count_accepted();
        Ok(Login::new(source, user, source.clock.now().0, Evidence::Certificate(certificate)))
    }

    /// Looks up a user's stored name without a credential, to explain its permissions. If a
    /// provider requires a credential, only this broker's connected and cached users are found.
    ///
    /// # Errors
    /// The rejection and its provider; `None` if no provider has the user.
    pub async fn look_up(
        &self,
        question: &ProviderRequest,
    ) -> Result<Arc<str>, Option<(RefusalReason, &str)>> {
        let name = &question.username;
        if let Some(connected) =
            self.providers.iter().find_map(|source| source.connected_names(name).pop())
        {
            return Ok(connected);
        }
        let (mut chain, mut refusal) = (Chain::default(), None);
        for source in &self.providers {
            let Some(remote) = &source.remote else { continue };
            let before = chain.refusal();
            let step = chain
                .apply_result(remote.look_up(question).await, source.config.continue_on_refusal);
            if chain.refusal() != before {
                refusal = Some((chain.refusal(), source.config.name.as_str()));
            }
            if let ControlFlow::Break(user) = step {
                return user.map(|user| user.stored_name).ok_or(refusal);
            }
        }
        Err(refusal)
    }

    /// The configuration of each provider.
    pub fn configs(&self) -> impl Iterator<Item = &broker_config::ProviderConfig> {
        self.providers.iter().map(|source| &*source.config)
    }

    /// The stored names of the connected and cached users with this name.
    pub fn cached_names(&self, name: &str) -> Vec<Arc<str>> {
        let connected = self.providers.iter().flat_map(|source| source.connected_names(name));
        let cached =
            self.providers.iter().filter_map(|source| source.remote.as_ref()?.cached_user(name));
        let mut names: Vec<_> = connected.chain(cached.map(|user| user.stored_name)).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Evicts this user from all caches.
    pub fn evict_user(&self, name: &str) {
        self.providers
            .iter()
            .flat_map(|source| source.remotes())
            .for_each(|remote| remote.evict_user(name));
    }

    /// The providers whose latest request failed, each with the cause.
    pub fn failing_providers(&self) -> BTreeMap<String, String> {
        let sources = self.providers.iter();
        sources
            .filter_map(|one| {
                Some((one.config.name.clone(), one.remotes().find_map(|it| it.failure())?))
            })
            .collect()
    }

    /// The statistics of each provider.
    pub fn stats(&self) -> Vec<(&str, ProviderStats)> {
        self.providers.iter().map(|source| (source.config.name.as_str(), source.stats())).collect()
    }

    fn provider(&self, name: &str) -> Option<&Arc<Provider>> {
        self.providers.iter().find(|provider| provider.config.name == name)
    }
}

/// Expiry follows the date, which may be corrected after the broker has started.
fn unix_time() -> Duration {
    broker_process::wall_clock::now()
}
