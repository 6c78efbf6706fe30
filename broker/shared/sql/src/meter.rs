//! Per-message memory and CPU budgets, charged before the work is done.
//!
//! Every allocation that grows with a message is metered. Values stay charged until the message is
//! processed; only buffers release memory. A step is at most about 10 ns in an optimised build: one
//! byte read, or one value visited.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use crate::error::{Result, fail};
use crate::limits::DEPTH_MAX;
use crate::{EvalError, Map, Value};

/// The memory budget per message, shared by all rules.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The step budget per message, shared by all rules.
pub const MESSAGE_STEPS_MAX: usize = 64_000_000;

/// The base step budget for a message's schemas. Each payload byte adds to it.
const GATE_STEPS_LEAST: usize = 1_000_000;
const GATE_STEPS_OF_BYTE: usize = 16;
/// Capped because validation blocks the worker's other connections.
const GATE_STEPS_MAX: usize = 4_000_000;

/// The share of the memory budget for the parsed payload.
const PARSED_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;
/// Worst-case memory per byte of JSON, reached with nested brackets.
const PARSED_GROWTH: usize = 96;
/// Memory reserved for small unmetered allocations, such as error messages.
const UNCOUNTED_BYTES: usize = 2 << 20;
/// A rule's minimum share, in addition to a few copies of the payload.
const RULE_LEAST: usize = 1 << 20;
/// Overhead per allocation: `Arc` reference counts, and rounding.
const ALLOCATION_BYTES: usize = 32;
/// The size of a map entry: hash, key, value and index.
const ENTRY_BYTES: usize = size_of::<(u64, Arc<str>, Value)>() + 20;

/// The memory reserved for parsing a payload of this length.
pub(crate) fn parsed_bytes_max(payload_bytes: usize) -> usize {
    PARSED_BYTES_MAX.min(payload_bytes.saturating_add(16).saturating_mul(PARSED_GROWTH))
}

/// The memory left for rules after the payload, and the share of each of `readers`.
fn rule_bytes(payload_bytes: usize, readers: usize) -> (usize, usize) {
    let apart = parsed_bytes_max(payload_bytes) + 3 * payload_bytes + UNCOUNTED_BYTES;
    let all = MESSAGE_BYTES_MAX.saturating_sub(apart);
    (all, (all / readers).max(RULE_LEAST + 4 * payload_bytes))
}

/// How many of `readers` rules fit in the memory budget concurrently.
pub(crate) fn concurrent_rules_max(payload_bytes: usize, readers: usize) -> usize {
    let (all, share) = rule_bytes(payload_bytes, readers);
    (all / share).max(1)
}

/// The remaining memory and step budget.
#[derive(Clone, Debug)]
pub struct Meter {
    bytes: Cell<usize>,
    steps: Cell<usize>,
    was_exceeded: Cell<bool>,
    /// How many rules share the message; 0 for schema validation.
    readers: usize,
}

impl Meter {
    const fn new(bytes: usize, steps: usize, readers: usize) -> Self {
        Self {
            bytes: Cell::new(bytes),
            steps: Cell::new(steps),
            was_exceeded: Cell::new(false),
            readers,
        }
    }

    /// A meter for values that are already charged.
    pub(crate) const fn unlimited() -> Self {
        Self::new(usize::MAX / 2, usize::MAX, 1)
    }

    /// A meter for parsing a payload once. The payload length bounds the time.
    pub(crate) fn for_payload(payload_bytes: usize) -> Self {
        Self::new(parsed_bytes_max(payload_bytes), usize::MAX, 1)
    }

    /// The equal share of one of `readers` rules.
    pub fn for_rule(payload_bytes: usize, readers: usize) -> Self {
        let steps = (MESSAGE_STEPS_MAX / readers).max(RULE_LEAST + 16 * payload_bytes);
        Self::new(rule_bytes(payload_bytes, readers).1, steps, readers)
    }

    /// A meter for all schemas and transformations of a message with this payload size.
    #[inline]
    pub fn for_checks(payload_bytes: usize) -> Self {
        let steps = GATE_STEPS_LEAST + GATE_STEPS_OF_BYTE * payload_bytes;
        Self::new(PARSED_BYTES_MAX, steps.min(GATE_STEPS_MAX), 0)
    }

    /// The remaining steps.
    #[inline]
    pub fn steps_left(&self) -> usize {
        self.steps.get()
    }

    /// Whether the budget was ever exceeded. A failure then need not mean an invalid payload.
    pub fn was_exceeded(&self) -> bool {
        self.was_exceeded.get()
    }

