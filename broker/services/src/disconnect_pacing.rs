//! Spreads client disconnects over time during a drain or a rebalance.

use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};

/// The interval between disconnect batches.
const PORTION_INTERVAL: Duration = Duration::from_millis(50);

/// Converts a rate to a whole number of clients per tick.
#[derive(Debug, Default)]
pub struct Pacer {
    /// The fractional remainder, in thousandths of a client.
    remainder: u64,
}

impl Pacer {
    /// Ticks when a batch is due.
    pub fn interval() -> Interval {
        let mut interval = interval(PORTION_INTERVAL);
        // Do not burst to catch up on missed ticks.
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        interval
    }

    /// The number of clients to disconnect at this tick.
    pub fn next_batch_size(&mut self, clients_per_second: u32) -> usize {
        let interval = PORTION_INTERVAL.as_millis() as u64;
        let due = self.remainder + u64::from(clients_per_second) * interval;
        self.remainder = due % 1_000;
        usize::try_from(due / 1_000).unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batches_within_one_second_add_up_to_the_configured_rate() {
        for pace in [1, 7, 20, 200, 1_001, u32::MAX] {
            let mut portions = Pacer::default();
            let total: usize = (0..20).map(|_| portions.next_batch_size(pace)).sum();
            assert_eq!(total, pace as usize);
        }
    }
}
