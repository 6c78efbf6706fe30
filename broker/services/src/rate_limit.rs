//! Rate limits by key, in bounded memory. Pure.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

/// Most keys that one limit remembers.
const KEYS_MAX: usize = 100_000;

/// Allows each key a number of events at once, and that number in each period on average.
pub struct RateLimit<K> {
    /// The share of the period that one event uses.
    cost: Duration,
    period: Duration,
    /// When each key has its whole allowance again.
    restored_at: HashMap<K, Duration>,
}

impl<K: Hash + Eq> RateLimit<K> {
    /// Allows each key `events` per `period`.
    pub fn new(events: u32, period: Duration) -> Self {
        Self { cost: period / events.max(1), period, restored_at: HashMap::new() }
    }

    /// How long the key must wait for its next event; `None`: not at all.
    pub fn wait(&self, key: &K, now: Duration) -> Option<Duration> {
        let used = self.restored_at.get(key)?.saturating_sub(now);
        Some((used + self.cost).saturating_sub(self.period)).filter(|wait| !wait.is_zero())
    }

    /// Counts an event.
    pub fn count(&mut self, key: K, now: Duration) {
        if self.restored_at.len() >= KEYS_MAX {
            self.forget_half();
        }
        let at = self.restored_at.entry(key).or_default();
        *at = now.max(*at) + self.cost;
    }

    /// Takes back an event that was counted.
    pub fn take_back(&mut self, key: &K) {
        if let Some(at) = self.restored_at.get_mut(key) {
            *at = at.saturating_sub(self.cost);
        }
    }

    /// Forgets the keys that have used least. So a flood of new keys neither locks anybody out nor
    /// frees a key that is at its limit.
    fn forget_half(&mut self) {
        let mut times: Vec<Duration> = self.restored_at.values().copied().collect();
        let middle = times.len() / 2;
        let (_, median, _) = times.select_nth_unstable(middle);
        self.restored_at.retain(|_, at| *at > *median);
    }

    pub(crate) fn keys(&self) -> usize {
        self.restored_at.len()
    }
}