    /// Runs `work` with an owned copy of the meter, and applies its charges.
    pub(crate) fn with_owned_copy<T>(&self, work: impl FnOnce(Rc<Self>) -> T) -> T {
        let lent = Rc::new(self.clone());
        let result = work(Rc::clone(&lent));
        self.bytes.set(lent.bytes.get());
        self.steps.set(lent.steps.get());
        self.was_exceeded.set(lent.was_exceeded());
        result
    }

    #[cold]
    fn fail_over_budget<T>(&self, what: &str, all: &str) -> Result<T> {
        self.was_exceeded.set(true);
        let (others, advice) = match self.readers {
            0 => return Err(EvalError::over_budget(format!("it needs too {what}"))),
            1 => (String::new(), ""),
            count => (
                format!(", which {count} rules share"),
                ", or reduce the number of rules on its topic",
            ),
        };
        Err(EvalError::over_budget(format!(
            "the rule needs too {what} for this message ({all}{others}); simplify it{advice}"
        )))
    }

    /// Charges `count` steps.
    #[inline]
    pub fn charge_steps(&self, count: usize) -> Result<()> {
        let Some(left) = self.steps.get().checked_sub(count) else {
            return self.out_of_steps();
        };
        self.steps.set(left);
        Ok(())
    }

    #[cold]
    fn out_of_steps(&self) -> Result<()> {
        self.fail_over_budget("many steps", &format!("{MESSAGE_STEPS_MAX} in total"))
    }

    /// Checks that a temporary allocation fits the budget.
    pub fn check_fits(&self, bytes: usize) -> Result<()> {
        if bytes > self.bytes.get() {
            return self.fail_over_budget(
                "much memory",
                &format!("{} MiB in total", MESSAGE_BYTES_MAX >> 20),
            );
        }
        Ok(())
    }

    /// Charges memory until it is [released](Self::release), or the message is processed.
    pub fn charge_memory(&self, bytes: usize) -> Result<()> {
        self.check_fits(bytes)?;
        self.bytes.set(self.bytes.get() - bytes);
        Ok(())
    }

    /// Releases memory that was [held](Self::charge_memory).
    pub fn release(&self, bytes: usize) {
        self.bytes.set(self.bytes.get() + bytes);
    }

    /// Charges for one allocation, and for filling it.
    pub fn allocate(&self, bytes: usize) -> Result<()> {
        self.charge_memory(bytes.saturating_add(ALLOCATION_BYTES))?;
        self.charge_steps(4 + bytes / 8)
    }

    /// Charges for a reallocation. The old and new allocations briefly coexist.
    fn grow(&self, before: usize, after: usize) -> Result<()> {
        self.allocate(after)?;
        self.release(before);
        Ok(())
    }

    /// Charges for the outermost allocation of a value, which may be a copy.
    pub(crate) fn charge_shallow(&self, value: &Value) -> Result<()> {
        match value {
            Value::Array(items) => self.allocate(64 + items.capacity() * size_of::<Value>()),
            Value::Map(map) => self.allocate(size_of::<Map>() + 64 + map.capacity() * ENTRY_BYTES),
            Value::Text(_) | Value::Bytes(_) | Value::Big(_) => self.allocate(value.text_bytes()),
            _ => Ok(()),
        }
    }

    /// Charges for a new value, which must be small or already checked against the budget.
    pub fn charge_new(&self, value: impl Into<Value>) -> Result<Value> {
        let value = value.into();
        self.charge_shallow(&value).map(|()| value)
    }

    /// Allocates a string or binary value.
    pub fn text(&self, bytes: &[u8]) -> Result<Value> {
        self.allocate(bytes.len()).map(|()| bytes.into())
    }

    /// Allocates declared bytes, which JSON always shows as Base64.
    pub fn binary(&self, bytes: &[u8]) -> Result<Value> {
        self.allocate(bytes.len()).map(|()| Value::Bytes(bytes.into()))
    }

    /// Converts declared bytes to a string if they are UTF-8. Other values are unchanged.
    pub(crate) fn bytes_as_text(&self, value: Value) -> Result<Value> {
        if let Value::Bytes(bytes) = &value { self.text(bytes) } else { Ok(value) }
    }

    /// Allocates a map key.
    pub fn key(&self, key: &str) -> Result<Arc<str>> {
        self.allocate(key.len()).map(|()| key.into())
    }

    /// Reserves capacity for `length` elements in total.
    pub fn reserve<T>(&self, items: &mut Vec<T>, length: usize) -> Result<()> {
        let before = items.capacity();
        if length > before {
            let after = length.max(before + before / 2).max(4);
            self.grow(before * size_of::<T>(), after.saturating_mul(size_of::<T>()))?;
            items.reserve_exact(after - items.len());
        }
        Ok(())
    }

    /// Appends an element.
    pub fn push<T>(&self, items: &mut Vec<T>, item: T) -> Result<()> {
        self.reserve(items, items.len() + 1)?;
        items.push(item);
        self.charge_steps(2)
    }

