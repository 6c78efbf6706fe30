//! An extension's per-broker state, shared by all threads: counters, log, metrics and store.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_admin_api::{ExtensionLevel, ExtensionLine, ExtensionTally, IntegrationError};
use broker_redact::Sensitive;

use crate::abi::Hook;
use crate::circuit_breaker::{CircuitBreaker, cause_hash};
use crate::event::Event;
use crate::key_value_store::Store;
use crate::one_line;

pub(crate) const LINE_BYTES_MAX: usize = 1_024;
/// Maximum log lines per window. Further lines are counted and dropped.
const WINDOW_LINES_MAX: u32 = 100;
const WINDOW_MILLIS: u64 = 10_000;
/// Maximum distinct hints per minute.
const HINTS_MAX: usize = 16;
const METRICS_MAX: usize = 32;
const METRIC_NAME_BYTES_MAX: usize = 64;

/// The counters for a subset of threads, on their own cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Stripe {
    calls: AtomicU64,
    refusals: AtomicU64,
    nanos: AtomicU64,
    fuel: AtomicU64,
}

/// An extension's state on one broker. A successful call takes no lock here.
#[derive(Debug, Default)]
pub struct SharedState {
    stripes: [Stripe; 16],
    /// Whether each hook has recent failures.
    is_failing: [AtomicBool; Hook::ALL.len()],
    inner: Mutex<Inner>,
    store: Mutex<Store>,
}

