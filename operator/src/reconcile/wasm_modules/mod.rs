//! Fetches and dry-runs the WebAssembly modules of a cluster's extensions. IO.
//!
//! This runs in the background, so it never delays an ACL edit. A reconcile only compares each
//! extension's module request with the previous one, and collects the result.

mod download;
mod dry_run;
mod registry;

use std::cell::RefCell;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use broker_backoff::Backoff;
use broker_config::FileVersion;
use operator_core::kinds::extension::{DIGEST_MISMATCH, FETCH_FAILED, MODULE_PENDING};
use operator_core::kinds::{FindModule, Module, ModuleCache, ModuleRequest, Source};
use operator_core::policy::{Problem, ProblemReason};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::background::BackgroundTask;

/// The number of concurrent module fetches per cluster.
const AT_ONCE: usize = 2;
/// The retry backoff for one module.
const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(5));

/// The modules of one cluster.
pub(crate) struct Modules {
    /// By the extension's name.
    slots: HashMap<String, Slot>,
    /// The directory of each extension's manifest. Empty on Kubernetes.
    pub(crate) directories: HashMap<String, PathBuf>,
    permits: Arc<Semaphore>,
    /// Notified when an attempt completes.
    pub(crate) wake: Arc<Notify>,
}

/// The version of a module's file.
type Stamp = Option<FileVersion>;

/// One extension's module request and its result.
struct Slot {
    request: Arc<ModuleRequest>,
    stamp: Stamp,
    outcome: Result<Module, Problem>,
    attempt: BackgroundTask<Result<Module, Problem>>,
    backoff: Backoff,
    /// When the next attempt is due; `None` if the outcome is final.
    due_at: Option<Instant>,
    /// Whether the current reconcile has requested it.
    is_wanted: bool,
}

impl Slot {
    fn new(order: ModuleRequest, stamp: Stamp) -> Self {
        let doing =
            if order.is_remote() { "fetched as soon as a broker is serving" } else { "checked" };
        Self {
            request: Arc::new(order),
            stamp,
            outcome: Err(problem(MODULE_PENDING, &format!("it is being {doing}"))),
            attempt: BackgroundTask::default(),
            backoff: RETRIES,
            due_at: Some(Instant::now()),
            is_wanted: true,
        }
    }

    fn is_due(&self) -> bool {
        self.due_at.is_some_and(|at| at <= Instant::now())
    }

    fn finish_attempt(&mut self, outcome: Result<Module, Problem>) {
        let may_pass = |it: &Problem| {
            matches!(it.reason, FETCH_FAILED | DIGEST_MISMATCH | ProblemReason::LimitReached)
        };
        let is_retried = outcome.as_ref().is_err_and(may_pass);
        self.due_at = is_retried.then(|| Instant::now() + self.backoff.next_delay());
        self.outcome = outcome;
    }
}

impl Modules {
    pub(crate) fn new(wake: Arc<Notify>) -> Self {
        let permits = Arc::new(Semaphore::new(AT_ONCE));
        Self { slots: HashMap::new(), directories: HashMap::new(), permits, wake }
    }

    /// Lets `read` request modules, then drops all other requests and their attempts.
    pub(crate) fn track_requests<T>(
        &mut self,
        stock: &ModuleCache,
        read: impl FnOnce(FindModule<'_>) -> T,
    ) -> T {
        let shared = RefCell::new(&mut *self);
        let result = read(&|order: ModuleRequest| shared.borrow_mut().find(order, stock));
        self.slots.retain(|_, slot| std::mem::take(&mut slot.is_wanted));
        result
    }

    /// Whether [`Self::track_requests`] has work although no object has changed.
    pub(crate) fn is_due(&self) -> bool {
        self.slots.values().any(|slot| slot.is_due() || slot.stamp != self.stamp(&slot.request))
    }

    fn find(&mut self, order: ModuleRequest, stock: &ModuleCache) -> Result<Module, Problem> {
        let (name, stamp) = (order.spec.name.clone(), self.stamp(&order));
        let mut slot = match self.slots.remove(&name) {
            Some(slot) if *slot.request == order && slot.stamp == stamp => slot,
            _ => Slot::new(order, stamp),
        };
        if let Some(outcome) = slot.attempt.take_result() {
            let coming = Vec::from_iter(self.slots.values().flat_map(|other| &other.outcome));
            slot.finish_attempt(
                outcome.and_then(|module| stock.admit_module(&name, module, &coming)),
            );
        }
        // After a start, the brokers may have the module already.
        let may_begin = stock.is_complete || !slot.request.is_remote();
        if may_begin && slot.is_due() && slot.attempt.is_idle() {
            let (order, held) =
                (Arc::clone(&slot.request), stock.cached_module(&slot.request).cloned());
            let work =
                dry_run::fetch_and_validate(order, held, self.directories.get(&name).cloned());
            slot.attempt.start(&self.permits, &self.wake, work);
        }
        slot.is_wanted = true;
        let outcome = slot.outcome.clone();
        self.slots.insert(name, slot);
        outcome
    }

    fn stamp(&self, order: &ModuleRequest) -> Stamp {
        let Source::File(file) = &order.source else { return None };
        let found = std::fs::metadata(self.directories.get(&order.spec.name)?.join(file)).ok()?;
        Some(FileVersion::from_metadata(&found))
    }
}

fn problem(reason: ProblemReason, message: &str) -> Problem {
    Problem { reason, message: format!("spec.module: {message}") }
}

fn failed(message: impl AsRef<str>) -> Problem {
    problem(FETCH_FAILED, message.as_ref())
}
