//! Storage layout of the metrics history: three ring buffers of decreasing resolution.
//!
//! A sample's time determines its slot, so there is no index to corrupt. A slot stores the tick of
//! its latest sample, the sample count, the means and a checksum. A corrupt or outdated slot reads
//! as a gap.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _};
use serde::{Deserialize, Serialize};

use super::file::HistoryFile;
use super::sample::{COLUMNS, Row};

/// The sampling interval. A tick counts these intervals since the Unix epoch.
pub(super) const SAMPLE_SECONDS: u32 = 5;
/// Valid query ranges.
pub(crate) const RANGE_SECONDS: RangeInclusive<u32> = 10..=7 * 24 * 3_600;

/// The seconds that a slot of each ring covers.
const STEPS: [u32; 3] = [SAMPLE_SECONDS, 120, 900];
const POINTS_MAX: u32 = 720;
/// Exceeds the points per window, so a new sample never overwrites the oldest point.
const SLOTS: u32 = 736;
const SLOT_BYTES: usize = 128;
const CHECKED_BYTES: usize = SLOT_BYTES - 4;
const _: () = assert!(8 + 4 * COLUMNS <= CHECKED_BYTES);
const RING_BYTES: usize = SLOTS as usize * SLOT_BYTES;
pub(super) const BYTES: usize = STEPS.len() * RING_BYTES;

/// Time allowed for all brokers to store a sample before it is queried.
const SETTLING: Duration = Duration::from_secs(1);

pub(super) fn tick_at(since_1970: Duration) -> u32 {
    u32::try_from(since_1970.as_secs() / u64::from(SAMPLE_SECONDS)).unwrap_or(u32::MAX)
}

/// The number of the step that holds this tick. A step ends at its number times its length.
fn step_of(tick: u32, step_seconds: u32) -> u32 {
    tick.div_ceil(step_seconds / SAMPLE_SECONDS)
}

const fn offset_in_ring(step: u32) -> usize {
    (step % SLOTS) as usize * SLOT_BYTES
}

struct Slot {
    tick: u32,
    samples: u32,
    means: Row,
}

impl Slot {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut body, mut checksum) = bytes.get(..SLOT_BYTES)?.split_at(CHECKED_BYTES);
        (crc32fast::hash(body) == checksum.get_u32_le()).then(|| Self {
            tick: body.get_u32_le(),
            samples: body.get_u32_le(),
            means: Row((0..COLUMNS).map(|_| body.get_f32_le().into()).collect()),
        })
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SLOT_BYTES);
        bytes.put_u32_le(self.tick);
        bytes.put_u32_le(self.samples);
        (0..COLUMNS).for_each(|index| bytes.put_f32_le(self.means.value_at(index) as f32));
        bytes.resize(CHECKED_BYTES, 0);
        bytes.put_u32_le(crc32fast::hash(&bytes));
        bytes
    }
}

/// Adds a sample to a slot of each ring.
pub(super) fn add_sample(file: &mut HistoryFile, tick: u32, sample: &Row) {
    for (ring, seconds) in STEPS.into_iter().enumerate() {
        let step = step_of(tick, seconds);
        let offset = ring * RING_BYTES + offset_in_ring(step);
        // After the clock was set back, the slot may hold samples of the wrong time.
        let earlier = Slot::decode(&file.read(offset, SLOT_BYTES))
            .filter(|slot| slot.tick < tick && step_of(slot.tick, seconds) == step);
        let (samples, means) = earlier.map_or((0, Row::default()), |of| (of.samples, of.means));
        let samples = samples.saturating_add(1);
        let mean = |at| {
            means.value_at(at) + (sample.value_at(at) - means.value_at(at)) / f64::from(samples)
        };
        file.write(offset, &Slot { tick, samples, means: Row::from_fn(mean) }.encode());
    }
}

/// The timestamps of a query, chosen by the coordinating broker.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Window {
    step_seconds: u32,
    last_step: u32,
    points: u32,
}

impl Window {
    /// The highest-resolution window that covers the range up to `now`.
    pub(crate) fn ending_at(now: Duration, range_seconds: u32) -> Self {
        let covers = |step: &u32| step * POINTS_MAX >= range_seconds;
        let step_seconds = STEPS.into_iter().find(covers).unwrap_or(STEPS[STEPS.len() - 1]);
        let last_step = step_of(tick_at(now.saturating_sub(SETTLING)), step_seconds);
        Self { step_seconds, last_step, points: range_seconds.div_ceil(step_seconds) }
    }

    pub(super) const fn step_seconds(self) -> u32 {
        self.step_seconds
    }

    fn steps(self) -> impl Iterator<Item = u32> {
        (0..self.points.min(POINTS_MAX))
            .rev()
            .filter_map(move |ago| self.last_step.checked_sub(ago))
    }

    pub(super) fn times(self) -> Vec<u64> {
        self.steps().map(|step| u64::from(step) * u64::from(self.step_seconds)).collect()
    }

    pub(super) fn read(self, file: &HistoryFile) -> Vec<Option<Row>> {
        let ring = STEPS.iter().position(|seconds| *seconds == self.step_seconds);
        let bytes = ring.map(|ring| file.read(ring * RING_BYTES, RING_BYTES)).unwrap_or_default();
        let row = |step| {
            let slot = Slot::decode(bytes.get(offset_in_ring(step)..)?)?;
            (step_of(slot.tick, self.step_seconds) == step).then_some(slot.means)
        };
        self.steps().map(row).collect()
    }
}
