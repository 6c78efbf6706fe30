//! Stops a jq program that works too much or recurses too deeply.
//!
//! jaq has no limits of its own, and calls our code through traits that have no context and can't
//! fail. So the meter is local to the thread, and a stop unwinds to [`run`]. That is no panic: no
//! hook runs, and jq's `try` can't catch it.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::error::{Result, fail};
use crate::limits::Budget;
use crate::{EvalError, Value};

/// The most stack that a program uses. A thread has 2 MiB.
const STACK_BYTES_MAX: usize = 512 << 10;

thread_local! {
    static BUDGET: Budget = Budget::share(1);
    static STACK_START: Cell<usize> = const { Cell::new(0) };
}

/// Runs `program` at the cost of `budget`.
pub(super) fn run(budget: &Budget, program: impl FnOnce() -> Result<Value>) -> Result<Value> {
    STACK_START.set(stack_position());
    BUDGET.with(|lent| lent.swap(budget));
    let outcome = catch_unwind(AssertUnwindSafe(program));
    BUDGET.with(|lent| lent.swap(budget));
    outcome.unwrap_or_else(|stop| match stop.downcast::<EvalError>() {
        Ok(error) => Err(*error),
        Err(_) => fail("the interpreter failed on this input"),
    })
}

fn stack_position() -> usize {
    let marker = 0u8;
    std::ptr::from_ref(std::hint::black_box(&marker)).addr()
}

pub(super) fn stop(error: EvalError) -> ! {
    resume_unwind(Box::new(error))
}

pub(super) fn spend(bytes: usize) {
    if stack_position().abs_diff(STACK_START.get()) > STACK_BYTES_MAX {
        stop(EvalError::new("the program recurses too deeply"));
    }
    BUDGET.with(|budget| budget.spend(bytes)).unwrap_or_else(|error| stop(error));
}

/// Pays for a value that is made, read in full, or put into another one.
pub(super) fn pay(value: Value) -> Value {
    BUDGET.with(|budget| budget.pay(value)).unwrap_or_else(|error| stop(error))
}
