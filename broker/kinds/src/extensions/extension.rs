//! One loaded version of an extension: its instance pool and the execution of calls.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use broker_config::OnHookFailure;
use broker_core::feed::Publication;
use broker_core::hook_retry::FailureKind;
use broker_extension::{
    CallOutcome, Event, Field, Guest, Hook, HookOutput, Hooks, Program, RetriedBy, Setup, Step,
};
use broker_process::critical_tasks::panic_message;
use broker_process::poison_free_lock::lock;
use broker_redact::Sensitive;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::dead_letters::PoisonTracker;
use super::http_client::HttpClient;
use super::memory_budget::CacheCharge;
use super::publisher::PublishError;
use super::shared_runtime::{Instances, Platform};

/// The fuel per time slice, and the limit for a call on a worker: about 0.1 ms.
pub(super) const SLICE_FUEL: u64 = 100_000;
/// Maximum calls waiting for an instance. Further calls are skipped.
const WAITING_MAX: usize = 100_000;
/// With `onFailure: Continue`, how long a client without failures waits for an instance.
const PATIENCE: Duration = Duration::from_secs(30);
/// The name prefix of an extension's queue and identity provider.
pub(super) const PREFIX: &str = "extension/";

/// Messages that extensions have asked to publish.
pub(super) type DeferredMessages = Vec<(Arc<Extension>, Vec<Publication>)>;

/// The outcome of a hook call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The hook returned a result.
    Answered(HookOutput),
    /// The call failed. A retry may succeed.
    Failed(FailureKind),
    /// The extension is paused, not loaded, busy or partitioned. A retry may succeed.
    Unavailable,
    /// The hook keeps failing on this message, which ends as a dead letter.
    Poison,
}

pub struct Extension {
    pub(super) setup: Arc<Setup>,
    pub(super) hooks: Hooks,
    /// The module and its SHA-256. `None` in a placeholder for a module that failed to load.
    pub(super) program: Option<(Arc<dyn Program>, String)>,
    pub(super) platform: Arc<Platform>,
    pub(super) instances: Instances,
    /// One permit per allowed instance.
    slots: Arc<Semaphore>,
    waiting: Semaphore,
    /// The half of the instances that clients with recent failures may use.
    failing_slots: Semaphore,
    idle: Mutex<Vec<(Guest, CacheCharge)>>,
    pub(super) suspects: [PoisonTracker; Hook::ALL.len()],
    web: HttpClient,
}

/// A borrowed instance. Dropping it returns it to the pool, unless it is unusable.
pub(super) struct Lease {
    guest: Option<Guest>,
    charge: CacheCharge,
    /// Whether a web service has failed during the current call; `None` without a request.
    has_service_failed: Option<bool>,
    extension: Arc<Extension>,
    _slot: OwnedSemaphorePermit,
}

/// An admitted call and its progress.
pub(super) struct StartedCall {
    at: Instant,
    /// The keys under which earlier failures of the client and of the message are recorded.
    keys: [Option<u64>; 2],
    pub(super) running: Option<(Lease, Step)>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.is_reusable() {
            let charge =
                std::mem::replace(&mut self.charge, self.extension.platform.memory.new_charge());
            lock(&self.extension.idle).extend(self.guest.take().map(|guest| (guest, charge)));
        }
    }
}

impl Lease {
    /// As [`Guest::advance`]. A panic of the interpreter ends only this call.
    #[inline]
    pub(super) fn advance(&mut self, event: &mut Box<Event>, fuel: u64) -> Step {
        let why = match self
            .guest
            .as_mut()
            .map(|it| catch_unwind(AssertUnwindSafe(|| it.advance(event, fuel))))
        {
            Some(Ok(step)) => return step,
            Some(Err(panic)) => format!("the interpreter panicked: {}", panic_message(&*panic)),
            None => "no instance is available".to_owned(),
        };
        if let Some(guest) = self.guest.take() {
            guest.abandon(event);
        }
        Step::Ended(CallOutcome { result: Err(why.into()), side_effects: Vec::new() })
    }

