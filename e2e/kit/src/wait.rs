//! Polls a condition until it holds or a deadline passes.

use std::time::Duration;

use anyhow::{Result, anyhow};
use tokio::time::Instant;

/// The timeout for any expected event, which ends a hung test. It allows for leader elections when
/// seven brokers run on two cores of a shared machine.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// A probe result. `false`, `None` and an error mean "not yet".
pub trait Probed {
    /// The value returned on success.
    type Found;
    /// Returns the value, or the unmet condition.
    fn found(self) -> Result<Self::Found>;
}

impl Probed for bool {
    type Found = ();
    fn found(self) -> Result<()> {
        self.then_some(()).found()
    }
}

impl<T> Probed for Option<T> {
    type Found = T;
    fn found(self) -> Result<T> {
        self.ok_or_else(|| anyhow!("it did not happen"))
    }
}

impl<T> Probed for Result<T> {
    type Found = T;
    fn found(self) -> Self {
        self
    }
}

/// How long to wait, and how often to probe.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    limit: Duration,
    pause_min: Duration,
    pause_max: Duration,
}

/// Waits up to `limit`. Pauses four times as long as each probe took, so that probes with a
/// subprocess or a handshake don't starve the system under test.
pub const fn within(limit: Duration) -> Wait {
    Wait { limit, pause_min: Duration::from_millis(10), pause_max: Duration::from_millis(400) }
}

impl Wait {
    /// Pauses for exactly this long, for waits that are measured.
    pub const fn every(self, pause: Duration) -> Self {
        Self { pause_min: pause, pause_max: pause, ..self }
    }

    /// Pauses for at least this long.
    pub fn at_most_every(self, pause: Duration) -> Self {
        Self { pause_min: pause, pause_max: self.pause_max.max(pause), ..self }
    }

    /// Repeats `probe` until it succeeds. The error includes `what` and the last failure.
    pub fn until<P: Probed>(self, what: &str, mut probe: impl FnMut() -> P) -> Result<P::Found> {
        let started = Instant::now();
        loop {
            let asked = Instant::now();
            match probe().found() {
                Ok(found) => return Ok(found),
                Err(lack) => std::thread::sleep(self.pause(what, lack, started, asked)?),
            }
        }
    }

    /// As [`Self::until`], on Tokio's clock, which a test may have paused.
    pub async fn until_async<P: Probed>(
        self,
        what: &str,
        mut probe: impl AsyncFnMut() -> P,
    ) -> Result<P::Found> {
        let started = Instant::now();
        loop {
            let asked = Instant::now();
            let pause = match probe().await.found() {
                Ok(found) => return Ok(found),
                Err(lack) => self.pause(what, lack, started, asked)?,
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// The pause before the next probe, or the error if the time is over.
    fn pause(
        self,
        what: &str,
        lack: anyhow::Error,
        started: Instant,
        asked: Instant,
    ) -> Result<Duration> {
        if started.elapsed() > self.limit {
            return Err(lack.context(format!("{what}: not within {:?}", self.limit)));
        }
        Ok((4 * asked.elapsed()).clamp(self.pause_min, self.pause_max))
    }
}

/// Repeats `probe` until it succeeds, and panics at the [`DEADLINE`].
#[track_caller]
pub fn eventually<P: Probed>(what: &str, probe: impl FnMut() -> P) -> P::Found {
    within(DEADLINE).until(what, probe).expect("waited in vain")
}

/// As [`eventually`], without blocking the runtime.
pub async fn soon<P: Probed>(what: &str, mut probe: impl FnMut() -> P) -> P::Found {
    within(DEADLINE).until_async(what, async || probe()).await.expect("waited in vain")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timed_out_wait_reports_its_condition_and_the_last_reason() {
        let wait = within(Duration::from_millis(1));
        let error = wait.until("it leads", || Err::<(), _>(anyhow!("it follows"))).unwrap_err();
        assert_eq!(format!("{error:#}"), "it leads: not within 1ms: it follows");
    }
}
