//! Leader election with a `coordination.k8s.io/v1` Lease. IO.
//!
//! The holder renews every fifth of the duration, and steps down after failing for two thirds of
//! it. A candidate takes over once the holder and renew time are unchanged for the whole duration
//! on its own monotonic clock, so clock skew is harmless. Each attempt times out early enough for a
//! retry, so one hung request neither loses leadership nor blocks a candidate. Updates carry the
//! resourceVersion, so only one of two candidates succeeds.

use std::fmt;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::Api;
use kube::api::PostParams;
use tokio::time::Instant;

use super::error::format_error;

/// The name of the leader election Lease.
pub const LEASE: &str = "mqtt-operator";
/// How long a Lease is valid without being renewed.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);

/// The election of one leader among the operators that share a Lease.
pub struct Election {
    api: Api<Lease>,
    name: String,
    identity: String,
    duration: Duration,
    /// The last observed holder and renew time, and when they were first observed.
    seen: Option<(String, Option<MicroTime>, Instant)>,
    /// The start time of the last successful attempt.
    renewed_at: Option<Instant>,
    /// The Lease as this identity wrote it last. A renewal starts from it and saves a read.
    written: Option<Lease>,
}

/// The result of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The Lease is held by this identity from now on, for the duration.
    Held,
    /// Another replica holds the Lease.
    Other,
    /// A concurrent write won. The next attempt reads the holder.
    Contended,
}

/// Why the Lease was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost {
    /// Another replica acquired it.
    Taken,
    /// It could not be renewed in time.
    NotRenewed,
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Taken => "the lease was lost to another replica",
            Self::NotRenewed => {
                "the lease could not be renewed in time: the API server did not respond, or \
                 rejected the update"
            }
        })
    }
}

impl Election {
    /// An election by the Lease `name`; `identity` must be unique among the candidates (the pod's name).
    #[must_use]
    pub fn new(api: Api<Lease>, name: &str, identity: &str, duration: Duration) -> Self {
        let (name, identity) = (name.to_owned(), identity.to_owned());
        Self { api, name, identity, duration, seen: None, renewed_at: None, written: None }
    }

    /// How often the Lease is renewed.
    fn renew_interval(&self) -> Duration {
        self.duration / 5
    }

    /// How long one attempt may take.
    fn attempt_timeout(&self) -> Duration {
        self.duration / 4
    }

    /// Waits until the Lease is acquired, retrying on errors. Calls `on_other` whenever another
    /// replica is seen to hold it.
    pub async fn acquire(&mut self, on_other: impl Fn()) {
        loop {
            // A standby polls less often than the leader renews, to limit idle requests.
            let next = Instant::now() + self.duration / 3;
            match self.attempt_with_timeout(self.attempt_timeout()).await {
                Some(Attempt::Held) => return,
                Some(Attempt::Other | Attempt::Contended) => on_other(),
                None => {}
            }
            // Wake up as soon as the Lease expires.
            let free = self.seen.as_ref().map(|(_, _, since)| *since + self.duration);
            let free = free.filter(|free| *free > Instant::now());
            tokio::time::sleep_until(free.map_or(next, |free| free.min(next))).await;
        }
    }

    /// Renews until another replica holds the Lease or renewal has failed for two thirds of the
    /// duration. The process must then stop reconciling.
    pub async fn renew_until_lost(&mut self) -> Lost {
        let mut next = self.renewed_at.unwrap_or_else(Instant::now) + self.renew_interval();
        loop {
            tokio::time::sleep_until(next).await;
            let now = Instant::now();
            let left = (self.renewed_at.unwrap_or(now) + self.duration * 2 / 3).duration_since(now);
            if left.is_zero() {
                return Lost::NotRenewed;
            }
            next = now + self.renew_interval().min(left);
            match self.attempt_with_timeout(self.attempt_timeout().min(left)).await {
                Some(Attempt::Other) => return Lost::Taken,
                Some(Attempt::Contended) => next = now + self.renew_interval() / 10,
                Some(Attempt::Held) | None => {}
            }
        }
    }

