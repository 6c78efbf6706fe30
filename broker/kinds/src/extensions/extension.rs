//! One loaded version of an extension: its instance pool and the execution of calls.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use broker_config::OnHookFailure;
use broker_core::feed::{Publication, Stamp};
use broker_core::types::Millis;
use broker_extension::{
    CallOutcome, Event, Field, Guest, Hook, HookOutput, Hooks, Program, Setup, SideEffect, Step,
};
use broker_process::critical_tasks::panic_message;
use broker_process::poison_free_lock::lock;
use broker_redact::Sensitive;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use super::hook_result::message_of;
use super::http_client::HttpClient;
use super::publisher::PublishError;
use super::shared_runtime::Platform;
use crate::queue_consumer::loop_guard;

/// The fuel per time slice, and the limit for a call on a worker: about 0.1 ms.
pub(super) const SLICE_FUEL: u64 = 100_000;
/// Maximum calls waiting for an instance. Further calls are skipped.
const WAITING_MAX: usize = 100_000;
/// The name prefix of an extension's queue and identity provider.
pub(super) const PREFIX: &str = "extension/";

/// Messages that extensions have asked to publish.
pub(super) type DeferredMessages = Vec<(Arc<Extension>, Vec<Publication>)>;

/// The outcome of a hook call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The hook returned a result.
    Answered(HookOutput),
    /// The hook failed on this particular event.
    Failed,
    /// The extension is paused, not loaded, timed out or partitioned. A retry may succeed.
    Unavailable,
}

pub struct Extension {
    pub(super) setup: Arc<Setup>,
    pub(super) hooks: Hooks,
    /// The module and its SHA-256. `None` in a placeholder for a module that failed to load.
    pub(super) program: Option<(Arc<dyn Program>, String)>,
    pub(super) platform: Arc<Platform>,
    /// One permit per allowed instance.
    slots: Arc<Semaphore>,
    waiting: Semaphore,
    idle: Mutex<Vec<Guest>>,
    web: HttpClient,
}

/// A borrowed instance. Dropping it returns it to the pool, unless it is unusable.
pub(super) struct Lease {
    guest: Option<Guest>,
    extension: Arc<Extension>,
    _slot: OwnedSemaphorePermit,
}