    /// Whether the instance can run another call, and fits in the memory budget meanwhile.
    #[inline]
    pub(super) fn is_reusable(&mut self) -> bool {
        let memory = &self.extension.platform.memory;
        self.guest
            .as_ref()
            .is_some_and(|it| it.is_ready() && memory.charge(&mut self.charge, it.memory_bytes()))
    }

    pub(super) fn fuel(&self) -> u64 {
        self.guest.as_ref().map_or(0, Guest::fuel)
    }
}

impl Extension {
    pub(super) fn new(
        setup: Setup,
        hooks: Hooks,
        program: Option<(Arc<dyn Program>, String)>,
        platform: &Arc<Platform>,
        instances: Instances,
    ) -> Arc<Self> {
        Arc::new(Self {
            setup: Arc::new(setup),
            hooks,
            program,
            platform: Arc::clone(platform),
            instances,
            slots: Arc::new(Semaphore::new(instances.total)),
            waiting: Semaphore::new(WAITING_MAX),
            failing_slots: Semaphore::new((instances.pooled / 2).max(1)),
            idle: Mutex::default(),
            suspects: Default::default(),
            web: HttpClient::default(),
        })
    }

    pub fn name(&self) -> &str {
        &self.setup.spec.name
    }

    /// The extension's name as an identity provider.
    pub fn provider_name(&self) -> String {
        format!("{PREFIX}{}", self.name())
    }

    pub const fn has_hook(&self, hook: Hook) -> bool {
        self.hooks.has(hook)
    }

    /// Whether the event is for this extension.
    #[inline]
    pub(super) fn applies_to(&self, event: &Event) -> bool {
        let hook = event.hook();
        let sees = |topic: &str| self.setup.hook_applies_to(hook, topic);
        if !self.has_hook(hook) || hook.has_message() && !event.text(Field::Topic).is_some_and(sees)
        {
            return false;
        }
        let is_own = event.author.as_deref() == Some(self.name());
        if is_own {
            self.setup.log_hint(
                "the extension publishes to its own topics. These messages skip its publish hook \
                 to avoid a loop: narrow its topics",
            );
        }
        !is_own
    }

    /// Whether a call may begin.
    #[inline]
    pub(super) fn admit_call(&self, event: &Event) -> Option<StartedCall> {
        let journal = &self.setup.shared_state;
        if self.program.is_none() {
            journal.count_skipped();
            return None;
        }
        let keys = [journal.failure_key(event), self.suspects[event.hook() as usize].key(event)];
        let is_paused = keys[0].is_some()
            && !self.is_retried(event)
            && !journal.admit(self.setup.now_ms(), event);
        (!is_paused).then(|| StartedCall { at: Instant::now(), keys, running: None })
    }

    /// Whether the broker repeats a failed call with a backoff, which replaces the circuit breaker.
    pub(super) fn is_retried(&self, event: &Event) -> bool {
        event.retried_by != RetriedBy::Client && self.setup.spec.on_failure == OnHookFailure::Refuse
    }

    /// Forgets old failures, and drops an idle instance if memory is short.
    pub(super) fn clean_up(&self) {
        self.setup.shared_state.expire_failures(self.setup.now_ms());
        self.suspects.iter().for_each(|it| it.expire(self.platform.env.raft.now()));
        if self.platform.memory.is_under_pressure()
            && let Some(idle) = lock(&self.idle).pop()
        {
            // The allocator reuses memory sooner if the allocating thread frees it.
            self.platform.threads.spawn(async { drop(idle) });
        }
    }

    /// Borrows a running instance, if one is idle and no other call is waiting.
    pub(super) fn try_lease(self: &Arc<Self>) -> Option<Lease> {
        let slot = Arc::clone(&self.slots).try_acquire_owned().ok()?;
        Some(self.lease(slot)).filter(|lease| lease.guest.is_some())
    }

    /// The lease may have no instance yet.
    fn lease(self: &Arc<Self>, slot: OwnedSemaphorePermit) -> Lease {
        let (guest, charge) = lock(&self.idle).pop().unzip();
        let charge = charge.unwrap_or_else(|| self.platform.memory.new_charge());
        Lease { guest, charge, has_service_failed: None, extension: Arc::clone(self), _slot: slot }
    }

