//! Enforces work and recursion limits on jq programs.
//!
//! jaq has no limits, and calls this crate through infallible traits without a context. So the
//! meter is thread-local, and exceeding it unwinds to [`run`]. No panic hook runs, and jq's `try`
//! cannot catch it.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

use crate::error::{Result, fail};
use crate::meter::Meter;
use crate::{EvalError, Value};

/// A program's stack limit. A thread has 2 MiB.
const STACK_BYTES_MAX: usize = 512 << 10;

thread_local! {
    static METER: RefCell<Rc<Meter>> = RefCell::new(Rc::new(Meter::unlimited()));
    static STACK_START: Cell<usize> = const { Cell::new(0) };
}

/// Runs `program`, charging `meter`.
pub(super) fn run(meter: &Rc<Meter>, program: impl FnOnce() -> Result<Value>) -> Result<Value> {
    STACK_START.set(stack_position());
    let before = METER.replace(Rc::clone(meter));
    let outcome = catch_unwind(AssertUnwindSafe(program));
    METER.set(before);
    outcome.unwrap_or_else(|stop| match stop.downcast::<EvalError>() {
        Ok(error) => Err(*error),
        Err(_) => fail("the interpreter failed on this input"),
    })
}

fn stack_position() -> usize {
    let marker = 0u8;
    std::ptr::from_ref(std::hint::black_box(&marker)).addr()
}

pub(super) fn abort_program(error: EvalError) -> ! {
    resume_unwind(Box::new(error))
}

/// Runs `work` with the program's meter. An error aborts the program.
pub(super) fn with_meter<T>(work: impl FnOnce(&Meter) -> Result<T>) -> T {
    METER.with_borrow(|meter| work(meter)).unwrap_or_else(|error| abort_program(error))
}

pub(super) fn charge_steps(count: usize) {
    if stack_position().abs_diff(STACK_START.get()) > STACK_BYTES_MAX {
        abort_program(EvalError::new("the program recurses too deeply"));
    }
    with_meter(|meter| meter.charge_steps(count));
}

/// A guard that charges for interpreter memory until dropped. jaq's allocations cannot be observed,
/// but each lasting one contains one of our values or contexts.
pub(super) struct Held<const BYTES: usize>(());

impl<const BYTES: usize> Held<BYTES> {
    pub(super) fn new() -> Self {
        with_meter(|meter| meter.charge_memory(BYTES));
        Self(())
    }
}

impl<const BYTES: usize> Clone for Held<BYTES> {
    fn clone(&self) -> Self {
        Self::new()
    }
}

impl<const BYTES: usize> Drop for Held<BYTES> {
    fn drop(&mut self) {
        METER.with_borrow(|meter| meter.release(BYTES));
    }
}
