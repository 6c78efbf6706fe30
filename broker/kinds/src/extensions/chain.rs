//! An event's way through all extensions, in their order. It begins on the caller's thread, and moves to
//! the threads `extension` at the first call that can't end at once.

use std::sync::Arc;

use broker_extension::{Ending, Event, Hook, Step};

use super::extension::{Begun, Extension, Lease, Outcome, SLICE_FUEL};
use super::platform::Platform;

/// The work of a call beside its fuel, in steps. A call that leaves the thread costs more.
const CALL_STEPS: u64 = 200;
const LEAVING_STEPS: u64 = 5_000;

/// The extension that has ended an event's way, and how. `None`: it has passed them all.
pub type Conclusion = Option<(Arc<Extension>, Outcome)>;

/// Extensions, by order and name.
#[derive(Clone)]
pub(super) struct Chain {
    pub(super) extensions: Arc<[Arc<Extension>]>,
    pub(super) platform: Arc<Platform>,
}

/// The rest of an event's way.
pub(super) struct Job {
    chain: Chain,
    event: Box<Event>,
    at: usize,
    begun: Option<Begun>,
}

/// One thread's use of a chain. It keeps an instance of each extension, so a short call takes no lock.
pub(super) struct Runner {
    pub(super) chain: Chain,
    pub(super) event: Box<Event>,
    leases: Vec<Option<Lease>>,
    /// Tells its counters from those of other threads.
    stripe: usize,
}

impl Chain {
    pub(super) fn has(&self, hook: Hook) -> bool {
        self.extensions.iter().any(|extension| extension.has(hook))
    }

    /// The chain of the one with this name, or all of it.
    pub(super) fn only(&self, name: Option<&str>) -> Self {
        let named = self.extensions.iter().filter(|it| name.is_none_or(|name| it.name() == name));
        Self { extensions: named.cloned().collect(), platform: Arc::clone(&self.platform) }
    }

    /// Takes the event the whole way, from any thread. A call goes on if the future is dropped.
    pub(super) async fn ask(self, event: Box<Event>) -> (Box<Event>, Conclusion) {
        let (threads, hook) = (self.platform.threads.clone(), event.hook());
        let first = self.extensions.first().cloned();
        let asked = threads.spawn(Job { chain: self, event, at: 0, begun: None }.finish()).await;
        asked.unwrap_or_else(|_| (Event::new(hook), first.zip(Some(Outcome::Unavailable))))
    }
}

impl Job {
    /// Runs on the threads `extension`.
    pub(super) async fn finish(self) -> (Box<Event>, Conclusion) {
        let Self { chain, mut event, at, mut begun } = self;
        for extension in &chain.extensions[at..] {
            if begun.is_some() || extension.takes(&event) {
                let outcome = extension.call(&mut event, begun.take()).await;
                if !extension.lets_pass(&outcome) {
                    return (event, Some((Arc::clone(extension), outcome)));
                }
            }
        }
        (event, None)
    }
}

impl Runner {
    pub(super) fn new(chain: Chain, stripe: usize) -> Self {
        let leases = chain.extensions.iter().map(|_| None).collect();
        Self { chain, event: Event::new(Hook::Publish), leases, stripe }
    }

    /// Gives its instances back.
    pub(super) fn release(&mut self) {
        self.leases.fill_with(|| None);
    }

    /// Takes its event as far as short calls go, and adds their work to `steps`. While it `is_pressed` it
    /// runs none.
    ///
    /// # Errors
    /// The rest of the way, which has the event.
    #[inline]
    pub(super) fn begin(
        &mut self,
        is_pressed: bool,
        steps: &mut u64,
    ) -> Result<Conclusion, Box<Job>> {
        for (at, extension) in self.chain.extensions.iter().enumerate() {
            if !extension.takes(&self.event) {
                continue;
            }
            *steps += CALL_STEPS;
            let outcome = match extension.admit(&self.event) {
                None => Outcome::Unavailable,
                Some(mut begun) => {
                    let kept = &mut self.leases[at];
                    if kept.is_none() && !is_pressed {
                        *kept = extension.try_lease();
                    }
                    let run = kept.as_mut().filter(|_| !is_pressed);
                    let run = run.map(|it| (it.advance(&mut self.event, SLICE_FUEL), it.fuel()));
                    *steps += run.as_ref().map_or(0, |(_, fuel)| *fuel);
                    match run {
                        Some((Step::Ended(Ending { answer, deeds }), fuel)) if deeds.is_empty() => {
                            kept.take_if(|lease| !lease.is_ready());
                            extension.count(self.stripe, &self.event, (begun.at, fuel), answer)
                        }
                        run => {
                            begun.running = run.and_then(|(step, _)| Some((kept.take()?, step)));
                            *steps += LEAVING_STEPS;
                            let event =
                                std::mem::replace(&mut self.event, Event::new(Hook::Publish));
                            let (chain, begun) = (self.chain.clone(), Some(begun));
                            return Err(Box::new(Job { chain, event, at, begun }));
                        }
                    }
                }
            };
            if !extension.lets_pass(&outcome) {
                return Ok(Some((Arc::clone(extension), outcome)));
            }
        }
        Ok(None)
    }
}
