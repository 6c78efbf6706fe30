//! The memory budget that all extensions of a broker share: half of the broker's memory.
//!
//! One part is for calls on the `extension` threads, which reserve their instance's memory limit.
//! The other is for code, stores and cached instances, which count with their actual size.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use broker_extension::ExtensionRecord;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Compiled code takes about this multiple of a module's size.
const CODE_FACTOR: usize = 3;

pub(super) struct MemoryBudget {
    /// The size of each part.
    part: usize,
    /// In KiB.
    running: Semaphore,
    /// The half of `running` that clients with recent failures may use.
    failing: Semaphore,
    /// The bytes of code and stores.
    fixed: AtomicUsize,
    cached: Arc<AtomicUsize>,
}

/// An instance's share of the cache, released on drop.
pub(super) struct CacheCharge {
    total: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for CacheCharge {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

/// The memory that an extension needs besides its instances.
pub(super) fn fixed_bytes(record: &ExtensionRecord) -> usize {
    CODE_FACTOR * record.module.bytes + record.spec.allow.store_bytes as usize
}

impl MemoryBudget {
    pub(super) fn new(broker_bytes: Option<u64>) -> Self {
        let part = crate::assumed_memory(broker_bytes) / 4;
        let (running, failing) = (Semaphore::new(part >> 10), Semaphore::new(part >> 11));
        Self { part, running, failing, fixed: AtomicUsize::new(0), cached: Arc::default() }
    }

    /// Checks that code and stores of this total size fit. A store rarely reaches its limit.
    pub(super) fn check_fixed_bytes(&self, bytes: usize) -> Result<(), String> {
        if bytes <= 2 * self.part {
            return Ok(());
        }
        Err(format!(
            "the code and stores of all extensions need {} MiB, over half of the broker's memory: \
             shrink a store or module, or give the broker more memory",
            bytes >> 20
        ))
    }

    pub(super) fn set_fixed_bytes(&self, bytes: usize) {
        self.fixed.store(bytes, Relaxed);
    }

    /// Waits until a call may use this much memory.
    pub(super) async fn reserve(
        &self,
        bytes: u32,
        is_failing: bool,
    ) -> [Option<SemaphorePermit<'_>>; 2] {
        let kib = |max: usize| ((bytes as usize).min(max) >> 10) as u32;
        let failing = match is_failing {
            true => self.failing.acquire_many(kib(self.part / 2)).await.ok(),
            false => None,
        };
        [failing, self.running.acquire_many(kib(self.part)).await.ok()]
    }

    pub(super) fn new_charge(&self) -> CacheCharge {
        CacheCharge { total: Arc::clone(&self.cached), bytes: 0 }
    }

    /// Charges an instance's current size. Returns false if it does not fit in the cache.
    #[inline]
    pub(super) fn charge(&self, charge: &mut CacheCharge, bytes: usize) -> bool {
        let more = bytes.saturating_sub(charge.bytes);
        let add = |total: usize| Some(total + more).filter(|total| *total <= self.cache_bytes());
        let fits = more == 0 || self.cached.try_update(Relaxed, Relaxed, add).is_ok();
        if fits {
            charge.bytes += more;
        }
        fits
    }

    fn cache_bytes(&self) -> usize {
        // The allocator keeps freed instances for a while, so the cache never takes the whole part.
        self.part.saturating_sub(self.fixed.load(Relaxed)).clamp(self.part / 4, self.part / 2)
    }

    /// Whether idle instances should make room for those of other extensions.
    pub(super) fn is_under_pressure(&self) -> bool {
        self.cached.load(Relaxed) > self.cache_bytes() / 2
    }
}

#[test]
fn calls_and_cached_instances_of_all_extensions_share_half_of_the_memory() {
    use futures::FutureExt;
    let budget = MemoryBudget::new(Some(256 << 20));
    let calls = [true, true, true, false, false, false]
        .map(|is_failing| budget.reserve(16 << 20, is_failing).now_or_never());
    assert_eq!(calls.each_ref().map(Option::is_some), [true, true, false, true, true, false]);
    budget.set_fixed_bytes(30 << 20);
    let mut charges = [(); 3].map(|()| budget.new_charge());
    assert_eq!(charges.each_mut().map(|it| budget.charge(it, 16 << 20)), [true, true, false]);
    assert!(budget.is_under_pressure() && budget.check_fixed_bytes(129 << 20).is_err());
    drop(charges);
    assert!(!budget.is_under_pressure());
}
