//! Per-broker rate limits on failed logins, by address and by name.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use broker_process::poison_free_lock::lock;

use crate::caller::Denial;
use broker_services::network::network_of;
use broker_services::rate_limit::RateLimit;

/// Refill period of the limits below.
const PERIOD: Duration = Duration::from_mins(10);
const OF_NAME_MAX: u32 = 10;
const OF_PARTY_MAX: u32 = 30;
/// Shared by all callers behind one proxy, real or claimed.
const OF_ADDRESS_MAX: u32 = 300;

/// The source of a login. Callers behind a proxy are distinguished by forwarded address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct LoginSource {
    address: Option<IpAddr>,
    forwarded_for: Option<IpAddr>,
}

impl LoginSource {
    pub(super) fn from_request(address: Option<IpAddr>, headers: &HeaderMap) -> Self {
        let last = headers.get_all("x-forwarded-for").iter().next_back();
        let last =
            last.and_then(|list| list.to_str().ok()?.rsplit(',').next()?.trim().parse().ok());
        Self { address: address.map(network_of), forwarded_for: last.map(network_of) }
    }
}

pub(super) struct Failures {
    started: Instant,
    /// Names are stored as hashes, because their length is untrusted.
    names: RandomState,
    limits: Mutex<Limits>,
}

struct Limits {
    by_name: RateLimit<u64>,
    by_source: RateLimit<LoginSource>,
    by_address: RateLimit<Option<IpAddr>>,
}

impl Default for Failures {
    fn default() -> Self {
        let limits = Limits {
            by_name: RateLimit::new(OF_NAME_MAX, PERIOD),
            by_source: RateLimit::new(OF_PARTY_MAX, PERIOD),
            by_address: RateLimit::new(OF_ADDRESS_MAX, PERIOD),
        };
        Self { started: Instant::now(), names: RandomState::new(), limits: Mutex::new(limits) }
    }
}

impl Failures {
    /// Counts an attempt as failed in advance, so concurrent attempts cannot exceed the limit.
    pub(super) fn count(&self, party: LoginSource, name: Option<&str>) -> Result<(), Denial> {
        let (name, now) = (name.map(|name| self.names.hash_one(name)), self.started.elapsed());
        let mut limits = lock(&self.limits);
        let waits = [
            name.and_then(|name| limits.by_name.wait_time(&name, now)),
            limits.by_source.wait_time(&party, now),
            limits.by_address.wait_time(&party.address, now),
        ];
        if waits.iter().any(Option::is_some) {
            return Err(Denial::TooManyFailures);
        }
        name.into_iter().for_each(|name| limits.by_name.record_event(name, now));
        limits.by_source.record_event(party, now);
        limits.by_address.record_event(party.address, now);
        Ok(())
    }

    /// Refunds an attempt that did not fail.
    pub(super) fn refund_attempt(&self, party: LoginSource, name: Option<&str>) {
        let mut limits = lock(&self.limits);
        name.into_iter().for_each(|name| limits.by_name.refund(&self.names.hash_one(name)));
        limits.by_source.refund(&party);
        limits.by_address.refund(&party.address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn party(address: u8, forwarded_for: u32) -> LoginSource {
        let list = format!("192.0.2.1, {}", IpAddr::from(forwarded_for.to_be_bytes()));
        let mut headers = HeaderMap::new();
        headers.insert("x-forwarded-for", list.parse().unwrap());
        LoginSource::from_request(Some([10, 0, 0, address].into()), &headers)
    }

    #[test]
    fn failures_are_limited_by_name_by_party_and_by_address_and_successes_are_not() {
        let failures = Failures::default();
        for _ in 0..2 * OF_ADDRESS_MAX {
            failures.count(party(1, 1), Some("ada")).unwrap();
            failures.refund_attempt(party(1, 1), Some("ada"));
        }
        let passed = |attempt: &dyn Fn(u32) -> Result<(), Denial>| {
            (0..1_000).take_while(|number| attempt(*number).is_ok()).count() as u32
        };
        assert_eq!(passed(&|n| failures.count(party(1, n), Some("ada"))), OF_NAME_MAX);
        assert_eq!(passed(&|n| failures.count(party(2, 1), Some(&n.to_string()))), OF_PARTY_MAX);
        assert_eq!(failures.count(party(2, 2), Some("bob")), Ok(()));
        // This allowance grows every two seconds.
        assert!((OF_ADDRESS_MAX..1_000).contains(&passed(&|n| failures.count(party(3, n), None))));
    }
}
