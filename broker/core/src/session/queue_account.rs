//! Charges the messages of in-memory sessions to the broker's total queue limit.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use super::Delivery;
use crate::budget::{Account, Load};

/// The cost of a queue entry, without its message.
const ENTRY_BYTES: u64 = size_of::<Delivery>() as u64;

/// A delivery's hold on its message's charge, which ends with the last delivery.
#[derive(Debug, Clone, Default)]
pub(crate) struct Charge(Option<Arc<Payload>>);

/// A charge makes no difference between deliveries.
impl PartialEq for Charge {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Debug)]
struct Payload {
    bytes: u64,
    total: Arc<AtomicU64>,
}

impl Drop for Payload {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

/// What one engine's queues and in-flight windows hold: each message once, and the queue entries.
#[derive(Debug, Default)]
pub(crate) struct QueueAccount {
    account: Account,
    payload_bytes: Arc<AtomicU64>,
    /// The address of the latest message, which usually goes to all its recipients in a row.
    latest: (usize, Weak<Payload>),
}

impl QueueAccount {
    pub(crate) fn new(account: Account) -> Self {
        Self { account, payload_bytes: Arc::default(), latest: Default::default() }
    }

    /// Charges a delivery's message, unless that has been done.
    pub(crate) fn charge(&mut self, delivery: &mut Delivery) {
        delivery.charge.0.get_or_insert_with(|| {
            let (address, (latest, payload)) =
                (Arc::as_ptr(&delivery.message).addr(), &self.latest);
            (address == *latest).then(|| payload.upgrade()).flatten().unwrap_or_else(|| {
                let bytes = delivery.message.bytes() as u64;
                self.payload_bytes.fetch_add(bytes, Relaxed);
                let payload = Arc::new(Payload { bytes, total: Arc::clone(&self.payload_bytes) });
                self.latest = (address, Arc::downgrade(&payload));
                payload
            })
        });
    }

    #[inline]
    fn own(&self, entries: u64) -> Load {
        Load { count: entries, bytes: self.payload_bytes.load(Relaxed) + entries * ENTRY_BYTES }
    }

    /// The use of all engines, if this one has this many queue entries.
    #[inline]
    pub(crate) fn total(&self, entries: u64) -> Load {
        self.account.total(self.own(entries))
    }

    /// Tells the other engines what this one holds, and returns the bytes.
    #[inline]
    pub(crate) fn report(&mut self, entries: u64) -> u64 {
        let own = self.own(entries);
        self.account.report(own);
        own.bytes
    }
}
