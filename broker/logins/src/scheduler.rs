//! Schedules the requests to one identity provider.
//!
//! The cache is checked first. Identical requests are coalesced, and requests for the same user are
//! serialised. Others are sent in arrival order, subject to the concurrency limit and the circuit
//! breaker.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use broker_config::ProviderConfig;
use broker_policy::RefusalReason;

use crate::cache::Cache;
use crate::cache_key::{Key, Query};
use crate::circuit_breaker::Breaker;
use crate::login_result::{LoginResult, Reply, User};
use crate::millis;
use crate::request::ProviderRequest;

/// Memory limit for waiting logins, about 100,000. Further logins fail as unavailable.
pub(crate) const WAITING_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Memory overhead per waiting login, excluding its strings.
const WAITER_BYTES: usize = 256;

/// Maximum distinct requests queued per user. Further requests fail as unavailable.
pub(crate) const QUESTIONS_PER_USER_MAX: usize = 64;

/// A login that waits for a reply.
pub trait Waiter {
    /// Whether the login was cancelled.
    fn is_gone(&self) -> bool;
    /// Delivers the reply.
    fn tell(self, reply: Reply);
}

/// Statistics for one provider.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SchedulerStats {
    /// Requests sent to the provider.
    pub requests_sent: u64,
    /// Failed requests.
    pub failures: u64,
    /// Requests served from the cache.
    pub cache_hits: u64,
    /// Positive and negative cache entries.
    pub cache_entries: u64,
    /// Requests in flight.
    pub requests: u64,
    /// Queued requests.
    pub waiting: u64,
    /// Whether the circuit breaker is open.
    pub is_breaker_open: bool,
}

impl std::ops::Add for SchedulerStats {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            requests_sent: self.requests_sent + other.requests_sent,
            failures: self.failures + other.failures,
            cache_hits: self.cache_hits + other.cache_hits,
            cache_entries: self.cache_entries + other.cache_entries,
            requests: self.requests + other.requests,
            waiting: self.waiting + other.waiting,
            is_breaker_open: self.is_breaker_open || other.is_breaker_open,
        }
    }
}

/// A queued or in-flight request.
struct Request<W> {
    request: ProviderRequest,
    user: Key,
    waiters: Vec<W>,
    bytes: usize,
}

/// The cache, queue and circuit breaker of one provider.
pub struct Scheduler<W> {
    responses: Cache,
    /// A separate negative cache, so that a flood of unknown names evicts no valid user.
    refusals: Cache,
    breaker: Breaker,
    requests: HashMap<Key, Request<W>>,
    /// For each user with a request: the requests that wait behind it.
    user_queues: HashMap<Key, VecDeque<Key>>,
    ready: VecDeque<Key>,
    waiting_bytes: usize,
    requests_max: u64,
    stats: SchedulerStats,
}

impl<W: Waiter> Scheduler<W> {
    /// Creates an idle scheduler with the provider's limits.
    pub fn new(source: &ProviderConfig) -> Self {
        let cache = |lifetime| Cache::new(millis(lifetime), source.cache_entries_max as usize);
        Self {
            responses: cache(source.cache),
            refusals: cache(source.refusal_cache),
            breaker: Breaker::default(),
            requests: HashMap::new(),
            user_queues: HashMap::new(),
            ready: VecDeque::new(),
            waiting_bytes: 0,
            requests_max: source.requests_max.into(),
            stats: SchedulerStats::default(),
        }
    }

    /// Returns the cached reply, if its request was sent at or after `since`.
    pub fn cached(&mut self, now: u64, key: Key, since: u64) -> Option<Reply> {
        let reply = self.responses.get(now, key).or_else(|| self.refusals.get(now, key));
        let reply = reply.filter(|reply| reply.requested_at >= since)?.clone();
        self.stats.cache_hits += 1;
        Some(reply)
    }

