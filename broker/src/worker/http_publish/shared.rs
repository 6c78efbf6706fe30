//! HTTP publishing state shared by all workers: user quotas, body memory and counters.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use broker_core::engine::RateLimit;
use broker_core::types::Millis;

use super::response::HttpOutcome;
use broker_process::poison_free_lock::lock;
use broker_services::http::PublishCounters;

/// Memory budget for large bodies. A user may reserve more while holding less than is free.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Idle meters are pruned only from this count.
const METERS_MIN: usize = 1_024;

/// The quota key: a user on one listener, or the address of an anonymous caller.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Account {
    pub(super) listener: u8,
    pub(super) user: Option<Arc<str>>,
    pub(super) address: Option<IpAddr>,
}

/// State shared by the HTTP connections of all workers.
#[derive(Debug, Default)]
pub struct HttpShared {
    meters: Mutex<Meters>,
    bodies: Mutex<Bodies>,
    pub(crate) counters: Arc<PublishCounters>,
}

/// Meters become idle within 30 seconds, which bounds their number.
#[derive(Debug, Default)]
struct Meters {
    by_account: HashMap<Account, RateLimit>,
    left_by_sweep: usize,
}

#[derive(Debug, Default)]
struct Bodies {
    by_account: HashMap<Account, usize>,
    bytes: usize,
}

/// A memory reservation for a body, released on drop.
pub(super) struct BodyReservation<'a> {
    shared: &'a HttpShared,
    account: &'a Account,
    bytes: usize,
}

impl HttpShared {
    /// Counts a message of this size against the account's quotas, unless they are used up.
    pub(super) fn charge_quotas(
        &self,
        now: Millis,
        account: &Account,
        quotas: &RateLimit,
        bytes: usize,
    ) -> Result<(), HttpOutcome> {
        let mut meters = lock(&self.meters);
        if meters.by_account.len() >= METERS_MIN.max(2 * meters.left_by_sweep) {
            meters.by_account.retain(|_, meter| !meter.is_refilled(now));
            meters.left_by_sweep = meters.by_account.len();
        }
        let meter = meters.by_account.entry(account.clone()).or_insert_with(|| quotas.clone());
        meter.try_charge(now, quotas, bytes).map_err(|free_at| {
            let text = "the user's quota of messages or bytes per second is exceeded: slow down";
            let retry_after = Some(free_at.since(now).div_ceil(1_000));
            HttpOutcome { retry_after, ..HttpOutcome::new(StatusCode::TOO_MANY_REQUESTS, text) }
        })
    }

    /// Reserves memory for a body of up to this size.
    pub(super) fn reserve_body<'a>(
        &'a self,
        account: &'a Account,
        bytes: usize,
    ) -> Result<BodyReservation<'a>, HttpOutcome> {
        let mut bodies = lock(&self.bodies);
        if bodies.by_account.get(account).unwrap_or(&0) + bodies.bytes >= BODY_BYTES_MAX {
            return Err(HttpOutcome::unavailable(
                "too many large requests are in progress: try again",
            ));
        }
        bodies.bytes += bytes;
        *bodies.by_account.entry(account.clone()).or_default() += bytes;
        Ok(BodyReservation { shared: self, account, bytes })
    }

    pub(super) fn count_request(&self, status: StatusCode) {
        *lock(&self.counters.requests).entry(status).or_default() += 1;
    }

    pub(super) fn count_messages(&self, answers: &[HttpOutcome]) {
        let mut counts = lock(&self.counters.messages);
        for answer in answers {
            let result = match answer.status.is_success() {
                true if answer.is_duplicate => "repeated",
                true => "published",
                false => "refused",
            };
            *counts.entry(result).or_default() += 1;
        }
    }
}

impl Drop for BodyReservation<'_> {
    fn drop(&mut self) {
        let mut bodies = lock(&self.shared.bodies);
        bodies.bytes -= self.bytes;
        if let Some((account, held)) = bodies.by_account.remove_entry(self.account)
            && held > self.bytes
        {
            bodies.by_account.insert(account, held - self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_gets_half_of_the_memory_for_bodies_and_gives_it_back() {
        let shared = HttpShared::default();
        let [greedy, other] =
            ["a", "b"].map(|user| Account { listener: 0, user: Some(user.into()), address: None });
        let held: Vec<_> =
            (0..100).filter_map(|_| shared.reserve_body(&greedy, 1 << 20).ok()).collect();
        assert_eq!(held.len(), 32);
        assert!(shared.reserve_body(&other, 1 << 20).is_ok());
        drop(held);
        let bodies = lock(&shared.bodies);
        assert_eq!((bodies.bytes, bodies.by_account.len()), (0, 0));
    }
}
