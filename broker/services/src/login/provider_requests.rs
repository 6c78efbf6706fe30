//! Sends requests to one identity provider, as directed by its scheduler.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_config::ProviderConfig;
use broker_identity::Driver;
use broker_logins::{
    CredentialCheck, Identity, Key, Keys, LoginResult, ProviderRequest, ProviderResponse, Query,
    Reply, Scheduler, SchedulerStats, User, Waiter,
};
use broker_policy::{Action, RefusalReason, bad_placeholders};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::hash_limiter::HashLimiter;
use super::unix_time;
use broker_cluster::inter_thread::Clock;
use broker_process::critical_tasks;
use broker_process::logging::LogRateLimit;
use broker_process::poison_free_lock::lock;

/// Limits error texts, which may quote a server and appear in the status.
const CAUSE_CHARS_MAX: usize = 400;

static FAILED: LogRateLimit = LogRateLimit::new("more identity provider requests failed");
static UNUSABLE: LogRateLimit = LogRateLimit::new("more identity provider entries were unusable");

/// The state shared by all providers that have a driver.
pub(super) struct Shared {
    pub(super) clock: Clock,
    pub(super) thread: Handle,
    /// The secret used to derive cache keys.
    pub(super) secret: [u8; 64],
    pub(super) hashes: HashLimiter,
}

struct Asker(oneshot::Sender<Reply>);

impl Waiter for Asker {
    fn is_gone(&self) -> bool {
        self.0.is_closed()
    }

    fn tell(self, reply: Reply) {
        // The connection may be gone by now.
        let _ = self.0.send(reply);
    }
}

/// A driver behind its cache, limits and circuit breaker.
pub(super) struct Remote {
    pub(super) config: Arc<ProviderConfig>,
    /// The name in logs, which also covers a web service that a password file delegates to.
    logged_name: String,
    driver: Arc<Driver>,
    keys: Keys,
    scheduler: Mutex<Scheduler<Asker>>,
    /// The cause, if the latest request failed.
    failure: Mutex<Option<String>>,
    shared: Arc<Shared>,
    /// The same driver for topic authorisation, with its own cache, queue and circuit breaker so
    /// that busy clients cannot delay logins.
    pub(super) topics: Option<Arc<Self>>,
}

impl Remote {
    pub(super) fn new(
        config: &Arc<ProviderConfig>,
        driver: Driver,
        shared: &Arc<Shared>,
    ) -> Arc<Self> {
        let driver = Arc::new(driver);
        let with = |topics| {
            Arc::new(Self {
                config: Arc::clone(config),
                logged_name: match &config.kind {
                    broker_config::ProviderKind::File(file) if file.superuser.is_some() => {
                        format!("{}+http", config.name)
                    }
                    _ => config.name.clone(),
                },
                driver: Arc::clone(&driver),
                keys: Keys::new(shared.secret, driver.traits()),
                scheduler: Mutex::new(Scheduler::new(config)),
                failure: Mutex::default(),
                shared: Arc::clone(shared),
                topics,
            })
        };
        with(driver.authorizes_topics().then(|| with(None)))
    }

    /// Whether the provider decides on clients without a username or password.
    pub(super) fn handles_anonymous(&self) -> bool {
        self.driver.traits().proof == CredentialCheck::Connection
    }

    /// Builds a query that identifies a connected client by its token, or else by `name`.
    pub(super) fn client_request(
        &self,
        login: &ProviderRequest,
        name: &str,
        client_id: &str,
    ) -> ProviderRequest {
        let named = match self.driver.traits().proof {
            CredentialCheck::Token => login.clone(),
            _ => ProviderRequest { username: name.to_owned(), ..ProviderRequest::default() },
        };
        ProviderRequest { client_id: client_id.to_owned(), ..named }
    }

    pub(super) fn access_query(
        &self,
        client: &ProviderRequest,
        action: Action,
        topic: &str,
    ) -> Query {
        self.keys.access_query(client, action, topic)
    }

