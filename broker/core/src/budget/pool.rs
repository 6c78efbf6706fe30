//! A total that all engines of a broker add to, so that no limit is divided among them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::Load;

/// The sum of the engines' [`Account`]s. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pool(Arc<Totals>);

#[derive(Debug, Default)]
struct Totals {
    count: AtomicU64,
    bytes: AtomicU64,
    accounts: AtomicU64,
}

impl Pool {
    /// The sum of what the engines last reported.
    #[inline]
    pub(crate) fn load(&self) -> Load {
        Load { count: self.0.count.load(Relaxed), bytes: self.0.bytes.load(Relaxed) }
    }

    /// Adds a load that belongs to no account.
    pub(crate) fn add(&self, load: Load) {
        self.0.count.fetch_add(load.count, Relaxed);
        self.0.bytes.fetch_add(load.bytes, Relaxed);
    }

    /// The opposite of [`Self::add`].
    pub(crate) fn subtract(&self, load: Load) {
        self.add(Load { count: load.count.wrapping_neg(), bytes: load.bytes.wrapping_neg() });
    }

    /// The number of engines.
    pub(crate) fn account_count(&self) -> u64 {
        self.0.accounts.load(Relaxed)
    }

    pub(crate) fn open_account(&self) -> Account {
        self.0.accounts.fetch_add(1, Relaxed);
        Account { pool: self.clone(), reported: Load::default() }
    }
}

/// One engine's part of a [`Pool`].
#[derive(Debug)]
pub(crate) struct Account {
    pool: Pool,
    reported: Load,
}

impl Account {
    /// The use of all engines, if this one has `own`.
    #[inline]
    pub(crate) fn total(&self, own: Load) -> Load {
        self.pool.load() + own - self.reported
    }

    /// Tells the other engines what this one has.
    #[inline]
    pub(crate) fn report(&mut self, own: Load) {
        if own != self.reported {
            self.pool.0.count.fetch_add(own.count.wrapping_sub(self.reported.count), Relaxed);
            self.pool.0.bytes.fetch_add(own.bytes.wrapping_sub(self.reported.bytes), Relaxed);
            self.reported = own;
        }
    }
}

impl Default for Account {
    fn default() -> Self {
        Pool::default().open_account()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.report(Load::default());
        self.pool.0.accounts.fetch_sub(1, Relaxed);
    }
}
