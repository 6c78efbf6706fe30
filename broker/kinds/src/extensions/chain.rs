//! Runs an event through the chain of extensions. It starts on the caller's thread, and moves to
//! the `extension` threads at the first call that cannot finish immediately.

use std::sync::Arc;

use broker_core::hook_retry::FailureKind;
use broker_core::hooks::HookResult;
use broker_core::types::Millis;
use broker_extension::{CallOutcome, Event, Hook, RetriedBy, Step};
use tokio::task::unconstrained;

use super::extension::{DeferredMessages, Extension, Lease, Outcome, SLICE_FUEL, StartedCall};
use super::hook_result::{hook_result, stopped_result};
use super::shared_runtime::Platform;

/// The overhead of a call in steps, excluding fuel. Moving to another thread costs more.
const CALL_STEPS: u64 = 200;
const LEAVING_STEPS: u64 = 5_000;

/// The extension that stopped the chain, and its outcome. `None`: all passed the event.
pub type Conclusion = Option<(Arc<Extension>, Outcome)>;

/// Extensions, by order and name.
#[derive(Clone)]
pub(super) struct Chain {
    pub(super) extensions: Arc<[Arc<Extension>]>,
    pub(super) platform: Arc<Platform>,
}

/// The unfinished part of a chain run.
pub(super) struct Job {
    chain: Chain,
    event: Box<Event>,
    cursor: Cursor,
    /// The extension whose call has been admitted.
    started_call: Option<(usize, StartedCall)>,
}

/// A position in a chain. Each extension runs at most once.
#[derive(Default)]
pub(super) struct Cursor {
    next: usize,
    /// Earlier extensions that did not match. They still run if the message moves to their topics.
    skipped: Vec<usize>,
}

impl Cursor {
    #[inline]
    pub(super) fn advance(&mut self, chain: &Chain, event: &Event) -> Option<usize> {
        let takes = |at: &usize| chain.extensions[*at].applies_to(event);
        if event.editor.is_some()
            && let Some(found) = self.skipped.iter().position(takes)
        {
            return Some(self.skipped.remove(found));
        }
        let found = (self.next..chain.extensions.len()).find(takes)?;
        self.skipped.extend(self.next..found);
        self.next = found + 1;
        Some(found)
    }
}

/// Runs a chain on one thread. If memory allows, it caches an instance per extension, so that short
/// calls take no lock.
pub(super) struct Runner {
    pub(super) chain: Chain,
    pub(super) event: Box<Event>,
    leases: Vec<Option<Lease>>,
    cursor: Cursor,
    /// This thread's index in the striped counters.
    stripe: usize,
}

impl Chain {
    pub(super) fn has_hook(&self, hook: Hook) -> bool {
        self.extensions.iter().any(|extension| extension.has_hook(hook))
    }

    /// Narrows the chain to the named extension, if any.
    pub(super) fn narrow_to(&self, name: Option<&str>) -> Self {
        let named = self.extensions.iter().filter(|it| name.is_none_or(|name| it.name() == name));
        Self { extensions: named.cloned().collect(), platform: Arc::clone(&self.platform) }
    }

    /// Runs the whole chain from any thread. Dropping the future does not cancel a call.
    pub(super) async fn call_all(self, event: Box<Event>) -> (Box<Event>, Conclusion) {
        let (threads, hook) = (self.platform.threads.clone(), event.hook());
        let first = self.extensions.first().cloned();
        let asked = threads
            .spawn(
                Job { chain: self, event, cursor: Cursor::default(), started_call: None }
                    .finish(None),
            )
            .await;
        asked.unwrap_or_else(|_| (Event::new(hook), first.zip(Some(Outcome::Unavailable))))
    }
}