    /// `None` if the client cannot belong to this provider.
    pub(super) fn login_query(&self, question: &ProviderRequest) -> Option<Query> {
        self.driver.applies_to(question).then(|| self.keys.login_query(question))?
    }

    pub(super) fn look_up_query(&self, question: &ProviderRequest) -> Option<Query> {
        self.keys.lookup_query(question)
    }

    /// Finds the user, and checks its password and expiry.
    pub(super) async fn log_in(self: &Arc<Self>, query: &Query, password: &[u8]) -> Reply {
        let began = self.now();
        let reply = self.query_or_cached(query, 0).await;
        // An expired cached response does not apply to a new login.
        let expired_for = match &reply.result {
            LoginResult::User(User { expires_at: Some(end), .. }) => {
                unix_time().checked_sub(Duration::from_secs(*end))
            }
            _ => None,
        };
        let reply = self.verify(reply, password).await;
        // A cached hash may predate a password change, so it rejects only for `refusal_cache`.
        let kept = self.config.refusal_cache.min(expired_for.unwrap_or(Duration::MAX));
        let kept = u64::try_from(kept.as_millis()).unwrap_or(u64::MAX);
        let since = began.saturating_sub(kept);
        if matches!(reply.result, LoginResult::Refused(_)) && reply.requested_at < since {
            return self.verify(self.query_or_cached(query, since).await, password).await;
        }
        reply
    }

    async fn verify(&self, reply: Reply, password: &[u8]) -> Reply {
        let result = reject_if_expired(reply.result);
        let LoginResult::User(User { hash: Some(hash), .. }) = &result else {
            return Reply { result, ..reply };
        };
        let attempt = || self.keys.password_key(hash, password);
        let is_wrong = || lock(&self.scheduler).is_known_mismatch(self.now(), attempt());
        let result = match self.shared.hashes.verify(hash, password, is_wrong).await {
            Some(true) => result,
            Some(false) => {
                lock(&self.scheduler).record_mismatch(self.now(), attempt());
                LoginResult::Refused(RefusalReason::WrongPassword)
            }
            None => LoginResult::Unavailable,
        };
        Reply { result, ..reply }
    }

    /// Looks up a user in the provider, or else in its cache, without authenticating.
    pub(super) async fn look_up(self: &Arc<Self>, question: &ProviderRequest) -> LoginResult {
        reject_if_expired(match self.look_up_query(question) {
            Some(query) => self.query_or_cached(&query, 0).await.result,
            None => {
                self.cached_user(&question.username).map_or(LoginResult::NotMine, LoginResult::User)
            }
        })
    }

    /// Returns a cached reply requested at or after `since`, or else queries the provider.
    pub(super) async fn query_or_cached(self: &Arc<Self>, query: &Query, since: u64) -> Reply {
        let now = self.now();
        let reply = {
            let mut scheduler = lock(&self.scheduler);
            if let Some(reply) = scheduler.cached(now, query.key, since) {
                return reply;
            }
            let (requester, reply) = oneshot::channel();
            scheduler.enqueue(now, query, Asker(requester));
            self.send_requests(&mut scheduler);
            reply
        };
        reply.await.unwrap_or(Reply { result: LoginResult::Unavailable, requested_at: now })
    }

    fn send_requests(self: &Arc<Self>, scheduler: &mut Scheduler<Asker>) {
        let requested_at = self.now();
        while let Some((key, question)) = scheduler.next_request(requested_at) {
            let remote = Arc::clone(self);
            self.shared.thread.spawn(critical_tasks::task("login", async move {
                let answer = Box::pin(remote.request(&question)).await;
                remote.handle_reply(
                    key,
                    Reply { result: remote.evaluate(&question, answer), requested_at },
                );
            }));
        }
    }

