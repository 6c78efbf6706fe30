//! Per-message state shared by all rules: the parsed payload, and the memory and step budgets.

use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};

use crate::error::{Result, fail};
use crate::meter::{Meter, concurrent_rules_max, parsed_bytes_max};
use crate::{EvalError, Value, json};

/// State shared by a message's rules across threads. Each part is computed on first use.
#[derive(Debug)]
pub struct SharedInput {
    payload_bytes: usize,
    readers: usize,
    /// The fields of an event.
    fields: OnceLock<Result<Value>>,
    payload: OnceLock<Value>,
    json: OnceLock<Result<Value>>,
    /// Whether `json` is the payload as a schema has decoded it.
    is_decoded: bool,
    /// How many more rules may run concurrently.
    free_permits: Mutex<usize>,
    permit_released: Condvar,
}

/// A permit for one rule to use its share of the memory budget.
struct Permit<'a>(&'a SharedInput);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *self.0.lock_permits() += 1;
        self.0.permit_released.notify_one();
    }
}

impl SharedInput {
    /// Creates the state for a message that `readers` rules process. Each gets an equal share of
    /// the memory and step budgets.
    pub fn new(payload_bytes: usize, readers: usize) -> Self {
        let (readers, (fields, payload, json, permit_released)) =
            (readers.max(1), Default::default());
        let free_permits = Mutex::new(concurrent_rules_max(payload_bytes, readers));
        Self {
            payload_bytes,
            readers,
            fields,
            payload,
            json,
            is_decoded: false,
            free_permits,
            permit_released,
        }
    }

    /// Creates the state for a transformation. The `decoded` payload is already charged.
    pub(crate) fn of_decoded(payload_bytes: usize, decoded: Result<Value>) -> Self {
        Self { json: decoded.into(), is_decoded: true, ..Self::new(payload_bytes, 1) }
    }

    /// Runs a rule's `work` once its memory share is free. Shares have a minimum size, which limits
    /// concurrency. Waiting blocks the thread, and does not affect results.
    pub fn with_permit<T>(&self, work: impl FnOnce() -> T) -> T {
        // With few rules, all shares fit.
        let _turn =
            (self.readers > concurrent_rules_max(self.payload_bytes, self.readers)).then(|| {
                let free = self.permit_released.wait_while(self.lock_permits(), |free| *free == 0);
                *free.unwrap_or_else(PoisonError::into_inner) -= 1;
                Permit(self)
            });
        work()
    }

    fn lock_permits(&self) -> MutexGuard<'_, usize> {
        self.free_permits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An upper bound on the memory that this state holds.
    pub fn bytes_max(&self) -> usize {
        size_of::<Self>() + 3 * self.payload_bytes + parsed_bytes_max(self.payload_bytes)
    }

    pub(crate) fn meter(&self) -> Meter {
        Meter::for_rule(self.payload_bytes, self.readers)
    }

    /// The fields of an event, which are its payload.
    pub(crate) fn fields(&self, json: &[u8]) -> Result<Value> {
        self.fields.get_or_init(|| Value::from_json(json)).clone()
    }

    /// The field `payload`.
    pub(crate) fn payload(&self, make: impl FnOnce() -> Value) -> Value {
        self.payload.get_or_init(make).clone()
    }

    /// A decoded payload that is a number acts as one, unless the `other` operand is a string.
    #[inline]
    pub(crate) fn operand<'a>(&'a self, value: &'a Value, other: &Value) -> &'a Value {
        let is_numeric =
            self.is_decoded && (other.as_bytes().is_none() || self.json_of(other).is_some());
        match is_numeric.then(|| self.json_of(value)) {
            Some(Some(Ok(number @ (Value::Int(_) | Value::Float(_))))) => number,
            _ => value,
        }
    }

    /// The parsed payload, if `value` is the payload itself, under any alias.
    pub(crate) fn json_of(&self, value: &Value) -> Option<Result<&Value>> {
        let bytes = value.as_bytes()?;
        let parse = || {
            read_payload(bytes, &Meter::for_payload(bytes.len())).map_err(|error| {
                if !error.is_over_budget {
                    return error;
                }
                let most = parsed_bytes_max(bytes.len()) >> 20;
                EvalError::over_budget(format!(
                    "the payload's JSON needs more than {most} MiB of memory"
                ))
            })
        };
        std::ptr::eq(bytes, self.payload.get()?.as_bytes()?)
            .then(|| self.json.get_or_init(parse).as_ref().map_err(Clone::clone))
    }
}

/// Reads a payload as JSON.
pub(crate) fn read_payload(payload: &[u8], meter: &Meter) -> Result<Value> {
    // C clients often include the string's NUL terminator.
    match json::read(payload.strip_suffix(b"\0").unwrap_or(payload), meter) {
        Err(error) if !error.is_over_budget => fail(format!("the payload is {error}")),
        read => read,
    }
}
