//! Derives the memory pressure level from usage samples. Pure: the caller measures.
//!
//! Allocators return little freed memory to the OS, so the resident size alone would never fall.
//! The size of messages and buffers is known: if it falls while the resident size does not, the
//! difference is free within the process.
//!
//! This estimate drifts, because an allocator that returns memory late and reacquires it grows the
//! process without new data. If messages have used almost nothing for a while and the process has
//! not grown, pausing publishers cannot free more, so the rest is assumed free. If that is wrong,
//! the process grows and the estimate is reduced. Paused publishers' buffers are ignored here,
//! since only resuming them frees those.

/// The memory pressure level.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Pressure {
    /// No pressure.
    #[default]
    None,
    /// The heaviest publishers are paused.
    Slow,
    /// New connections are also rejected.
    Refuse,
}

/// Percentage of the budget at which the heaviest publishers are paused.
const SLOW_PERCENT: u64 = 70;
/// Percentage of the budget at which new connections are rejected.
const REFUSE_PERCENT: u64 = 85;
/// Hysteresis: the percentage of the budget by which usage must fall below a threshold.
const RETURN_PERCENT: u64 = 5;
/// Percentage of the budget at which message and buffer usage is measured.
const LOOK_PERCENT: u64 = 60;

/// Percentage of the budget below which message and buffer usage is negligible.
const LITTLE_PERCENT: u64 = 5;
/// Consecutive samples with negligible usage and no growth after which memory above the first
/// threshold is assumed free.
const QUIET_LOOKS: u32 = 10;
/// The same above the second threshold, where connections may be the cause. A few are then
/// admitted, and admission stops again if so.
const QUIET_LOOKS_REFUSING: u32 = 100;

/// A memory usage sample, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryUse {
    /// The resident set size.
    pub resident: u64,
    /// The part known to be used by messages and buffers. A message may count more than once.
    pub held: u64,
    /// The part of `held` in paused publishers' buffers.
    pub paused: u64,
}

/// The process's memory budget and its latest pressure level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemoryBudget {
    bytes: u64,
    pressure: Pressure,
    last: Option<MemoryUse>,
    /// Estimated bytes that are resident but unused.
    free: u64,
    /// Consecutive samples with negligible usage and no growth.
    quiet: u32,
}

impl MemoryBudget {
    /// Creates an unused budget of `bytes`.
    #[must_use]
    pub const fn new(bytes: u64) -> Self {
        Self { bytes, pressure: Pressure::None, last: None, free: 0, quiet: 0 }
    }

    /// Whether the resident size is high enough to require measuring `held`.
    #[must_use]
    pub const fn should_measure_held(&self, resident: u64) -> bool {
        resident >= self.threshold(LOOK_PERCENT)
    }

    /// Records a sample and returns the pressure level.
    pub fn observe(&mut self, now: MemoryUse) -> Pressure {
        self.update_free_estimate(now);
        let used = now.resident.saturating_sub(self.free);
        let has_passed = |percent: u64| used >= self.threshold(percent);
        let has_left = |percent: u64| used < self.threshold(percent - RETURN_PERCENT);
        self.pressure = match self.pressure {
            _ if has_passed(REFUSE_PERCENT) => Pressure::Refuse,
            Pressure::Refuse if !has_left(REFUSE_PERCENT) => Pressure::Refuse,
            _ if has_passed(SLOW_PERCENT) => Pressure::Slow,
            Pressure::None => Pressure::None,
            _ if has_left(SLOW_PERCENT) => Pressure::None,
            _ => Pressure::Slow,
        };
        self.pressure
    }

    /// Updates the free estimate. Freed but resident memory adds to it, and reuse subtracts. Growth
    /// also subtracts, since it shows that the free memory was unusable.
    fn update_free_estimate(&mut self, now: MemoryUse) {
        if !self.should_measure_held(now.resident) {
            (self.last, self.free, self.quiet) = (None, 0, 0);
            return;
        }
        let last = self.last.replace(now).unwrap_or(now);
        let (let_go, taken) =
            (last.held.saturating_sub(now.held), now.held.saturating_sub(last.held));
        let (given_back, grown) = (
            last.resident.saturating_sub(now.resident),
            now.resident.saturating_sub(last.resident),
        );
        self.free = self
            .free
            .saturating_add(let_go)
            .saturating_sub(given_back)
            .saturating_sub(taken.saturating_sub(grown))
            .saturating_sub(grown)
            .min(now.resident.saturating_sub(now.held));
        let is_quiet =
            grown == 0 && now.held.saturating_sub(now.paused) < self.threshold(LITTLE_PERCENT);
        self.quiet = if is_quiet { self.quiet.saturating_add(1) } else { 0 };
        self.assume_free(now);
    }