    async fn request(&self, question: &ProviderRequest) -> ProviderResponse {
        let (timeout, asked) =
            (self.config.timeout, self.driver.query(question, unix_time().as_secs()));
        tokio::time::timeout(timeout, asked).await.unwrap_or_else(|_| {
            ProviderResponse::Unavailable(format!("no response within {} ms", timeout.as_millis()))
        })
    }

    fn evaluate(&self, question: &ProviderRequest, answer: ProviderResponse) -> LoginResult {
        *lock(&self.failure) = match &answer {
            ProviderResponse::Unavailable(cause) => {
                Some(cause.chars().take(CAUSE_CHARS_MAX).collect())
            }
            _ => None,
        };
        let source = self.logged_name.as_str();
        let user = |identity: Identity, hash| {
            if identity
                .grants
                .iter()
                .any(|grant| bad_placeholders::foreign_field(&grant.topic).is_some())
                && UNUSABLE.allows_line()
            {
                tracing::warn!(
                    source,
                    "a granted topic has an unsupported placeholder: use %u or %c"
                );
            }
            User::new(&self.config, identity, hash).map_err(|error| error.to_string())
        };
        let user = match answer {
            ProviderResponse::Accepted(identity) => user(identity, None),
            ProviderResponse::Hash(hash, identity) => user(identity, Some(hash)),
            ProviderResponse::Unusable(error) => Err(error),
            ProviderResponse::NotMine => return LoginResult::NotMine,
            ProviderResponse::Refused(refusal) => return LoginResult::Refused(refusal.into()),
            ProviderResponse::Unavailable(error) => {
                if FAILED.allows_line() {
                    tracing::warn!(source, error, "an identity provider request failed");
                }
                return LoginResult::Unavailable;
            }
        };
        user.map(LoginResult::User).unwrap_or_else(|error| {
            if UNUSABLE.allows_line() {
                // The username may be a token.
                let username =
                    self.driver.traits().proof.can_look_up().then_some(&*question.username);
                tracing::warn!(
                    source,
                    username,
                    error,
                    "an identity provider returned an unusable entry"
                );
            }
            LoginResult::Refused(RefusalReason::UnusableIdentity)
        })
    }

    fn handle_reply(self: &Arc<Self>, key: Key, reply: Reply) {
        let mut scheduler = lock(&self.scheduler);
        let was_open = scheduler.stats().is_breaker_open;
        scheduler.handle_reply(self.now(), key, reply);
        self.send_requests(&mut scheduler);
        let is_open = scheduler.stats().is_breaker_open;
        drop(scheduler);
        let source = self.logged_name.as_str();
        match (was_open, is_open) {
            (false, true) => {
                tracing::error!(source, "an identity provider is down: its circuit breaker is open")
            }
            (true, false) => tracing::info!(source, "an identity provider has recovered"),
            _ => {}
        }
    }

    pub(super) fn invalidate(&self, key: Key, since: u64) {
        lock(&self.scheduler).invalidate(self.now(), key, since);
    }

    pub(super) fn cached_user(&self, name: &str) -> Option<User> {
        lock(&self.scheduler).user_named(self.now(), name)
    }

    pub(super) fn evict_user(&self, name: &str) {
        lock(&self.scheduler).evict_user(name);
        self.topics.iter().for_each(|topics| topics.evict_user(name));
    }

    pub(super) fn failure(&self) -> Option<String> {
        let own = lock(&self.failure).clone();
        own.or_else(|| self.topics.as_ref()?.failure())
    }

    pub(super) fn stats(&self) -> SchedulerStats {
        let own = lock(&self.scheduler).stats();
        own + self.topics.as_ref().map(|topics| topics.stats()).unwrap_or_default()
    }

    fn now(&self) -> u64 {
        self.shared.clock.now().0
    }
}

fn reject_if_expired(finding: LoginResult) -> LoginResult {
    match finding {
        LoginResult::User(user) if user.has_expired(unix_time().as_secs()) => {
            LoginResult::Refused(RefusalReason::CredentialExpired)
        }
        finding => finding,
    }
}