    /// Waits within the time limit for memory, and for an instance unless the call is `running`.
    async fn acquire(
        self: &Arc<Self>,
        running: Option<(Lease, Step)>,
        is_failing: bool,
    ) -> Option<(Lease, Step, impl Sized)> {
        let _place = self.waiting.try_acquire().ok()?;
        let acquire = async {
            let is_failing = is_failing && running.is_none();
            let share = match is_failing {
                true => self.failing_slots.acquire().await.ok(),
                false => None,
            };
            let (lease, step) = match running {
                Some(running) => running,
                None => (
                    self.lease(Arc::clone(&self.slots).acquire_owned().await.ok()?),
                    Step::Needs(0),
                ),
            };
            let memory = match step {
                Step::Ended(_) => None,
                _ => Some(
                    self.platform
                        .memory
                        .reserve(self.setup.spec.limits.memory_bytes, is_failing)
                        .await,
                ),
            };
            Some((lease, step, (share, memory)))
        };
        // A skipped call would let the message pass unchecked because of other clients.
        let is_patient = !is_failing && self.continues_chain(&Outcome::Unavailable);
        timeout(if is_patient { self.timeout().max(PATIENCE) } else { self.timeout() }, acquire)
            .await
            .ok()?
    }

    /// Starts an instance, unless the lease has one.
    async fn ensure_instance(&self, lease: &mut Lease) -> Result<(), Sensitive> {
        if let (None, Some((program, _))) = (&lease.guest, &self.program) {
            lease.guest = Some(Guest::new(&**program, Arc::clone(&self.setup))?);
            self.run_to_completion(lease, &mut Event::new(Hook::Start), Step::Needs(0))
                .await
                .result?;
        }
        Ok(())
    }