#[derive(Debug, Default)]
struct Inner {
    breakers: [CircuitBreaker; Hook::ALL.len()],
    failures: u64,
    skipped: u64,
    last_error: Option<IntegrationError>,
    /// The newest first.
    lines: VecDeque<ExtensionLine>,
    dropped: u64,
    /// The end time and line count of the log's rate-limit window.
    window: (u64, u32),
    /// The current minute, and the hints logged in it.
    hints: (u64, Vec<String>),
    metrics: BTreeMap<String, i64>,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SharedState {
    /// Whether the hook has recent failures. If not, [`Self::admit`] can be skipped.
    #[inline]
    pub fn is_failing(&self, hook: Hook) -> bool {
        self.is_failing[hook as usize].load(Relaxed)
    }

    /// Whether the event's call may start. Calls to a paused hook are counted.
    pub fn admit(&self, now_ms: u64, event: &Event) -> bool {
        let (cause, mut notes) = (cause_hash(event), lock(&self.inner));
        let is_admitted = notes.breakers[event.hook() as usize].admit(now_ms, cause);
        notes.skipped += u64::from(!is_admitted);
        is_admitted
    }

    /// Counts a call skipped for a reason other than a pause.
    pub fn count_skipped(&self) {
        lock(&self.inner).skipped += 1;
    }

    /// Treats the event's client like one whose call has failed, without pausing it.
    pub fn deprioritize_client(&self, now_ms: u64, event: &Event) {
        self.update_breaker(event.hook(), |breaker| {
            _ = breaker.record_failure(now_ms, cause_hash(event), false)
        });
    }

    /// Counts a finished call. Threads with different `stripe`s do not contend.
    #[inline]
    pub fn count_call(&self, stripe: usize, nanos: u64, fuel: u64, is_refusal: bool) {
        let stripe = &self.stripes[stripe % self.stripes.len()];
        stripe.calls.fetch_add(1, Relaxed);
        stripe.nanos.fetch_add(nanos, Relaxed);
        stripe.fuel.fetch_add(fuel, Relaxed);
        if is_refusal {
            stripe.refusals.fetch_add(1, Relaxed);
        }
    }

    /// Whether the last call for the event's client, address or topic has failed.
    pub fn has_failed(&self, event: &Event) -> bool {
        self.is_failing(event.hook())
            && lock(&self.inner).breakers[event.hook() as usize].has_failed(cause_hash(event))
    }

    /// The event's key for [`Self::record_success`], before a hook changes it. `None`: nothing has failed.
    #[inline]
    pub fn failure_key(&self, event: &Event) -> Option<u64> {
        self.is_failing(event.hook()).then(|| cause_hash(event))
    }

    /// Ends the pause of a [cause](Self::failure_key).
    pub fn record_success(&self, hook: Hook, cause: u64) {
        self.update_breaker(hook, |breaker| breaker.record_success(cause));
    }

    /// Resets the hook's circuit breaker.
    pub fn reset_breaker(&self, hook: Hook) {
        self.update_breaker(hook, |breaker| *breaker = CircuitBreaker::default());
    }

    fn update_breaker(&self, hook: Hook, change: impl FnOnce(&mut CircuitBreaker)) {
        let breaker = &mut lock(&self.inner).breakers[hook as usize];
        change(breaker);
        self.is_failing[hook as usize].store(!breaker.is_empty(), Relaxed);
    }

    /// Forgets old failures, so that an idle extension is not reported as down.
    pub fn expire_failures(&self, now_ms: u64) {
        Hook::ALL
            .iter()
            .for_each(|hook| self.update_breaker(*hook, |breaker| breaker.expire(now_ms)));
    }

    pub(crate) fn record_failure(
        &self,
        now_ms: u64,
        event: &Event,
        why: &str,
        may_pause: bool,
    ) -> Option<Duration> {
        let (hook, mut notes) = (event.hook() as usize, lock(&self.inner));
        self.is_failing[hook].store(true, Relaxed);
        notes.failures += 1;
        let (message, at) = (one_line(why.as_bytes(), LINE_BYTES_MAX), now_ms / 1_000);
        notes.last_error = Some(IntegrationError { message, at: at.cast_signed() });
        notes.breakers[hook].record_failure(now_ms, cause_hash(event), may_pause)
    }

    /// Stores a log line and returns its redacted form; `None` if it is dropped.
    pub(crate) fn log(
        &self,
        now_ms: u64,
        broker: &str,
        level: ExtensionLevel,
        text: &Sensitive,
    ) -> Option<ExtensionLine> {
        let mut notes = lock(&self.inner);
        if now_ms >= notes.window.0 {
            notes.window = (now_ms + WINDOW_MILLIS, 0);
        }
        notes.window.1 = notes.window.1.saturating_add(1);
        notes.dropped += u64::from(notes.window.1 > WINDOW_LINES_MAX);
        let (level, text) = match notes.window.1.saturating_sub(WINDOW_LINES_MAX) {
            0 => (level, text.map(|text| one_line(text.as_bytes(), LINE_BYTES_MAX))),
            1 => (
                ExtensionLevel::Warning,
                format!("more than {WINDOW_LINES_MAX} lines in 10 s: further lines are dropped")
                    .into(),
            ),
            _ => return None,
        };
        let (at_ms, broker) = (now_ms.cast_signed(), broker.into());
        let line = ExtensionLine { at_ms, broker, level, text: text.to_string() };
        notes.lines.truncate(ExtensionTally::LINES_MAX - 1);
        notes.lines.push_front(ExtensionLine { text: text.reveal().into(), ..line.clone() });
        Some(line)
    }

    pub(crate) fn is_new_hint(&self, now_ms: u64, text: &str) -> bool {
        let (minute, hints) = &mut lock(&self.inner).hints;
        if std::mem::replace(minute, now_ms / 60_000) != now_ms / 60_000 {
            hints.clear();
        }
        let is_new = hints.len() < HINTS_MAX && !hints.iter().any(|hint| hint == text);
        hints.extend(is_new.then(|| text.to_owned()));
        is_new
    }

    /// Updates a custom metric. A new metric starts at 0.
    pub(crate) fn update_metric(
        &self,
        name: &[u8],
        change: impl Fn(i64) -> i64,
    ) -> Result<(), String> {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.-".contains(byte);
        if !(1..=METRIC_NAME_BYTES_MAX).contains(&name.len()) || !name.iter().all(is_plain) {
            return Err(format!(
                "a metric name must be 1 to {METRIC_NAME_BYTES_MAX} letters, digits, _, . or -"
            ));
        }
        let (name, metrics) = (String::from_utf8_lossy(name), &mut lock(&self.inner).metrics);
        if let Some(value) = metrics.get_mut(&*name) {
            *value = change(*value);
        } else if metrics.len() < METRICS_MAX {
            metrics.insert(name.into_owned(), change(0));
        } else {
            return Err(format!(
                "an extension can have at most {METRICS_MAX} metrics: use fewer names"
            ));
        }
        Ok(())
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Store> {
        lock(&self.store)
    }

    /// The latest failure, which is retained after recovery.
    pub fn last_error(&self) -> Option<IntegrationError> {
        lock(&self.inner).last_error.clone()
    }

    /// The counters, without the module's digest and hooks.
    pub fn stats(&self, with_log: bool) -> ExtensionTally {
        let sum = |one: fn(&Stripe) -> &AtomicU64| {
            self.stripes.iter().map(|stripe| one(stripe).load(Relaxed)).fold(0, u64::wrapping_add)
        };
        let store_bytes = self.store().bytes() as u64;
        let notes = lock(&self.inner);
        ExtensionTally {
            is_paused: notes.breakers.iter().any(CircuitBreaker::is_down),
            calls: sum(|it| &it.calls),
            refusals: sum(|it| &it.refusals),
            failures: notes.failures,
            skipped: notes.skipped,
            micros: sum(|it| &it.nanos) / 1_000,
            fuel: sum(|it| &it.fuel),
            store_bytes,
            metrics: notes.metrics.clone(),
            log: notes.lines.iter().filter(|_| with_log).cloned().collect(),
            log_dropped: notes.dropped,
            ..ExtensionTally::default()
        }
    }
}
