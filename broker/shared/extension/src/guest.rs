//! A module instance whose calls run in fuel-limited steps and never block.

use std::sync::Arc;

use broker_config::ExtensionLimits;
use broker_redact::Sensitive;

use crate::abi::{Hook, Hooks};
use crate::event::{Event, push_item};
use crate::hook_output::{self, HookOutput, SideEffect};
use crate::host::Host;
use crate::one_line;
use crate::outbound_http::{Request, Response};
use crate::setup::Setup;

/// Maximum HTTP requests per call, including redirects.
const REQUESTS_MAX: u32 = 16;

/// A validated, compiled module.
pub trait Program: Send + Sync {
    /// The hooks that it exports.
    fn hooks(&self) -> Hooks;

    /// Creates an instance without running any of its code.
    ///
    /// # Errors
    /// The module exceeds the memory limit, or its data segments do not fit.
    fn instantiate(&self, host: Host) -> Result<Box<dyn Instance>, String>;
}

/// An instance of a [`Program`].
pub trait Instance: Send {
    /// The host that serves its imports.
    fn host(&mut self) -> &mut Host;

    /// Runs until the call returns or suspends, or the next instruction would exceed `fuel`. An
    /// import may overdraw it. Returns the fuel used.
    fn run(&mut self, entry: Entry, fuel: u64) -> (Progress, u64);

    /// The size of its memory.
    fn memory_bytes(&self) -> usize;
}

/// Where an [`Instance`] starts or resumes execution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    /// Run `_initialize`. Returns 0 if it is not exported.
    Initialize,
    /// Run a hook. Returns 0 if it is not exported.
    Hook(Hook),
    /// Resume after running out of fuel.
    Resume,
    /// Resume by returning this value from the suspended import.
    Return(i32),
}

/// The state of an [`Instance`] after a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The function returned this value.
    Returned(i32),
    /// At least this much fuel is required to resume.
    Needs(u64),
    /// An import [waits](crate::Halt::Waits).
    Waits,
    /// The call trapped with this message, and the instance is unusable.
    Trapped(String),
}

/// The state of a [`Guest`] after a step.
#[derive(Debug)]
pub enum Step {
    /// At least this much fuel is required for the next step.
    Needs(u64),
    /// The call awaits the [response](Guest::respond) to this request.
    Requests(Box<Request>),
    /// The call has finished.
    Ended(CallOutcome),
}

/// The outcome of a finished call.
#[derive(Debug)]
pub struct CallOutcome {
    /// The hook result, or the failure message.
    pub result: Result<HookOutput, Sensitive>,
    /// Side effects to apply; empty after a failure. The caller then [commits](Event::commit) or
    /// [rolls back](Event::rollback) the call's changes.
    pub side_effects: Vec<SideEffect>,
}

/// An instance that runs one call at a time. The first call must be [`Hook::Start`].
pub struct Guest {
    instance: Box<dyn Instance>,
    /// `None` between two calls.
    next: Option<Entry>,
    is_initialized: bool,
    is_broken: bool,
    /// Whether the host holds the caller's event.
    has_event: bool,
    fuel: u64,
    fuel_max: u64,
    requests: u32,
    /// The pending request for a redirect.
    redirect: Option<Request>,
}

impl Guest {
    /// Creates an instance without running any of its code.
    ///
    /// # Errors
    /// As [`Program::instantiate`].
    pub fn new(program: &dyn Program, setup: Arc<Setup>) -> Result<Self, String> {
        // A language runtime may need far more fuel to initialise than a hook does.
        let fuel_max = setup.spec.limits.fuel.max(ExtensionLimits::DEFAULT.fuel).into();
        Ok(Self {
            instance: program.instantiate(Host::new(setup))?,
            next: Some(Entry::Initialize),
            is_initialized: false,
            is_broken: false,
            has_event: false,
            fuel: 0,
            fuel_max,
            requests: 0,
            redirect: None,
        })
    }

    /// Whether a call can start: the instance is started, idle and has not trapped.
    #[must_use]
    pub const fn is_ready(&self) -> bool {
        self.next.is_none() && !self.is_broken
    }

    /// The fuel used by the current or last call.
    #[must_use]
    pub const fn fuel(&self) -> u64 {
        self.fuel
    }