/// An admitted call and its progress.
pub(super) struct StartedCall {
    pub(super) at: Instant,
    pub(super) running: Option<(Lease, Step)>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        lock(&self.extension.idle).extend(self.guest.take().filter(Guest::is_ready));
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
        Step::Ended(CallOutcome { answer: Err(why.into()), deeds: Vec::new() })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.guest.as_ref().is_some_and(Guest::is_ready)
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
        instances: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            setup: Arc::new(setup),
            hooks,
            program,
            platform: Arc::clone(platform),
            slots: Arc::new(Semaphore::new(instances)),
            waiting: Semaphore::new(WAITING_MAX),
            idle: Mutex::default(),
            web: HttpClient::default(),
        })
    }

    pub fn name(&self) -> &str {
        &self.setup.spec.name
    }

    /// The extension's name as an identity provider.
    pub fn source(&self) -> String {
        format!("{PREFIX}{}", self.name())
    }

    pub const fn has(&self, hook: Hook) -> bool {
        self.hooks.has(hook)
    }

    /// Whether the event is for this extension.
    #[inline]
    pub(super) fn takes(&self, event: &Event) -> bool {
        let hook = event.hook();
        if !self.has(hook)
            || hook.has_message() && !event.text(Field::Topic).is_some_and(|it| self.setup.sees(it))
        {
            return false;
        }
        let is_own = event.author.as_deref() == Some(self.name());
        if is_own {
            self.setup.hint(
                "the extension publishes to its own topics. These messages skip its publish hook \
                 to avoid a loop: narrow its topics",
            );
        }
        !is_own
    }

    /// Whether a call may begin.
    #[inline]
    pub(super) fn admit(&self, event: &Event) -> Option<StartedCall> {
        let journal = &self.setup.journal;
        if self.program.is_none() {
            journal.skip();
            return None;
        }
        let is_paused =
            journal.is_failing(event.hook()) && !journal.admit(self.setup.now_ms(), event);
        (!is_paused).then(|| StartedCall { at: Instant::now(), running: None })
    }

    /// Borrows a running instance, if one is idle and no other call is waiting.
    pub(super) fn try_lease(self: &Arc<Self>) -> Option<Lease> {
        let slot = Arc::clone(&self.slots).try_acquire_owned().ok()?;
        let guest = Some(lock(&self.idle).pop()?);
        Some(Lease { guest, extension: Arc::clone(self), _slot: slot })
    }

    /// Waits for an instance permit within the time limit. The lease may have no instance yet.
    async fn lease(self: &Arc<Self>) -> Option<Lease> {
        let _place = self.waiting.try_acquire().ok()?;
        let slot =
            timeout(self.timeout(), Arc::clone(&self.slots).acquire_owned()).await.ok()?.ok()?;
        Some(Lease { guest: lock(&self.idle).pop(), extension: Arc::clone(self), _slot: slot })
    }

    /// Starts an instance, unless the lease has one.
    async fn fill(&self, lease: &mut Lease) -> Result<(), Sensitive> {
        if let (None, Some((program, _))) = (&lease.guest, &self.program) {
            lease.guest = Some(Guest::new(&**program, Arc::clone(&self.setup))?);
            self.drive(lease, &mut Event::new(Hook::Start), Step::Needs(0)).await.answer?;
        }
        Ok(())
    }

    /// Starts the first instance.
    pub(super) async fn start(self: Arc<Self>) -> Result<Arc<Self>, String> {
        let mut lease = self.lease().await.ok_or("no instance is available")?;
        let started = timeout(self.timeout(), self.fill(&mut lease)).await;
        let Err(why) = started.unwrap_or_else(|_| Err(self.late(Hook::Start))) else {
            return Ok(self);
        };
        if why.is_redacted() {
            self.setup.hint(why.clone());
        }
        Err(why.to_string())
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.setup.spec.limits.timeout_ms.into())
    }

    /// Runs a call to completion, yielding between time slices.
    async fn drive(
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
        let Some(StartedCall { mut at, mut running }) = begun.or_else(|| self.admit(event)) else {
            return Outcome::Unavailable;
        };
        if running.is_none() {
            (running, at) = (self.lease().await.map(|it| (it, Step::Needs(0))), Instant::now());
        }
        let Some((mut lease, step)) = running else {
            // Contention is not this call's fault, so it does not count towards a pause.
            self.setup.journal.skip();
            self.setup.hint(
                "calls are skipped because no instance is free in time: make the extension faster, \
                 or raise its concurrency",
            );
            return Outcome::Unavailable;
        };
        let run = async {
            self.fill(&mut lease).await?;
            Ok(self.drive(&mut lease, event, step).await)
        };
        let ending =
            timeout(self.timeout(), run).await.unwrap_or_else(|_| Err(self.late(event.hook())));
        // Release the instance before waiting, as its messages may pass through other extensions.
        let fuel = lease.fuel();
        drop(lease);
        let (answer, is_transient) = match ending {
            Ok(CallOutcome { answer, deeds }) => {
                match timeout(self.timeout(), self.act(event, deeds, deferred)).await {
                    Ok(Ok(())) => (answer, false),
                    Ok(Err(PublishError { why, is_transient })) => (Err(why), is_transient),
                    Err(_) => (Err(self.late(event.hook())), true),
                }
            }
            Err(why) => (Err(why), true),
        };
        if answer.is_ok() {
            event.keep()
        } else {
            event.undo()
        }
        match self.count(0, event, (at, fuel), answer) {
            Outcome::Failed if is_transient => Outcome::Unavailable,
            outcome => outcome,
        }
    }

    fn late(&self, hook: Hook) -> Sensitive {
        let millis = self.setup.spec.limits.timeout_ms;
        format!(
            "{hook} failed: timed out after {millis} ms: make it faster, or raise its time limit"
        )
        .into()
    }

    /// Records a call's duration and fuel use.
    #[inline]
    pub(super) fn count(
        &self,
        stripe: usize,
        event: &Event,
        (at, fuel): (Instant, u64),
        answer: Result<HookOutput, Sensitive>,
    ) -> Outcome {
        let (journal, is_refusal) =
            (&self.setup.journal, matches!(answer, Ok(HookOutput::Refuse(..))));
        journal.count(stripe, at.elapsed().as_nanos() as u64, fuel, is_refusal);
        match answer {
            Ok(answer) => {
                journal.recover(event.hook());
                Outcome::Answered(answer)
            }
            Err(why) => {
                self.setup.fail(event, &why);
                Outcome::Failed
            }
        }
    }

    /// Whether the chain continues after this outcome.
    #[inline]
    pub(super) fn lets_pass(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Answered(answer) => matches!(answer, HookOutput::Pass),
            _ => self.setup.spec.on_failure == OnHookFailure::Continue,
        }
    }

    /// Publishes or defers the call's messages, and then disconnects its clients.
    async fn act(
        self: &Arc<Self>,
        cause: &Event,
        deeds: Vec<SideEffect>,
        deferred: Option<&mut DeferredMessages>,
    ) -> Result<(), PublishError> {
        let (mut publications, mut clients) = (Vec::new(), Vec::new());
        for deed in deeds {
            match deed {
                SideEffect::Publish(message) => {
                    publications.extend(self.publication(cause, message))
                }
                SideEffect::Disconnect(client_id) => clients.push(client_id),
            }
        }
        match deferred {
            _ if publications.is_empty() => {}
            Some(deferred) => deferred.push((Arc::clone(self), publications)),
            None => self.platform.outlet.publish(&self.setup, publications, cause.hook()).await?,
        }
        for client_id in clients {
            let (done, is_done) = oneshot::channel();
            let _ = self.platform.disconnects.send((self.name().to_owned(), client_id, done)).await;
            let _ = is_done.await;
        }
        Ok(())
    }

    /// Publishes the deferred messages of a connect hook. False if a failure rejects the client.
    pub(super) async fn announce(&self, publications: Vec<Publication>) -> bool {
        let is_required = publications.iter().any(|it| it.message.qos().as_u8() > 0);
        let published = self.platform.outlet.publish(&self.setup, publications, Hook::Connect);
        let why = match timeout(self.timeout(), published).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => error.why,
            Err(_) => self.late(Hook::Connect),
        };
        self.setup.hint(why);
        !is_required || self.lets_pass(&Outcome::Unavailable)
    }

    fn publication(&self, cause: &Event, mut message: Box<Event>) -> Option<Publication> {
        if let Ok(Some((name, value))) = cause.with_message(loop_guard) {
            message.append(Field::Properties, name.as_bytes());
            message.append(Field::Properties, value.as_bytes());
        }
        let now: Millis = self.platform.site.meta.now();
        let (hops, feed) = (cause.hops.saturating_add(1), Some(self.source()));
        let stamp = Stamp { hops, feed, ..Stamp::of(now, self.name(), None) };
        Some(Publication { feed: None, stamp, message: message_of(&message, now)? })
    }
}
