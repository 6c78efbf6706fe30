//! A mock clock for certificate validation.

use std::sync::Mutex;
use std::time::Duration;

use broker_tls::TlsClock;
use futures::future::BoxFuture;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

#[derive(Debug)]
pub(crate) struct Clock {
    /// The Unix second that the test calls 0.
    start: i64,
    /// Seconds from the start, and the sum of all steps forward.
    moved: Mutex<(i64, u64)>,
}

impl Default for Clock {
    /// Starts at the beginning of 2030.
    fn default() -> Self {
        Self { start: rcgen::date_time_ymd(2030, 1, 1).unix_timestamp(), moved: Mutex::default() }
    }
}

impl Clock {
    /// Starts at the system's date, for what `openssl` has made until now.
    pub(crate) fn of_today() -> Self {
        Self { start: UnixTime::now().as_secs().cast_signed(), moved: Mutex::default() }
    }

    /// Sets it to so many seconds from its start.
    pub(crate) fn set(&self, seconds: i64) {
        let mut moved = self.moved.lock().unwrap();
        *moved = (seconds, moved.1 + (seconds - moved.0).max(0).cast_unsigned());
    }

    pub(crate) fn advance(&self, seconds: i64) {
        self.set(self.unix() - self.start + seconds);
    }
}

impl TimeProvider for Clock {
    fn current_time(&self) -> Option<UnixTime> {
        let seconds = self.start + self.moved.lock().unwrap().0;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds.cast_unsigned())))
    }
}

impl TlsClock for Clock {
    fn steady(&self) -> Duration {
        Duration::from_secs(self.moved.lock().unwrap().1)
    }

    fn until(&self, moment: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            while self.steady() < moment {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
    }
}
