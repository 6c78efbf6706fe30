//! Queries an identity provider to authorise the topics of one connected client.

use std::sync::Arc;
use std::time::Duration;

use broker_core::engine::{TopicAuthRequest, TopicDecision};
use broker_core::types::Millis;
use broker_logins::{LoginResult, ProviderRequest, Reply};
use broker_policy::external_user::LoginEnd;
use broker_policy::{Action, RefusalReason};
use tokio::time::{sleep, sleep_until, timeout};

use super::provider::Provider;
use super::provider_requests::Remote;

/// How long a client waits for a decision, as a multiple of the provider's timeout.
const TIMEOUTS_MAX: u32 = 3;
/// Consecutive failures that count as a denial if [`PROBE`] queries succeed meanwhile.
const LONE_FAILURES_MAX: u32 = 3;
/// The topic used to check a provider's health. Any response counts, and grants nothing.
const PROBE: &str = "dunlin/probe";
/// The time between a failure and the next attempt.
const PAUSE: Duration = Duration::from_secs(1);
/// The interval for reauthorising a will when responses are not cached.
const UNCACHED: Duration = Duration::from_secs(60);

/// The per-topic authoriser of one client.
pub struct TopicChecks {
    pub(super) provider: Arc<Provider>,
    pub(super) remote: Arc<Remote>,
    pub(super) client: ProviderRequest,
}

impl TopicChecks {
    /// Checks the cache, and then queries the provider until it responds.
    ///
    /// # Errors
    /// The connection must close, because treating an outage as a denial would lose a message.
    pub async fn authorize(
        &self,
        action: Action,
        query: TopicAuthRequest,
    ) -> Result<TopicDecision, LoginEnd> {
        let config = &self.remote.config;
        let reply =
            timeout(config.timeout * TIMEOUTS_MAX, self.query_with_retries(action, &query)).await;
        let Reply { result, requested_at } = reply.map_err(|_| LoginEnd::Unconfirmed)?;
        let (is_allowed, kept) = match result {
            LoginResult::Refused(RefusalReason::CredentialExpired) => {
                return Err(LoginEnd::Expired);
            }
            LoginResult::User(_) => (Some(true), config.cache),
            LoginResult::NotMine if config.authorization.is_some() => (None, config.cache),
            _ => (Some(false), config.refusal_cache),
        };
        let until = Millis(requested_at).plus(u64::try_from(kept.as_millis()).unwrap_or_default());
        Ok(TopicDecision { query, is_allowed, until })
    }

    /// Retries until the provider responds, and probes its health after each failure. A topic that
    /// keeps failing on a healthy provider is denied, or it would block its client forever.
    /// Successful probes also keep the circuit breaker closed.
    async fn query_with_retries(&self, action: Action, question: &TopicAuthRequest) -> Reply {
        let mut client = self.client.clone();
        if let Some(placeholders) = client.placeholders.as_mut().map(Arc::make_mut) {
            placeholders.insert("qos".to_owned(), question.qos.as_u8().to_string());
            placeholders.insert("retain".to_owned(), question.retain.to_string());
        }
        let [query, probe] =
            [&*question.topic, PROBE].map(|topic| self.remote.access_query(&client, action, topic));
        let mut failures = 0;
        loop {
            let reply = self.remote.query_or_cached(&query, 0).await;
            if reply.result != LoginResult::Unavailable {
                return reply;
            }
            let probed = self.remote.query_or_cached(&probe, self.provider.clock.now().0).await;
            failures = if probed.result == LoginResult::Unavailable { 0 } else { failures + 1 };
            if failures == LONE_FAILURES_MAX {
                return Reply {
                    result: LoginResult::Refused(RefusalReason::DeniedBySource),
                    ..probed
                };
            }
            sleep(PAUSE).await;
        }
    }

    /// Reauthorises a will's topic whenever the decision expires, until the connection must close.
    pub async fn until_will_denied(&self, mut answer: TopicDecision) -> LoginEnd {
        let at_login = answer.is_allowed;
        while answer.is_allowed == at_login {
            match self.remote.config.cache.is_zero() {
                true => sleep(UNCACHED).await,
                false => sleep_until(self.provider.clock.instant_of(answer.until).into()).await,
            }
            answer = match self.authorize(Action::Publish, answer.query).await {
                Ok(answer) => answer,
                Err(end) => return end,
            };
        }
        LoginEnd::Changed
    }
}
