//! Caches parsed messages, so that all rules of a broker parse each message only once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_process::poison_free_lock::lock;
use broker_sql::{MESSAGE_BYTES_MAX, SharedInput};
use tokio::sync::Semaphore;

/// The cache limit. Entries await slower rules, or rules on other brokers; the oldest is evicted.
const KEPT_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;

/// The state shared by all rules of a broker.
pub(crate) struct ParseCache {
    /// Parsed messages that some rules have not evaluated yet.
    entries: Mutex<Entries>,
    /// One permit, for the rule that writes large dead letters.
    pub(super) dead_letter_permit: Semaphore,
}

impl Default for ParseCache {
    fn default() -> Self {
        Self { entries: Mutex::default(), dead_letter_permit: Semaphore::new(1) }
    }
}

#[derive(Default)]
struct Entries {
    /// Keyed by message number, with the count of rules that still need the entry.
    waiting: BTreeMap<u64, (Arc<SharedInput>, usize)>,
    bytes: usize,
}

impl ParseCache {
    /// Returns the shared parse state of a message that `readers` rules evaluate.
    pub(super) fn shared_input(
        &self,
        number: u64,
        payload_bytes: usize,
        readers: usize,
    ) -> Arc<SharedInput> {
        let new = || Arc::new(SharedInput::new(payload_bytes, readers));
        if readers < 2 {
            return new();
        }
        let Entries { waiting, bytes } = &mut *lock(&self.entries);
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
    fn rules_share_a_parsed_message_until_the_last_has_read_it_or_it_is_evicted() {
        let readings = ParseCache::default();
        let first = readings.shared_input(1, 100, 3);
        assert!([2, 3].iter().all(|_| Arc::ptr_eq(&first, &readings.shared_input(1, 100, 3))));
        assert_eq!(Arc::strong_count(&first), 1);

        let large = readings.shared_input(2, 1 << 20, 2);
        assert_eq!(Arc::strong_count(&large), 2);
        readings.shared_input(3, 1 << 20, 2);
        assert_eq!(Arc::strong_count(&large), 1);
    }
}