    /// Makes one attempt with a timeout, and logs any failure.
    async fn attempt_with_timeout(&mut self, within: Duration) -> Option<Attempt> {
        match tokio::time::timeout(within, self.attempt()).await {
            Ok(Ok(attempt)) => return Some(attempt),
            Ok(Err(error)) => {
                let error = format_error(&error);
                tracing::warn!(lease = self.name, error, "could not read or write the lease");
            }
            Err(_) => {
                tracing::warn!(lease = self.name, "the lease request to the API server timed out");
            }
        }
        None
    }

    /// Releases the Lease, so that the next leader need not wait for it to expire.
    pub async fn release(&self) {
        let released = async {
            let Some(mut lease) = self.api.get_opt(&self.name).await? else {
                return Ok::<_, kube::Error>(());
            };
            if holder(&lease) != self.identity {
                return Ok(());
            }
            let spec = lease.spec.get_or_insert_default();
            spec.holder_identity = Some(String::new());
            self.api.replace(&self.name, &PostParams::default(), &lease).await.map(drop)
        };
        match tokio::time::timeout(self.attempt_timeout(), released).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                let error = format_error(&error);
                tracing::warn!(lease = self.name, error, "could not release the lease");
            }
            Err(_) => tracing::warn!(lease = self.name, "releasing the lease took too long"),
        }
    }

    /// Tries once to acquire or renew the Lease.
    ///
    /// # Errors
    /// Any API server error except a conflict.
    pub async fn attempt(&mut self) -> Result<Attempt, kube::Error> {
        let started = Instant::now();
        if let Some(lease) = self.written.take() {
            match self.write(Some(lease), started).await {
                Ok(Attempt::Contended) => {}
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                outcome => return outcome,
            }
        }
        match self.api.get_opt(&self.name).await? {
            Some(lease) if !self.can_acquire(&lease) => Ok(Attempt::Other),
            found => self.write(found, started).await,
        }
    }

    /// Writes this identity into the Lease, unless that has changed since it was found.
    async fn write(
        &mut self,
        found: Option<Lease>,
        started: Instant,
    ) -> Result<Attempt, kube::Error> {
        let written = match found {
            None => {
                let metadata =
                    ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
                let lease = Lease { metadata, spec: Some(self.spec(None)) };
                self.api.create(&PostParams::default(), &lease).await
            }
            Some(mut lease) => {
                lease.spec = Some(self.spec(lease.spec.as_ref()));
                self.api.replace(&self.name, &PostParams::default(), &lease).await
            }
        };
        match written {
            Ok(lease) => {
                self.written = Some(lease);
                self.renewed_at = Some(started);
                Ok(Attempt::Held)
            }
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(Attempt::Contended),
            Err(error) => Err(error),
        }
    }

    fn can_acquire(&mut self, lease: &Lease) -> bool {
        let holder = holder(lease);
        if holder == self.identity || holder.is_empty() {
            return true;
        }
        let renewed = lease.spec.as_ref().and_then(|spec| spec.renew_time.clone());
        match &self.seen {
            Some((who, when, since)) if *who == holder && *when == renewed => {
                since.elapsed() >= self.duration
            }
            _ => {
                self.seen = Some((holder.to_owned(), renewed, Instant::now()));
                false
            }
        }
    }

    fn spec(&self, before: Option<&LeaseSpec>) -> LeaseSpec {
        let now = MicroTime(Timestamp::now());
        let mine = before.is_some_and(|spec| spec.holder_identity.as_ref() == Some(&self.identity));
        let acquired = before.and_then(|spec| spec.acquire_time.clone()).filter(|_| mine);
        let transitions = before.and_then(|spec| spec.lease_transitions).unwrap_or(0);
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(self.duration.as_secs()).ok(),
            acquire_time: Some(acquired.unwrap_or_else(|| now.clone())),
            renew_time: Some(now),
            lease_transitions: Some(transitions + i32::from(before.is_some() && !mine)),
            ..LeaseSpec::default()
        }
    }
}

/// Whether an operator holds the Lease at `now`.
pub(crate) fn is_held(lease: &Lease, now: Timestamp) -> bool {
    let renewed = lease.spec.as_ref().and_then(|spec| spec.renew_time.as_ref());
    !holder(lease).is_empty() && renewed.is_some_and(|at| now < at.0 + LEASE_DURATION)
}

fn holder(lease: &Lease) -> &str {
    lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref()).unwrap_or_default()
}
