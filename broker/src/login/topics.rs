//! Asks a source about the topics of one connected client.

use std::sync::Arc;
use std::time::Duration;

use broker_core::engine::TopicAnswer;
use broker_core::types::Millis;
use broker_logins::{Finding, Question, Reply};
use broker_policy::outside::LoginEnd;
use broker_policy::{Action, RefusalReason};
use tokio::time::{sleep, sleep_until, timeout};

use super::remote::Remote;
use super::source::Source;

/// How many of the source's time-outs a client waits for one answer.
const TIMEOUTS_MAX: u32 = 3;
/// The time between a failure and the next attempt.
const PAUSE: Duration = Duration::from_secs(1);
/// The time between two questions about a will, where answers are not kept.
const UNCACHED: Duration = Duration::from_secs(60);

/// The way to the answers about one client.
pub(crate) struct TopicChecks {
    pub(super) source: Arc<Source>,
    pub(super) remote: Arc<Remote>,
    pub(super) client: Question,
}

impl TopicChecks {
    /// Asks the cache, and then the source until it answers.
    ///
    /// # Errors
    /// The connection must end. A refusal in place of an answer would lose a message.
    pub(crate) async fn decide(
        &self,
        action: Action,
        topic: Box<str>,
    ) -> Result<TopicAnswer, LoginEnd> {
        let (config, query) =
            (&self.source.config, self.remote.access_query(&self.client, action, &topic));
        let attempts = async {
            loop {
                match self.remote.ask(&query, 0).await {
                    Reply { finding: Finding::Unavailable, .. } => sleep(PAUSE).await,
                    reply => return reply,
                }
            }
        };
        let reply = timeout(config.timeout * TIMEOUTS_MAX, attempts).await;
        let Reply { finding, asked_at } = reply.map_err(|_| LoginEnd::Unconfirmed)?;
        let (is_allowed, kept) = match finding {
            Finding::Refused(RefusalReason::CredentialExpired) => return Err(LoginEnd::Expired),
            Finding::User(_) => (true, config.cache),
            _ => (false, config.refusal_cache),
        };
        let until = Millis(asked_at).plus(u64::try_from(kept.as_millis()).unwrap_or_default());
        Ok(TopicAnswer { topic, is_allowed, until })
    }

    /// Asks about the topic of a will whenever its answer ends, until the connection must end.
    pub(crate) async fn will_refused(&self, mut answer: TopicAnswer) -> LoginEnd {
        while answer.is_allowed {
            match self.source.config.cache.is_zero() {
                true => sleep(UNCACHED).await,
                false => sleep_until(self.source.clock.instant_of(answer.until).into()).await,
            }
            answer = match self.decide(Action::Publish, answer.topic).await {
                Ok(answer) => answer,
                Err(end) => return end,
            };
        }
        LoginEnd::Changed
    }
}
