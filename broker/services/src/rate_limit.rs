//! Rate limits by key, in bounded memory. Pure.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use broker_core::token_bucket::TokenBucket;

/// Maximum keys tracked per limiter.
const KEYS_MAX: usize = 100_000;

/// A per-key rate limiter whose burst size equals its allowance per period.
pub struct RateLimit<K> {
    /// The share of the period that one event uses. Both are in nanoseconds.
    cost: u64,
    period: u64,
    buckets: HashMap<K, TokenBucket>,
}

impl<K: Hash + Eq> RateLimit<K> {
    /// Allows each key `events` per `period`.
    pub fn new(events: u32, period: Duration) -> Self {
        let period = period.as_nanos() as u64;
        Self { cost: period / u64::from(events.max(1)), period, buckets: HashMap::new() }
    }

    /// How long the key must wait for its next event; `None`: not at all.
    pub fn wait_time(&self, key: &K, now: Duration) -> Option<Duration> {
        let wait = self.buckets.get(key)?.wait_time(now.as_nanos() as u64, self.cost, self.period);
        (wait > 0).then(|| Duration::from_nanos(wait))
    }

    /// Counts an event.
    pub fn record_event(&mut self, key: K, now: Duration) {
        if self.buckets.len() >= KEYS_MAX {
            self.evict_half();
        }
        self.buckets.entry(key).or_default().charge(now.as_nanos() as u64, self.cost);
    }

    /// Refunds a counted event.
    pub fn refund(&mut self, key: &K) {
        if let Some(bucket) = self.buckets.get_mut(key) {
            bucket.full_at = bucket.full_at.saturating_sub(self.cost);
        }
    }

    /// Evicts the keys with the lowest usage, so that a flood of new keys neither locks clients out
    /// nor resets a key that is at its limit.
    fn evict_half(&mut self) {
        let mut times: Vec<u64> = self.buckets.values().map(|bucket| bucket.full_at).collect();
        let middle = times.len() / 2;
        let (_, median, _) = times.select_nth_unstable(middle);
        self.buckets.retain(|_, bucket| bucket.full_at > *median);
    }

    pub(crate) fn key_count(&self) -> usize {
        self.buckets.len()
    }
}
