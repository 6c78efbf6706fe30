//! One instance of a module, and its calls: a little fuel at a time, and never a wait.

use std::sync::Arc;

use broker_config::ExtensionLimits;
use broker_redact::Sensitive;

use crate::abi::{Hook, Hooks};
use crate::answer::{self, Answer, Deed};
use crate::event::{Event, push_item};
use crate::host::Host;
use crate::one_line;
use crate::setup::Setup;
use crate::web::{Request, Response};

/// The HTTP requests of one call, with its redirects.
const REQUESTS_MAX: u32 = 16;

/// A module that is checked and compiled.
pub trait Program: Send + Sync {
    /// The hooks that it exports.
    fn hooks(&self) -> Hooks;

    /// Makes an instance, and runs none of its code.
    ///
    /// # Errors
    /// It needs more memory than the host allows, or its data don't fit.
    fn instantiate(&self, host: Host) -> Result<Box<dyn Instance>, String>;
}

/// An instance of a [`Program`].
pub trait Instance: Send {
    /// The host that serves its imports.
    fn host(&mut self) -> &mut Host;

    /// Runs until the call ends or stops, or until the next instruction would take more than `fuel`.
    /// An import may overdraw that. Gives the fuel that was used.
    fn run(&mut self, entry: Entry, fuel: u64) -> (Progress, u64);

    /// The size of its memory.
    fn memory_bytes(&self) -> usize;
}

/// Where an [`Instance`] goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    /// It runs `_initialize`. Without that export it returns 0.
    Initialize,
    /// It runs a hook. Without that export it returns 0.
    Hook(Hook),
    /// It goes on where its fuel ran out.
    Resume,
    /// The import that it waits in returns this.
    Return(i32),
}

/// How far an [`Instance`] has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The function has returned this.
    Returned(i32),
    /// It needs at least so much fuel to go on.
    Needs(u64),
    /// An import [waits](crate::Halt::Waits).
    Waits,
    /// The call has ended in this way, and the instance is of no more use.
    Trapped(String),
}

/// How far a [`Guest`] has come.
#[derive(Debug)]
pub enum Step {
    /// It needs at least so much fuel for its next step.
    Needs(u64),
    /// It waits for the [response](Guest::respond) to this.
    Requests(Box<Request>),
    /// The call is over.
    Ended(Ending),
}

/// The end of a call.
#[derive(Debug)]
pub struct Ending {
    /// Its answer, or the sentence that says how it has failed.
    pub answer: Result<Answer, Sensitive>,
    /// What the broker is to do for it. A call that has failed has nothing. Whoever does it then
    /// [keeps](Event::keep) the call's changes or [takes them back](Event::undo).
    pub deeds: Vec<Deed>,
}

/// An instance that takes one call at a time. Its first call must be [`Hook::Start`].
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
    /// The request that a redirect has led to.
    redirect: Option<Request>,
}

impl Guest {
    /// A new instance. None of its code has run.
    ///
    /// # Errors
    /// As [`Program::instantiate`].
    pub fn new(program: &dyn Program, setup: Arc<Setup>) -> Result<Self, String> {
        // A runtime may need far more for its start than a hook does.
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

    /// Whether it can begin a call: it has started, none is under way, and none has trapped.
    #[must_use]
    pub const fn is_ready(&self) -> bool {
        self.next.is_none() && !self.is_broken
    }

    /// The fuel of the present call, or of the last one.
    #[must_use]
    pub const fn fuel(&self) -> u64 {
        self.fuel
    }

    /// The size of its memory.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.instance.memory_bytes()
    }

