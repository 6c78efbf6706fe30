//! The token bucket behind the broker's rate limits. Pure.

/// A token bucket in the form of the generic cell rate algorithm (GCRA): costs and the capacity are
/// the times that they take to refill, in the unit of the caller's clock. It starts full.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TokenBucket {
    /// When the bucket is full again.
    pub full_at: u64,
}

impl TokenBucket {
    /// How long until the bucket covers `cost`; 0 if it does now.
    #[must_use]
    pub const fn wait_time(self, now: u64, cost: u64, capacity: u64) -> u64 {
        self.full_at.saturating_sub(now).saturating_add(cost).saturating_sub(capacity)
    }

    /// Takes `cost` from the bucket, even if that overdraws it.
    pub fn charge(&mut self, now: u64, cost: u64) {
        self.full_at = self.full_at.max(now).saturating_add(cost);
    }
}

#[test]
fn a_bucket_allows_one_burst_and_then_its_rate_however_long_it_was_idle() {
    let mut bucket = TokenBucket::default();
    for start in [0, 60_000] {
        let mut take =
            |now| (bucket.wait_time(now, 100, 1_000) == 0).then(|| bucket.charge(now, 100));
        assert_eq!((0..20).filter_map(|_| take(start)).count(), 10);
        assert_eq!((start..=start + 1_000).filter_map(take).count(), 10);
        assert_eq!(bucket.wait_time(start + 1_000, 100, 1_000), 100);
    }
}