    /// Assumes that memory is free once backpressure cannot release any more.
    fn assume_free(&mut self, now: MemoryUse) {
        let used = now.resident.saturating_sub(self.free);
        let is_refusing = used >= self.threshold(REFUSE_PERCENT);
        if self.quiet >= if is_refusing { QUIET_LOOKS_REFUSING } else { QUIET_LOOKS } {
            let left = self.threshold(SLOW_PERCENT - RETURN_PERCENT).saturating_sub(1);
            self.free = self.free.max(now.resident.saturating_sub(left));
            self.quiet = 0;
        }
    }

    const fn threshold(&self, percent: u64) -> u64 {
        self.bytes / 100 * percent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(resident: u64, held: u64) -> MemoryUse {
        MemoryUse { resident, held, paused: 0 }
    }

    #[test]
    fn pressure_rises_at_each_threshold_immediately_and_falls_with_hysteresis() {
        let mut budget = MemoryBudget::new(1_000);
        let steps = [
            (0, Pressure::None),
            (699, Pressure::None),
            (700, Pressure::Slow),
            (660, Pressure::Slow),
            (649, Pressure::None),
            (660, Pressure::None),
            (900, Pressure::Refuse),
            (800, Pressure::Refuse),
            (799, Pressure::Slow),
            (849, Pressure::Slow),
            (850, Pressure::Refuse),
            (10, Pressure::None),
            (u64::MAX, Pressure::Refuse),
            (660, Pressure::Slow),
        ];
        for (resident, expected) in steps {
            assert_eq!(budget.observe(used(resident, 300)), expected, "{resident}");
        }
    }

    #[test]
    fn pressure_ends_after_a_quiet_period_with_no_buffered_messages() {
        let waiting = |resident| {
            let mut budget = MemoryBudget::new(1_000);
            budget.observe(used(600, 500));
            for _ in 0..2 * QUIET_LOOKS_REFUSING {
                let pressure = budget.observe(used(resident, 400));
                assert_ne!(pressure, Pressure::None, "messages wait");
            }
            let now = used(resident, 0);
            // Memory allocated and released between samples is not counted as free.
            budget.last = Some(now);
            (1..1_000).position(|_| budget.observe(now) == Pressure::None)
        };
        assert_eq!(waiting(800), Some(QUIET_LOOKS as usize - 1));
        for resident in [900, 2_000] {
            assert_eq!(waiting(resident), Some(QUIET_LOOKS_REFUSING as usize - 1));
        }
    }

    #[test]
    fn publishers_do_not_wait_for_their_own_buffers() {
        let ends = |paused| {
            let mut budget = MemoryBudget::new(1_000);
            let now = MemoryUse { paused, ..used(800, 100) };
            (0..QUIET_LOOKS_REFUSING).any(|_| budget.observe(now) == Pressure::None)
        };
        assert!(ends(100));
        assert!(!ends(0), "messages wait");
    }

    #[test]
    fn memory_wrongly_presumed_free_is_discounted_when_the_process_grows() {
        let mut budget = MemoryBudget::new(1_000);
        let mut at = |resident, held| budget.observe(used(resident, held));
        let looks = (0..=QUIET_LOOKS).map(|_| at(800, 0)).last();
        assert_eq!(looks, Some(Pressure::None));
        assert_eq!(at(830, 30), Pressure::Slow);
    }

    #[test]
    fn memory_freed_within_the_process_relieves_pressure_and_growth_beyond_it_adds_pressure() {
        let mut budget = MemoryBudget::new(1_000);
        let mut at = |resident, held| budget.observe(used(resident, held));
        assert_eq!(at(600, 500), Pressure::None);
        assert_eq!(at(900, 800), Pressure::Refuse);
        assert_eq!(at(900, 600), Pressure::Slow, "700 in use");
        assert_eq!(at(900, 100), Pressure::None, "200 in use");
        assert_eq!(at(900, 500), Pressure::None, "600 in use, out of what was free");
        assert_eq!(at(900, 650), Pressure::Slow, "750 in use");
        assert_eq!(at(950, 650), Pressure::Refuse, "it grows: 850, and what is free doesn't fit");
    }

    #[test]
    fn messages_that_count_many_times_do_not_hide_that_the_process_grows() {
        let mut budget = MemoryBudget::new(1_000);
        let mut at = |resident, held| budget.observe(used(resident, held));
        at(800, 1_000_000);
        assert_eq!(at(800, 0), Pressure::None);
        let steps = (0..=5).map(|step| at(800 + 50 * step, 0));
        assert_eq!(steps.last(), Some(Pressure::None));
        // Allocation does not exceed the budget before it is detected.
        let noticed = (0..200)
            .map(|step| 1_050 + 10 * step)
            .find(|&resident| at(resident, 0) != Pressure::None);
        assert!(noticed.is_some_and(|resident| resident < 1_300), "{noticed:?}");
    }
}