    /// Begins the event's call or goes on with it, for about so much fuel. Each step of one call must
    /// get the same event.
    pub fn advance(&mut self, event: &mut Box<Event>, fuel: u64) -> Step {
        if let Some(request) = self.redirect.take() {
            return self.request(event, request);
        }
        let mut entry = self.next.unwrap_or_else(|| self.begin(event.hook()));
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
                Progress::Returned(verdict) => self.end(event, verdict),
                Progress::Needs(more) if self.fuel.saturating_add(more) > self.fuel_max => {
                    let why = format!(
                        "it used all its fuel of {}: raise limits.fuel, or look for an endless loop",
                        self.fuel_max
                    );
                    self.trap(event, &why)
                }
                Progress::Needs(more) => Step::Needs(more),
                Progress::Waits => match self.instance.host().request.take() {
                    Some(request) => self.request(event, request),
                    None => self.trap(event, "it waits for nothing"),
                },
                Progress::Trapped(why) => self.trap(event, &why),
            };
        }
    }

    /// Answers [`Step::Requests`]. The next step may be the request of a redirect.
    pub fn respond(&mut self, request: Request, response: Result<Response, String>) {
        let host = self.instance.host();
        host.headers.clear();
        let allowed = &host.setup.spec.allow.http;
        let returned = match response.and_then(|it| Ok((request.redirected(&it, allowed)?, it))) {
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
                host.give(Ok(Some(body)));
                status.as_u16().into()
            }
            Err(why) => host.give(Err(why.into())) as i32,
        };
        self.next = Some(Entry::Return(returned));
    }

    /// Gives the event back after a panic in [`Self::advance`], as it was before the call.
    pub fn abandon(mut self, event: &mut Box<Event>) {
        if self.has_event {
            std::mem::swap(&mut self.instance.host().event, event);
        }
        event.undo();
    }

    /// Makes a whole call on this thread. `fetch` answers its HTTP requests.
    pub fn call(
        &mut self,
        event: &mut Box<Event>,
        fetch: &mut dyn FnMut(&Request) -> Result<Response, String>,
    ) -> Ending {
        loop {
            match self.advance(event, u64::MAX) {
                Step::Needs(_) => {}
                Step::Requests(request) => {
                    let response = fetch(&request);
                    self.respond(*request, response);
                }
                Step::Ended(ending) => {
                    event.keep();
                    return ending;
                }
            }
        }
    }

    #[inline]
    fn begin(&mut self, hook: Hook) -> Entry {
        let host = self.instance.host();
        (self.fuel, self.requests, self.fuel_max) = (0, 0, host.setup.spec.limits.fuel.into());
        // What one client's call has fetched is not for the next one's.
        (host.result, host.headers, host.deed_bytes) = (Vec::new(), Vec::new(), 0);
        host.complaint.clear();
        Entry::Hook(hook)
    }

    fn request(&mut self, event: &mut Event, request: Request) -> Step {
        self.requests += 1;
        match self.requests {
            ..=REQUESTS_MAX => Step::Requests(Box::new(request)),
            _ => self.trap(event, &format!("it made more than {REQUESTS_MAX} HTTP requests")),
        }
    }

    #[inline]
    fn end(&mut self, event: &mut Event, verdict: i32) -> Step {
        self.next = None;
        let host = self.instance.host();
        let deeds = std::mem::take(&mut host.deeds);
        match answer::read(&host.setup, event, verdict) {
            Ok(mut answer) => {
                if let Answer::Refuse(_, reason) = &mut answer {
                    *reason = host.classify(std::mem::take(reason));
                }
                if deeds.is_empty() {
                    event.keep();
                }
                Step::Ended(Ending { answer: Ok(answer), deeds })
            }
            Err(why) => self.failed(event, &why),
        }
    }

    /// Ends a call in the middle, with what the guest has said of it.
    #[cold]
    fn trap(&mut self, event: &mut Event, why: &str) -> Step {
        (self.next, self.is_broken) = (None, true);
        let complaint = &self.instance.host().complaint;
        // A runtime leaves a line free between its message and its stack.
        let end = complaint.windows(2).position(|pair| pair == b"\n\n").unwrap_or(complaint.len());
        let printed = Some(one_line(&complaint[..end], 256)).filter(|text| !text.is_empty());
        match answer::reason(event).or(printed.map(Sensitive::opaque)) {
            Some(said) => self.failed(event, &said.map(|said| format!("{said} ({why})"))),
            None => self.failed(event, &why.into()),
        }
    }

    #[cold]
    fn failed(&mut self, event: &mut Event, why: &Sensitive) -> Step {
        event.undo();
        self.is_broken |= event.hook() == Hook::Start;
        let why =
            why.map(|why| format!("{} failed: {}", event.hook(), one_line(why.as_bytes(), 600)));
        let why = self.instance.host().classify(why);
        Step::Ended(Ending { answer: Err(why), deeds: Vec::new() })
    }
}
