//! Stops a jq program that works too much or recurses too deeply.
//!
//! jaq has no limits of its own, and calls our code through traits that have no context and can't
//! fail. So the meter is local to the thread, and a stop unwinds to [`run`]. That is no panic: no
//! hook runs, and jq's `try` can't catch it.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

use crate::error::{Result, fail};
use crate::meter::Meter;
use crate::{EvalError, Value};

/// The most stack that a program uses. A thread has 2 MiB.
const STACK_BYTES_MAX: usize = 512 << 10;

thread_local! {
    static METER: RefCell<Rc<Meter>> = RefCell::new(Rc::new(Meter::unlimited()));
    static STACK_START: Cell<usize> = const { Cell::new(0) };
}

/// Runs `program` at the cost of `meter`.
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

pub(super) fn stop(error: EvalError) -> ! {
    resume_unwind(Box::new(error))
}

/// Does work on the program's meter. An error stops the program.
pub(super) fn with<T>(work: impl FnOnce(&Meter) -> Result<T>) -> T {
    METER.with_borrow(|meter| work(meter)).unwrap_or_else(|error| stop(error))
}

pub(super) fn step(count: usize) {
    if stack_position().abs_diff(STACK_START.get()) > STACK_BYTES_MAX {
        stop(EvalError::new("the program recurses too deeply"));
    }
    with(|meter| meter.step(count));
}

/// Memory of the interpreter, which is paid for as long as this lives. jaq allocates out of our sight,
/// but whatever it keeps holds one of our values or contexts.
pub(super) struct Held<const BYTES: usize>(());

impl<const BYTES: usize> Held<BYTES> {
    pub(super) fn new() -> Self {
        with(|meter| meter.hold(BYTES));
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
