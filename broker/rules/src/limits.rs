//! The bounds on a statement, and on the work that one message causes.

use std::cell::Cell;

use crate::Value;
use crate::error::{Result, fail};

/// The longest statement or template.
pub(crate) const SOURCE_BYTES_MAX: usize = 64 << 10;
/// The deepest nesting of expressions, paths and values.
pub(crate) const DEPTH_MAX: usize = 64;
/// The most elements of the array of a `FOREACH`.
pub(crate) const ROWS_MAX: usize = 10_000;
/// The most values in a JSON text, or in an array that a function makes.
pub(crate) const VALUES_MAX: usize = 1 << 20;
/// The longest string that a function makes by repeating or decompressing.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 20;
/// What a rule may read and make for one message, and the longest rendered template.
pub(crate) const WORK_BYTES_MAX: usize = 64 << 20;

/// Refuses a string of `bytes` before it is made, if it is too long.
pub(crate) fn check_length(bytes: usize) -> Result<()> {
    if bytes > TEXT_BYTES_MAX {
        return fail(format!("the result is longer than {} MiB", TEXT_BYTES_MAX >> 20));
    }
    Ok(())
}

/// The bytes of work that are left for a message.
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    /// One of `shares` equal parts of a message's budget.
    pub(crate) fn share(shares: usize) -> Self {
        Self(Cell::new(WORK_BYTES_MAX / shares.max(1)))
    }

    pub(crate) fn swap(&self, other: &Self) {
        self.0.swap(&other.0);
    }

    pub(crate) fn spend(&self, bytes: usize) -> Result<()> {
        let Some(left) = self.0.get().checked_sub(bytes) else {
            let most = WORK_BYTES_MAX >> 20;
            return fail(format!(
                "the rule needs more than {most} MiB of work for one message; simplify it"
            ));
        };
        self.0.set(left);
        Ok(())
    }

    /// Pays for a value as if it shared nothing, because it shares nothing once it is written.
    pub(crate) fn pay(&self, value: Value) -> Result<Value> {
        self.weigh(&value, 0).map(|()| value)
    }

    fn weigh(&self, value: &Value, depth: usize) -> Result<()> {
        if depth > DEPTH_MAX {
            return fail(format!("a value is nested deeper than {DEPTH_MAX} levels"));
        }
        self.spend(size_of::<Value>() + value.text_bytes())?;
        match value {
            Value::Array(items) => items.iter().try_for_each(|item| self.weigh(item, depth + 1)),
            Value::Map(map) => map.iter().try_for_each(|(key, item)| {
                self.spend(key.len())?;
                self.weigh(item, depth + 1)
            }),
            _ => Ok(()),
        }
    }
}
