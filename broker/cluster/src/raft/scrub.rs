//! Verifies all stored data in the background, at a limited rate. IO.

use std::sync::Arc;
use std::time::Duration;

use openraft::{AsyncRuntime, Instant};

use super::file_repair::FileScrubber;
use super::proposals::InstantOf;
use crate::runtime_traits::Environment;
use crate::storage::Segments;

/// The read rate during a pass.
const BYTES_PER_SECOND: u64 = 8 << 20;

/// Bytes read between two pauses.
const STEP_BYTES: u64 = 1 << 20;

/// The pause between two passes, as a multiple of a pass's duration, and its limit.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Runs for as long as the broker does. The first pass starts immediately.
pub(super) async fn scrub<E: Environment>(
    segments: Arc<Segments>,
    files: FileScrubber<E>,
    pause_min: Duration,
) {
    let mut is_first = true;
    loop {
        let (started, mut position) = (InstantOf::<E>::now(), (0, 0));
        loop {
            let segments = Arc::clone(&segments);
            let step = move || Ok((segments.scrub(&mut position, STEP_BYTES), position));
            let Ok((Some(bytes), next)) = E::blocking(step).await else { break };
            position = next;
            E::Runtime::sleep(Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND)).await;
        }
        // Startup has just verified the other files.
        if !std::mem::take(&mut is_first) {
            files.scrub(BYTES_PER_SECOND).await;
        }
        E::Runtime::sleep((started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX).max(pause_min)).await;
    }
}
