//! Per-client publish rate limits. Pure.
//!
//! The broker stops reading from a client that exceeds its quota. TCP backpressure slows the client
//! without message loss, in every protocol version.

use broker_policy::Quotas;

use crate::token_bucket::TokenBucket;
use crate::types::Millis;

/// The burst size, in microseconds of quota.
const BURST_MICROS: u64 = 1_000_000;
const MICROS_PER_SECOND: u64 = 1_000_000;
/// Maximum seconds of quota per packet.
const PACKET_SECONDS_MAX: u64 = 30;
/// Packets up to this size are accepted under any quota: a CONNECT with every field set.
const PACKET_BYTES_MIN: u64 = 1024;

/// The token buckets of one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RateLimit {
    publishes: Option<Meter>,
    bytes: Option<Meter>,
}

/// One quota. Its bucket counts in microseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Meter {
    per_second: u64,
    bucket: TokenBucket,
}

impl Meter {
    const fn new(per_second: u64) -> Self {
        Self { per_second, bucket: TokenBucket { full_at: 0 } }
    }

    fn cost(&self, units: u64) -> u64 {
        units.saturating_mul(MICROS_PER_SECOND) / self.per_second.max(1)
    }

    fn refund(&mut self, units: u64) {
        let cost = self.cost(units).min(PACKET_SECONDS_MAX * MICROS_PER_SECOND);
        self.bucket.full_at = self.bucket.full_at.saturating_sub(cost);
    }

    /// Consumes quota, and returns when more is available.
    fn charge(&mut self, now: u64, units: u64) -> u64 {
        let most = now.saturating_add(BURST_MICROS + PACKET_SECONDS_MAX * MICROS_PER_SECOND);
        self.bucket.charge(now, self.cost(units));
        self.bucket.full_at = self.bucket.full_at.min(most);
        self.bucket.full_at.saturating_sub(BURST_MICROS)
    }
}

impl RateLimit {
    /// The limits of these quotas; `None` if they set none.
    pub(crate) fn new(quotas: &Quotas) -> Option<Box<Self>> {
        let publishes = quotas.publishes_per_second.map(|n| Meter::new(n.into()));
        let bytes = quotas.bytes_per_second.map(Meter::new);
        (publishes.is_some() || bytes.is_some()).then(|| Box::new(Self { publishes, bytes }))
    }

    /// Largest packet, in bytes, that the quota lets through in half a minute.
    #[must_use]
    pub fn packet_bytes_max(&self) -> u32 {
        let bytes = self.bytes.as_ref().map_or(u64::MAX, |meter| {
            meter.per_second.saturating_mul(PACKET_SECONDS_MAX).max(PACKET_BYTES_MIN)
        });
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }

    /// Charges a PUBLISH of this size if the limit allows it now. Adopts the rates of `quotas`.
    ///
    /// # Errors
    /// The earliest time at which the quotas allow a PUBLISH.
    pub fn try_charge(&mut self, now: Millis, quotas: &Self, bytes: usize) -> Result<(), Millis> {
        let rates = |it: &Self| [&it.publishes, &it.bytes].map(|it| Some(it.as_ref()?.per_second));
        if rates(self) != rates(quotas) {
            self.clone_from(quotas);
        }
        let free_at = self.next_allowed_at();
        if free_at > now {
            return Err(free_at);
        }
        self.charge(now, bytes);
        Ok(())
    }

    /// The earliest time at which the quotas allow a PUBLISH.
    pub(crate) fn next_allowed_at(&self) -> Millis {
        Millis(self.refilled_at_micros().saturating_sub(BURST_MICROS).div_ceil(1000))
    }

    /// Whether the buckets have refilled.
    #[must_use]
    pub fn is_refilled(&self, now: Millis) -> bool {
        self.refilled_at() < now
    }

    /// When the buckets are full again.
    pub(crate) fn refilled_at(&self) -> Millis {
        Millis(self.refilled_at_micros() / 1000)
    }

    /// Empties the byte quota, so that it is full at `until`. Returns when it admits a PUBLISH.
    pub(crate) fn drain_until(&mut self, until: Millis) -> Millis {
        self.bytes.iter_mut().for_each(|meter| meter.bucket.full_at = until.0 * 1000);
        Millis(until.0.saturating_sub(BURST_MICROS / 1000))
    }