    /// The size of its memory.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.instance.memory_bytes()
    }

    /// Starts or resumes the event's call, using about `fuel`. Every step of a call must receive
    /// the same event.
    pub fn advance(&mut self, event: &mut Box<Event>, fuel: u64) -> Step {
        if let Some(request) = self.redirect.take() {
            return self.start_request(event, request);
        }
        let mut entry = self.next.unwrap_or_else(|| self.begin_call(event.hook()));
        let end = self.fuel.saturating_add(fuel).min(self.fuel_max);
        loop {
            std::mem::swap(&mut self.instance.host().event, event);
            self.has_event = true;
            let (progress, used) = self.instance.run(entry, end.saturating_sub(self.fuel));
            self.has_event = false;
            std::mem::swap(&mut self.instance.host().event, event);
            (self.fuel, self.next) = (self.fuel + used, Some(Entry::Resume));
            return match progress {
                Progress::Returned(_) if !self.is_initialized => {
                    (self.is_initialized, entry) = (true, Entry::Hook(Hook::Start));
                    continue;
                }
                Progress::Returned(verdict) => self.finish_call(event, verdict),
                Progress::Needs(more) if self.fuel.saturating_add(more) > self.fuel_max => {
                    let why = format!(
                        "the call used all its fuel of {}: raise limits.fuel, or check for an \
                         infinite loop",
                        self.fuel_max
                    );
                    self.trap(event, &why)
                }
                Progress::Needs(more) => Step::Needs(more),
                Progress::Waits => match self.instance.host().request.take() {
                    Some(request) => self.start_request(event, request),
                    None => self.trap(event, "the call is suspended without a pending request"),
                },
                Progress::Trapped(why) => self.trap(event, &why),
            };
        }
    }

    /// Supplies the response to [`Step::Requests`]. The next step may follow a redirect.
    pub fn respond(&mut self, request: Request, response: Result<Response, String>) {
        let host = self.instance.host();
        host.headers.clear();
        let allowed = &host.setup.spec.allow.http;
        let returned =
            match response.and_then(|it| Ok((request.follow_redirect(&it, allowed)?, it))) {
                Ok((Some(redirect), _)) => return self.redirect = Some(redirect),
                Ok((None, Response { status, headers, body })) => {
                    for (name, value) in &headers {
                        push_item(&mut host.headers, name.as_ref());
                        push_item(
                            &mut host.headers,
                            String::from_utf8_lossy(value.as_ref()).as_bytes(),
                        );
                    }
                    host.has_read_data |= !body.is_empty();
                    host.store_result(Ok(Some(body)));
                    status.as_u16().into()
                }
                Err(why) => host.store_result(Err(why.into())) as i32,
            };
        self.next = Some(Entry::Return(returned));
    }

    /// Restores the event to its state before the call, after a panic in [`Self::advance`].
    pub fn abandon(mut self, event: &mut Box<Event>) {
        if self.has_event {
            std::mem::swap(&mut self.instance.host().event, event);
        }
        event.rollback();
    }

    /// Runs a call to completion on this thread. `fetch` serves its HTTP requests.
    pub fn call(
        &mut self,
        event: &mut Box<Event>,
        fetch: &mut dyn FnMut(&Request) -> Result<Response, String>,
    ) -> CallOutcome {
        loop {
            match self.advance(event, u64::MAX) {
                Step::Needs(_) => {}
                Step::Requests(request) => {
                    let response = fetch(&request);
                    self.respond(*request, response);
                }
                Step::Ended(ending) => {
                    event.commit();
                    return ending;
                }
            }
        }
    }

    #[inline]
    fn begin_call(&mut self, hook: Hook) -> Entry {
        let host = self.instance.host();
        (self.fuel, self.requests, self.fuel_max) = (0, 0, host.setup.spec.limits.fuel.into());
        // Data fetched for one client must not leak into the next call.
        (host.result, host.headers, host.publish_bytes) = (Vec::new(), Vec::new(), 0);
        host.stderr.clear();
        Entry::Hook(hook)
    }

    fn start_request(&mut self, event: &mut Event, request: Request) -> Step {
        self.requests += 1;
        match self.requests {
            ..=REQUESTS_MAX => Step::Requests(Box::new(request)),
            _ => self.trap(event, &format!("the call made more than {REQUESTS_MAX} HTTP requests")),
        }
    }

    #[inline]
    fn finish_call(&mut self, event: &mut Event, verdict: i32) -> Step {
        self.next = None;
        let host = self.instance.host();
        let side_effects = std::mem::take(&mut host.side_effects);
        match hook_output::validate_output(&host.setup, event, verdict) {
            Ok(mut answer) => {
                if let HookOutput::Refuse(_, reason) = &mut answer {
                    *reason = host.unredact_if_safe(std::mem::take(reason));
                }
                if side_effects.is_empty() {
                    event.commit();
                }
                Step::Ended(CallOutcome { result: Ok(answer), side_effects })
            }
            Err(why) => self.fail_call(event, &why),
        }
    }

    /// Aborts a call, including any error text from the guest.
    #[cold]
    fn trap(&mut self, event: &mut Event, why: &str) -> Step {
        (self.next, self.is_broken) = (None, true);
        let complaint = &self.instance.host().stderr;
        // Runtimes print a blank line between the message and the stack trace.
        let end = complaint.windows(2).position(|pair| pair == b"\n\n").unwrap_or(complaint.len());
        let printed = Some(one_line(&complaint[..end], 256)).filter(|text| !text.is_empty());
        match hook_output::reason(event).or(printed.map(Sensitive::opaque)) {
            Some(said) => self.fail_call(event, &said.map(|said| format!("{said} ({why})"))),
            None => self.fail_call(event, &why.into()),
        }
    }

    #[cold]
    fn fail_call(&mut self, event: &mut Event, why: &Sensitive) -> Step {
        event.rollback();
        self.is_broken |= event.hook() == Hook::Start;
        let why =
            why.map(|why| format!("{} failed: {}", event.hook(), one_line(why.as_bytes(), 600)));
        let why = self.instance.host().unredact_if_safe(why);
        Step::Ended(CallOutcome { result: Err(why), side_effects: Vec::new() })
    }
}
