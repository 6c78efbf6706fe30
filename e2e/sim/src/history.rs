//! The event history and the invariant violations found in it.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::counters::{Count, Tally};
use crate::environment::elapsed;
use crate::event::Event;
use crate::event_counts;
use crate::invariant::Invariant;
use crate::oracle::Oracle;

/// A shared handle to one simulation's history.
#[derive(Clone)]
pub(crate) struct History(Arc<Mutex<State>>);

struct State {
    events: Vec<(Duration, Event)>,
    invariants: Vec<Box<dyn Invariant>>,
    oracle: Oracle,
    violation: Option<String>,
    tally: Tally,
}

impl History {
    pub(crate) fn new(invariants: Vec<Box<dyn Invariant>>, tally: Tally) -> Self {
        let oracle = Oracle::default();
        Self(Arc::new(Mutex::new(State {
            events: Vec::new(),
            invariants,
            oracle,
            violation: None,
            tally,
        })))
    }

    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Records an event.
    pub(crate) fn note(&self, event: Event) {
        self.with(|state| {
            let at = elapsed();
            state.oracle.observe(&event);
            event_counts::count(&event, &state.oracle, &state.tally);
            for invariant in &mut state.invariants {
                if let Err(what) = invariant.observe(&event)
                    && state.violation.is_none()
                {
                    state.violation = Some(format!("{}: {what}", invariant.name()));
                }
            }
            state.events.push((at, event));
        });
    }

    /// Counts an occurrence that has no event.
    pub(crate) fn count(&self, count: Count) {
        self.with(|state| state.tally.count(count));
    }

    /// Records a violation that no invariant covers.
    pub(crate) fn violate(&self, what: String) {
        self.with(|state| {
            state.violation.get_or_insert(what);
        });
    }

    /// Records the failure of a scenario that checks itself.
    pub(crate) fn check(&self, name: &str, result: Result<(), String>) {
        if let Err(what) = result {
            self.violate(format!("{name}: {what}"));
        }
    }

    /// The condition that an invariant is still waiting for.
    pub(crate) fn awaited(&self) -> Option<String> {
        self.with(|state| state.invariants.iter().find_map(|invariant| invariant.awaited()))
    }

    /// Runs the final invariant checks.
    pub(crate) fn end(&self) {
        self.with(|state| {
            for invariant in &mut state.invariants {
                if let Err(what) = invariant.end(&state.oracle)
                    && state.violation.is_none()
                {
                    state.violation = Some(format!("{}: {what}", invariant.name()));
                }
            }
        });
    }

    /// The first violation.
    pub(crate) fn violation(&self) -> Option<String> {
        self.with(|state| state.violation.clone())
    }

    /// Calls `look` with the oracle.
    pub(crate) fn oracle<T>(&self, look: impl FnOnce(&Oracle) -> T) -> T {
        self.with(|state| look(&state.oracle))
    }

    /// Renders one event per line.
    pub(crate) fn render(&self) -> String {
        self.with(|state| {
            let mut text = String::new();
            for (at, event) in &state.events {
                // Writing to a `String` can't fail.
                let _ = writeln!(text, "{:>12.6} {event}", at.as_secs_f64());
            }
            text
        })
    }
}