    /// Undoes the charge for a PUBLISH of this size.
    pub(crate) fn refund(&mut self, bytes: usize) {
        self.publishes.iter_mut().for_each(|meter| meter.refund(1));
        self.bytes.iter_mut().for_each(|meter| meter.refund(bytes as u64));
    }

    fn refilled_at_micros(&self) -> u64 {
        self.publishes.iter().chain(&self.bytes).map(|it| it.bucket.full_at).max().unwrap_or(0)
    }

    /// Charges a PUBLISH of this size, and returns when the next one may be read.
    pub(crate) fn charge(&mut self, now: Millis, bytes: usize) -> Millis {
        let now = now.0.saturating_mul(1000);
        let publishes = self.publishes.as_mut().map_or(0, |meter| meter.charge(now, 1));
        let bytes = self.bytes.as_mut().map_or(0, |meter| meter.charge(now, bytes as u64));
        Millis(publishes.max(bytes).div_ceil(1000))
    }
}

/// The minimum of each quota. The connection quota is taken from `a`.
pub(crate) fn min_quotas(a: &Quotas, b: &Quotas) -> Quotas {
    fn min_limit<N: Ord>(a: Option<N>, b: Option<N>) -> Option<N> {
        a.into_iter().chain(b).min()
    }
    Quotas {
        connections: a.connections,
        publishes_per_second: min_limit(a.publishes_per_second, b.publishes_per_second),
        bytes_per_second: min_limit(a.bytes_per_second, b.bytes_per_second),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_limit_allows_a_one_second_burst_and_holds_the_average_rate() {
        let quotas = Quotas { publishes_per_second: Some(10), ..Quotas::default() };
        let mut limit = RateLimit::new(&quotas).unwrap();
        let (start, mut now) = (Millis(1000), Millis(1000));
        let mut sent = 0;
        while now.since(start) < 5000 {
            sent += 1;
            now = now.max(limit.charge(now, 100));
        }
        assert_eq!(sent, 10 + 5 * 10);
    }

    #[test]
    fn bytes_are_rate_limited_and_an_unset_quota_is_unlimited() {
        assert_eq!(RateLimit::new(&Quotas::default()), None);
        let quotas = Quotas { bytes_per_second: Some(1000), ..Quotas::default() };
        let mut limit = RateLimit::new(&quotas).unwrap();
        assert!(limit.charge(Millis(9000), 1000) <= Millis(9000));
        assert_eq!(limit.charge(Millis(9000), 500), Millis(9500));
        let quotas = Quotas { publishes_per_second: Some(0), ..Quotas::default() };
        let mut limit = RateLimit::new(&quotas).unwrap();
        assert_eq!(limit.charge(Millis(1000), 5), Millis(1000));
        assert_eq!(limit.charge(Millis(1000), 5), Millis(2000));
    }

    #[test]
    fn no_accepted_packet_exhausts_a_quota_for_more_than_30_seconds() {
        for per_second in [1, 100, 1_000_000, u64::MAX] {
            let quotas = Quotas { bytes_per_second: Some(per_second), ..Quotas::default() };
            let mut limit = RateLimit::new(&quotas).unwrap();
            let bytes = limit.packet_bytes_max();
            assert!(u64::from(bytes) >= PACKET_BYTES_MIN);
            for _ in 0..3 {
                let at = limit.charge(Millis(5000), bytes as usize);
                assert!(at <= Millis(5000 + 30_000), "{per_second} a second: {at:?}");
            }
        }
        let quotas = Quotas { publishes_per_second: Some(1), ..Quotas::default() };
        assert_eq!(RateLimit::new(&quotas).unwrap().packet_bytes_max(), u32::MAX);
    }

    #[test]
    fn the_lower_of_two_quotas_applies() {
        let a = Quotas { publishes_per_second: Some(5), ..Quotas::default() };
        let b =
            Quotas { publishes_per_second: Some(3), bytes_per_second: Some(9), connections: None };
        assert_eq!(min_quotas(&a, &b), b);
        assert_eq!(min_quotas(&a, &Quotas::default()), a);
    }
}