    /// Queues a request. Call [`Self::next_request`] afterwards.
    pub fn enqueue(&mut self, now: u64, query: &Query, waiter: W) {
        let ProviderRequest { username, client_id, password, access, placeholders } =
            &query.request;
        let bytes = WAITER_BYTES
            + username.len()
            + client_id.len()
            + placeholders.iter().flat_map(|all| all.values()).map(String::len).sum::<usize>()
            + access.as_ref().map_or(0, |(_, topic)| topic.len())
            + password.as_ref().map_or(0, |password| password.len());
        let is_new = !self.requests.contains_key(&query.key);
        let behind = self.user_queues.get(&query.user).map_or(0, VecDeque::len);
        let is_blocked = behind >= QUESTIONS_PER_USER_MAX || !self.breaker.allows_request(now);
        if is_new && is_blocked || self.waiting_bytes + bytes > WAITING_BYTES_MAX {
            return waiter.tell(Reply { result: LoginResult::Unavailable, requested_at: now });
        }
        let request = self.requests.entry(query.key).or_insert_with(|| {
            match self.user_queues.entry(query.user) {
                Entry::Occupied(mut turns) => turns.get_mut().push_back(query.key),
                Entry::Vacant(turns) => {
                    turns.insert(VecDeque::new());
                    self.ready.push_back(query.key);
                }
            }
            Request {
                request: query.request.clone(),
                user: query.user,
                waiters: Vec::new(),
                bytes: 0,
            }
        });
        request.waiters.push(waiter);
        request.bytes += bytes;
        self.waiting_bytes += bytes;
    }

    /// Returns the next request to send. Complete each with [`Self::handle_reply`].
    pub fn next_request(&mut self, now: u64) -> Option<(Key, ProviderRequest)> {
        loop {
            let key = *self.ready.front()?;
            let request = self.requests.get_mut(&key)?;
            if !self.breaker.allows_request(now) || request.waiters.iter().rev().all(W::is_gone) {
                self.ready.pop_front();
                self.complete_request(
                    key,
                    &Reply { result: LoginResult::Unavailable, requested_at: now },
                );
                continue;
            }
            if self.stats.requests >= self.requests_max {
                return None;
            }
            self.ready.pop_front();
            self.breaker.record_request();
            self.stats.requests += 1;
            self.stats.requests_sent += 1;
            return Some((key, std::mem::take(&mut request.request)));
        }
    }

    /// Caches the reply and notifies its waiters. Call [`Self::next_request`] afterwards.
    pub fn handle_reply(&mut self, now: u64, key: Key, reply: Reply) {
        self.stats.requests -= 1;
        self.breaker.record_response(now, reply.result == LoginResult::Unavailable);
        self.complete_request(key, &reply);
        match reply.result {
            LoginResult::Unavailable => self.stats.failures += 1,
            LoginResult::User(_) => {
                self.refusals.remove(key);
                self.responses.insert(now, key, reply);
            }
            LoginResult::NotMine | LoginResult::Refused(_) => {
                self.responses.remove(key);
                self.refusals.insert(now, key, reply);
            }
        }
    }

    fn complete_request(&mut self, key: Key, reply: &Reply) {
        let Some(request) = self.requests.remove(&key) else { return };
        self.waiting_bytes -= request.bytes;
        match self.user_queues.get_mut(&request.user).and_then(VecDeque::pop_front) {
            Some(next) => self.ready.push_back(next),
            None => drop(self.user_queues.remove(&request.user)),
        }
        request.waiters.into_iter().for_each(|waiter| waiter.tell(reply.clone()));
    }

    /// Records a password mismatch in the negative cache.
    pub fn record_mismatch(&mut self, now: u64, attempt: Key) {
        let result = LoginResult::Refused(RefusalReason::WrongPassword);
        self.refusals.insert(now, attempt, Reply { result, requested_at: now });
    }

    /// Whether this attempt has failed lately.
    pub fn is_known_mismatch(&self, now: u64, attempt: Key) -> bool {
        self.refusals.get(now, attempt).is_some()
    }

    /// Evicts a reply whose request was sent before `since`.
    pub fn invalidate(&mut self, now: u64, key: Key, since: u64) {
        if self.responses.get(now, key).is_some_and(|reply| reply.requested_at < since) {
            self.responses.remove(key);
        }
    }

    /// Returns the newest cached entry for this user. Scans the whole cache.
    pub fn user_named(&self, now: u64, name: &str) -> Option<User> {
        let replies = self.responses.replies(now);
        let users = replies.filter_map(|reply| Some((reply.requested_at, reply.user_named(name)?)));
        users.max_by_key(|(asked_at, _)| *asked_at).map(|(_, user)| user.clone())
    }

    /// Evicts this user's entries, and all negative entries, since those store no names.
    pub fn evict_user(&mut self, name: &str) {
        self.responses.retain(|reply| reply.user_named(name).is_none());
        self.refusals.retain(|_| false);
    }

    /// Returns the current statistics.
    pub fn stats(&self) -> SchedulerStats {
        SchedulerStats {
            cache_entries: (self.responses.len() + self.refusals.len()) as u64,
            waiting: self.requests.len() as u64 - self.stats.requests,
            is_breaker_open: self.breaker.is_open(),
            ..self.stats
        }
    }
}