    /// Returns a map entry, inserting it if it is missing.
    pub fn entry<'a>(&self, map: &'a mut Map, key: Arc<str>) -> Result<&'a mut Value> {
        let before = map.capacity();
        if map.len() == before {
            self.grow(before * ENTRY_BYTES, (before * 2 + 3) * ENTRY_BYTES)?;
        }
        self.charge_steps(6 + key.len() / 4)?;
        Ok(map.entry(key).or_default())
    }

    /// Wraps elements or members that are already charged.
    pub fn wrap<T: Into<Value>>(&self, filled: T) -> Result<Value> {
        self.allocate(size_of::<T>()).map(|()| filled.into())
    }

    /// Builds an array of values that are already charged.
    pub fn array(&self, items: impl IntoIterator<Item = Result<Value>>) -> Result<Value> {
        let (items, mut all) = (items.into_iter(), Vec::new());
        self.reserve(&mut all, items.size_hint().0)?;
        for item in items {
            self.push(&mut all, item?)?;
        }
        self.wrap(all)
    }

    /// Builds a map of the `members` that are present. Their values are already charged.
    pub fn object<'a>(
        &self,
        members: impl IntoIterator<Item = (&'a str, Result<Value>)>,
    ) -> Result<Value> {
        let mut map = Map::new();
        for (key, value) in members {
            match value? {
                Value::Undefined => {}
                value => *self.entry(&mut map, self.key(key)?)? = value,
            }
        }
        self.wrap(map)
    }

    /// Charges for a full traversal of a value, and rejects excessive nesting. Returns the size of
    /// a deep copy.
    pub fn charge_traversal(&self, value: &Value) -> Result<usize> {
        self.charge_traversal_at(value, 0)
    }

    /// As [`Self::charge_traversal`], but returns the value.
    pub(crate) fn charge_read(&self, value: Value) -> Result<Value> {
        self.charge_traversal(&value).map(|_| value)
    }

    fn charge_traversal_at(&self, value: &Value, depth: usize) -> Result<usize> {
        if depth > DEPTH_MAX {
            return fail(format!("a value is nested deeper than {DEPTH_MAX} levels"));
        }
        self.charge_steps(2 + value.text_bytes())?;
        let own = 2 * size_of::<Value>() + value.text_bytes();
        match value {
            Value::Array(items) => items
                .iter()
                .try_fold(own, |sum, item| Ok(sum + self.charge_traversal_at(item, depth + 1)?)),
            Value::Map(map) => map.iter().try_fold(own, |sum, (key, item)| {
                self.charge_steps(key.len())?;
                Ok(sum + key.len() + self.charge_traversal_at(item, depth + 1)?)
            }),
            _ => Ok(own),
        }
    }

    pub(crate) const fn buffer(&self) -> Buffer<'_> {
        Buffer { bytes: Vec::new(), charged: 0, meter: self }
    }
}

/// A byte buffer that charges the meter as it grows, and releases the memory on drop.
pub(crate) struct Buffer<'a> {
    /// Call [`Self::reserve`] before writing directly.
    pub(crate) bytes: Vec<u8>,
    charged: usize,
    pub(crate) meter: &'a Meter,
}

impl Buffer<'_> {
    /// Charges for writing `more` bytes.
    pub(crate) fn reserve(&mut self, more: usize) -> Result<()> {
        let length = self.bytes.len().saturating_add(more);
        if length > self.charged {
            let after = length.max(self.charged + self.charged / 2).max(96);
            self.meter.charge_memory(after)?;
            self.bytes.reserve_exact(after - self.bytes.len());
            self.meter.release(std::mem::replace(&mut self.charged, after));
        }
        self.meter.charge_steps(1 + more / 4)
    }

    pub(crate) fn push(&mut self, piece: impl AsRef<[u8]>) -> Result<()> {
        self.reserve(piece.as_ref().len())?;
        self.bytes.extend_from_slice(piece.as_ref());
        Ok(())
    }

    /// Copies the bytes into a value, for which the caller must charge.
    pub(crate) fn to_value(&self) -> Result<Value> {
        self.meter.check_fits(self.bytes.len()).map(|()| self.bytes.as_slice().into())
    }

    /// Returns the bytes, which stay charged. The budget still allows one copy of them.
    pub(crate) fn into_charged_bytes(mut self) -> Result<Vec<u8>> {
        self.meter.check_fits(self.bytes.len())?;
        self.meter.allocate(0)?;
        self.charged = 0;
        Ok(std::mem::take(&mut self.bytes))
    }
}

impl Drop for Buffer<'_> {
    fn drop(&mut self) {
        self.meter.release(self.charged);
    }
}
