//! The date for the whole process: the cluster's once it is known, and the system clock's before.
//!
//! Use it for timestamps and for credentials that expire on a date. Deadlines use cluster time.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The cluster's calendar. All values are milliseconds.
pub trait DateSource: Send + Sync {
    /// Whether this broker has compared its clock with its peers.
    fn is_known(&self) -> bool;

    /// The Unix time; `None` while it is unknown.
    fn now(&self) -> Option<u64>;

    /// Converts cluster time to Unix time.
    fn date_of(&self, time: u64) -> u64;

    /// Converts Unix time to cluster time.
    fn time_of(&self, date: u64) -> u64;
}

static SOURCE: OnceLock<Box<dyn DateSource>> = OnceLock::new();

/// The system clock has a finer resolution, and is preferred while it differs by no more than this.
const AGREEMENT: Duration = Duration::from_millis(10);

/// Sets the source. Later calls have no effect.
pub fn set_source(source: impl DateSource + 'static) {
    SOURCE.get_or_init(|| Box::new(source));
}

/// The Unix time of this machine's clock, which may be wrong.
#[must_use]
pub fn system_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The Unix time.
#[must_use]
pub fn now() -> Duration {
    let (agreed, system) = (SOURCE.get().and_then(|source| source.now()), system_time());
    agreed.map(Duration::from_millis).filter(|it| it.abs_diff(system) > AGREEMENT).unwrap_or(system)
}

/// Whether the broker is still starting, so that [`now`] is unconfirmed.
pub(crate) fn is_provisional() -> bool {
    SOURCE.get().is_none_or(|source| !source.is_known())
}

/// The Unix time in seconds.
#[must_use]
pub fn seconds() -> i64 {
    now().as_secs().cast_signed()
}

/// The Unix time in milliseconds.
#[must_use]
pub fn millis() -> u64 {
    now().as_millis() as u64
}

/// Converts cluster time to Unix time, in milliseconds.
#[must_use]
pub fn to_unix_ms(time: u64) -> u64 {
    SOURCE.get().map_or(time, |source| source.date_of(time))
}

/// The inverse of [`to_unix_ms`].
#[must_use]
pub fn to_cluster_time(date: u64) -> u64 {
    SOURCE.get().map_or(date, |source| source.time_of(date))
}
