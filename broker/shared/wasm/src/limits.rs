//! Memory and table growth limits of an instance.
//!
//! wasmi's `StoreLimits` would also trap when growth merely exceeds the current fuel slice.

use wasmi::ResourceLimiter;
use wasmi::errors::LimiterError;

const TABLES_MAX: usize = 4;
const TABLE_ELEMENTS_MAX: usize = 100_000;

pub(crate) struct Limits {
    pub(crate) memory_bytes: usize,
}

/// Traps, which reports the cause more clearly than a guest's out-of-memory handling.
const fn check_growth(desired: usize, max: usize) -> Result<bool, LimiterError> {
    if desired <= max { Ok(true) } else { Err(LimiterError::ResourceLimiterDeniedAllocation) }
}

impl ResourceLimiter for Limits {
    fn memory_growing(
        &mut self,
        _: usize,
        desired: usize,
        _: Option<usize>,
    ) -> Result<bool, LimiterError> {
        check_growth(desired, self.memory_bytes)
    }

    fn table_growing(
        &mut self,
        _: usize,
        desired: usize,
        _: Option<usize>,
    ) -> Result<bool, LimiterError> {
        check_growth(desired, TABLE_ELEMENTS_MAX)
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        TABLES_MAX
    }

    fn memories(&self) -> usize {
        1
    }
}