    /// Starts the first instance.
    pub(super) async fn start(self: Arc<Self>) -> Result<Arc<Self>, String> {
        // Versions start one at a time, and must not wait for the calls of a hung predecessor.
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        let mut lease = self.lease(slot.map_err(|_| "no instance is available")?);
        let started = timeout(self.timeout(), self.ensure_instance(&mut lease)).await;
        let Err(why) = started.unwrap_or_else(|_| Err(self.timeout_error(Hook::Start))) else {
            return Ok(self);
        };
        if why.is_redacted() {
            self.setup.log_hint(why.clone());
        }
        Err(why.to_string())
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.setup.spec.limits.timeout_ms.into())
    }

    /// Runs a call to completion, yielding between time slices.
    async fn run_to_completion(
        &self,
        lease: &mut Lease,
        event: &mut Box<Event>,
        mut step: Step,
    ) -> CallOutcome {
        loop {
            let fuel = match step {
                Step::Ended(ending) => return ending,
                Step::Needs(0) => 0,
                Step::Needs(fuel) => {
                    tokio::task::yield_now().await;
                    fuel
                }
                Step::Requests(request) => {
                    let response = self.web.fetch(&self.setup.spec, &request).await;
                    *lease.has_service_failed.get_or_insert(false) |= !response
                        .as_ref()
                        .is_ok_and(|it| matches!(it.status.as_u16(), 200..=400 | 413 | 422));
                    if let Some(guest) = &mut lease.guest {
                        guest.respond(*request, response);
                    }
                    0
                }
            };
            step = lease.advance(event, fuel.max(SLICE_FUEL));
        }
    }

    /// Runs or resumes a call on the `extension` threads, then performs its requested actions.
    pub(super) async fn call(
        self: &Arc<Self>,
        event: &mut Box<Event>,
        begun: Option<StartedCall>,
        deferred: Option<&mut DeferredMessages>,
    ) -> Outcome {
        let Some(mut begun) = begun.or_else(|| self.admit_call(event)) else {
            return Outcome::Unavailable;
        };
        let (is_new, is_failing) =
            (begun.running.is_none(), self.setup.shared_state.has_failed(event));
        let Some((mut lease, step, permits)) = self.acquire(begun.running.take(), is_failing).await
        else {
            event.rollback();
            if !is_failing && self.continues_chain(&Outcome::Unavailable) {
                self.setup.shared_state.deprioritize_client(self.setup.now_ms(), event);
            }
            // Contention is not this call's fault, so it does not count towards a pause.
            self.setup.shared_state.count_skipped();
            self.setup.log_hint(
                "calls are skipped because no instance is free in time: make the extension faster, \
                 or raise its concurrency",
            );
            return Outcome::Unavailable;
        };
        if is_new {
            begun.at = Instant::now();
        }
        let run = async {
            self.ensure_instance(&mut lease).await?;
            Ok(self.run_to_completion(&mut lease, event, step).await)
        };
        let ending = timeout(self.timeout(), run)
            .await
            .unwrap_or_else(|_| Err(self.timeout_error(event.hook())));
        // Release the instance before waiting, as its messages may pass through other extensions.
        let (fuel, is_external) =
            (lease.fuel(), lease.has_service_failed == Some(true) || ending.is_err());
        if lease.has_service_failed.is_some() && !is_external {
            self.suspects[event.hook() as usize].record_response();
        }
        drop((lease, permits));
        let mut kind = Some(if is_external { FailureKind::External } else { FailureKind::Module });
        let result = match ending {
            Ok(CallOutcome { result, side_effects }) => {
                let late = |_| {
                    Err(PublishError { why: self.timeout_error(event.hook()), is_transient: true })
                };
                let acted =
                    timeout(self.timeout(), self.apply_side_effects(event, side_effects, deferred))
                        .await
                        .unwrap_or_else(late);
                // Backpressure says nothing about the message.
                kind.take_if(|_| acted.as_ref().is_err_and(|it| it.is_transient));
                acted.map_err(|it| it.why).and(result)
            }
            Err(why) => Err(why),
        };
        if result.is_ok() {
            event.commit()
        } else {
            event.rollback()
        }
        let why = result.as_ref().err().filter(|_| self.is_retried(event)).cloned();
        match (self.record_call(0, event, (&begun, fuel), result, kind), why) {
            (Outcome::Failed(kind), Some(why)) => {
                self.retry_or_dead_letter(event, kind, &why).await
            }
            (outcome, _) => outcome,
        }
    }

    pub(super) fn timeout_error(&self, hook: Hook) -> Sensitive {
        let millis = self.setup.spec.limits.timeout_ms;
        format!(
            "{hook} failed: timed out after {millis} ms: make it faster, or raise its time limit"
        )
        .into()
    }

    /// Records a call's duration, fuel use and result. A failure without a `kind` is the broker's own.
    #[inline]
    pub(super) fn record_call(
        &self,
        stripe: usize,
        event: &Event,
        (call, fuel): (&StartedCall, u64),
        answer: Result<HookOutput, Sensitive>,
        kind: Option<FailureKind>,
    ) -> Outcome {
        let (journal, is_refusal) =
            (&self.setup.shared_state, matches!(answer, Ok(HookOutput::Refuse(..))));
        journal.count_call(stripe, call.at.elapsed().as_nanos() as u64, fuel, is_refusal);
        match answer {
            Ok(answer) => {
                if let Some(cause) = call.keys[0] {
                    journal.record_success(event.hook(), cause);
                }
                self.suspects[event.hook() as usize].record_success(call.keys[1]);
                Outcome::Answered(answer)
            }
            Err(why) => {
                // Bad payloads must not pause a topic that the messages of other devices share.
                let is_shared =
                    event.hook() == Hook::Deliver || event.retried_by != RetriedBy::Client;
                let is_exempt =
                    self.is_retried(event) || is_shared && kind == Some(FailureKind::Module);
                self.setup.record_failure(event, &why, !is_exempt);
                kind.map_or(Outcome::Unavailable, Outcome::Failed)
            }
        }
    }

    /// Whether the chain continues after this outcome.
    #[inline]
    pub(super) fn continues_chain(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Answered(answer) => matches!(answer, HookOutput::Pass),
            _ => self.setup.spec.on_failure == OnHookFailure::Continue,
        }
    }
}