impl Job {
    /// Runs on the `extension` threads.
    pub(super) async fn finish(
        self,
        mut deferred: Option<&mut DeferredMessages>,
    ) -> (Box<Event>, Conclusion) {
        let Self { chain, mut event, mut cursor, started_call } = self;
        let (mut first, mut started_call) = started_call.unzip();
        while let Some(at) = first.take().or_else(|| cursor.advance(&chain, &event)) {
            let extension = &chain.extensions[at];
            let outcome =
                extension.call(&mut event, started_call.take(), deferred.as_deref_mut()).await;
            if !extension.continues_chain(&outcome) {
                return (event, Some((Arc::clone(extension), outcome)));
            }
        }
        (event, None)
    }
}

impl Runner {
    pub(super) fn new(chain: Chain, stripe: usize) -> Self {
        let leases = chain.extensions.iter().map(|_| None).collect();
        Self { chain, event: Event::new(Hook::Publish), leases, cursor: Cursor::default(), stripe }
    }

    /// Runs the chain for a thread other than a worker. A short call is ready immediately.
    pub(super) async fn run(&mut self, now: Millis) -> HookResult {
        let (hook, begun) = (self.event.hook(), self.run_inline(false, &mut 0));
        // Any number of threads run this, so cached instances could make them block each other.
        self.leases.fill_with(|| None);
        let finished = match begun {
            Ok(conclusion) => return hook_result(&self.event, conclusion, now),
            Err(job) => unconstrained(self.chain.platform.threads.spawn(job.finish(None))).await,
        };
        match finished {
            Ok((event, conclusion)) => hook_result(&event, conclusion, now),
            Err(_) => stopped_result("", hook, Outcome::Unavailable),
        }
    }

    /// Runs short calls inline, and adds their work to `steps`. Runs none if the validation budget
    /// is spent (`is_over_budget`).
    ///
    /// # Errors
    /// The unfinished job, which owns the event.
    #[inline]
    pub(super) fn run_inline(
        &mut self,
        is_over_budget: bool,
        steps: &mut u64,
    ) -> Result<Conclusion, Box<Job>> {
        if self.event.retried_by != RetriedBy::Client && self.leases.len() > 1 {
            self.event.save_input();
        }
        self.cursor.next = 0;
        self.cursor.skipped.clear();
        while let Some(at) = self.cursor.advance(&self.chain, &self.event) {
            let extension = &self.chain.extensions[at];
            *steps += CALL_STEPS;
            let outcome = match extension.admit_call(&self.event) {
                None => Outcome::Unavailable,
                Some(mut started_call) => {
                    let kept = &mut self.leases[at];
                    // A client with recent failures waits for its share of the instances.
                    let is_over_budget =
                        is_over_budget || extension.setup.shared_state.has_failed(&self.event);
                    if kept.is_none() && !is_over_budget {
                        *kept = extension.try_lease();
                    }
                    let run = kept.as_mut().filter(|_| !is_over_budget);
                    let run = run.map(|it| (it.advance(&mut self.event, SLICE_FUEL), it.fuel()));
                    *steps += run.as_ref().map_or(0, |(_, fuel)| *fuel);
                    match run {
                        Some((Step::Ended(CallOutcome { result, side_effects }), fuel))
                            if side_effects.is_empty()
                                && (result.is_ok() || !extension.is_retried(&self.event)) =>
                        {
                            let may_keep = extension.instances.workers_keep;
                            kept.take_if(|lease| !may_keep || !lease.is_reusable());
                            extension.record_call(
                                self.stripe,
                                &self.event,
                                (&started_call, fuel),
                                result,
                                Some(FailureKind::Module),
                            )
                        }
                        run => {
                            started_call.running =
                                run.and_then(|(step, _)| Some((kept.take()?, step)));
                            *steps += LEAVING_STEPS;
                            let event =
                                std::mem::replace(&mut self.event, Event::new(Hook::Publish));
                            let (chain, started_call) =
                                (self.chain.clone(), Some((at, started_call)));
                            let cursor = std::mem::take(&mut self.cursor);
                            return Err(Box::new(Job { chain, event, cursor, started_call }));
                        }
                    }
                }
            };
            if !extension.continues_chain(&outcome) {
                return Ok(Some((Arc::clone(extension), outcome)));
            }
        }
        Ok(None)
    }
}
