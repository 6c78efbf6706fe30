//! Lets the rules of a broker share one parsing of a message.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_process::sync::lock;
use broker_sql::{MESSAGE_BYTES_MAX, Reading};
use tokio::sync::Semaphore;

/// What waits for slower rules, and for those that run on other brokers. The oldest message leaves.
const KEPT_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;

/// What the rules of a broker share.
pub(crate) struct Readings {
    /// The messages that one rule has begun and another has not.
    kept: Mutex<Kept>,
    /// One permit, for the rule that writes large dead letters.
    pub(super) letter_turns: Semaphore,
}

impl Default for Readings {
    fn default() -> Self {
        Self { kept: Mutex::default(), letter_turns: Semaphore::new(1) }
    }
}

#[derive(Default)]
struct Kept {
    /// By the message's number, with the count of rules that are still to come.
    waiting: BTreeMap<u64, (Arc<Reading>, usize)>,
    bytes: usize,
}

impl Readings {
    /// The reading of a message, for one of its `readers`.
    pub(super) fn of(&self, number: u64, payload_bytes: usize, readers: usize) -> Arc<Reading> {
        let new = || Arc::new(Reading::new(payload_bytes, readers));
        if readers < 2 {
            return new();
        }
        let Kept { waiting, bytes } = &mut *lock(&self.kept);
        let (reading, to_come) = waiting.remove(&number).unwrap_or_else(|| {
            let reading = new();
            *bytes += reading.bytes_max();
            (reading, readers)
        });
        while *bytes > KEPT_BYTES_MAX
            && let Some((_, (oldest, _))) = waiting.pop_first()
        {
            *bytes -= oldest.bytes_max();
        }
        if to_come > 1 {
            waiting.insert(number, (Arc::clone(&reading), to_come - 1));
        } else {
            *bytes -= reading.bytes_max();
        }
        reading
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_share_a_reading_until_the_last_has_come_or_newer_ones_need_the_room() {
        let readings = Readings::default();
        let first = readings.of(1, 100, 3);
        assert!([2, 3].iter().all(|_| Arc::ptr_eq(&first, &readings.of(1, 100, 3))));
        assert_eq!(Arc::strong_count(&first), 1);

        let large = readings.of(2, 1 << 20, 2);
        assert_eq!(Arc::strong_count(&large), 2);
        readings.of(3, 1 << 20, 2);
        assert_eq!(Arc::strong_count(&large), 1);
    }
}
