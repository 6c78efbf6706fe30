//! Runs a module without side effects: for `extension test`, the admin API, and before it is applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use broker_admin_api::{ExtensionLine, ExtensionTally};
use broker_config::ExtensionSpec;
use mqtt_protocol::codec::DecodeLimits;

use crate::abi::Hook;
use crate::event::Event;
use crate::guest::{CallOutcome, Guest, Program, Step};
use crate::outbound_http::{Request, Response};
use crate::setup::{HostEnv, Setup};

/// A stub environment. Each clock read adds a microsecond, and randomness is deterministic.
#[derive(Debug, Default)]
pub struct StubEnv {
    now_ns: AtomicU64,
    /// The payloads of retained messages, by topic.
    pub retained: BTreeMap<String, String>,
    /// The topics that the module has looked up. `None` disables lookups.
    pub requested: Option<Mutex<BTreeSet<String>>>,
}

impl StubEnv {
    /// Creates an environment whose clock starts at `now_ms`, in Unix milliseconds.
    #[must_use]
    pub fn starting_at(now_ms: u64) -> Self {
        Self { now_ns: AtomicU64::new(now_ms * 1_000_000), ..Self::default() }
    }
}

impl HostEnv for StubEnv {
    fn broker(&self) -> &str {
        "test"
    }

    fn is_leader(&self) -> bool {
        true
    }

    fn now_ns(&self) -> u64 {
        self.now_ns.fetch_add(1_000, Relaxed)
    }

    fn random(&self, bytes: &mut [u8]) -> bool {
        bytes.fill_with(|| (self.now_ns().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8);
        true
    }

    fn retained(&self, topic: &str) -> Option<Vec<u8>> {
        self.requested.as_ref()?.lock().ok()?.insert(topic.to_owned());
        self.retained.get(topic).map(|payload| payload.clone().into())
    }

    fn log(&self, _: &str, _: &ExtensionLine) {}
}

/// Dry-runs the `start` hook with these settings and secrets. It counts as successful if it uses
/// HTTP or may lack a retained message, since only a broker can test those.
///
/// # Errors
/// The module would fail to start on every broker.
pub fn run_dry(
    program: &dyn Program,
    spec: &ExtensionSpec,
    secrets: BTreeMap<String, Vec<u8>>,
    now_ms: u64,
) -> Result<(), String> {
    let setup = Setup::isolated(spec.clone(), secrets, Arc::new(StubEnv::starting_at(now_ms)));
    let (mut guest, mut start) = (Guest::new(program, Arc::new(setup))?, Event::new(Hook::Start));
    loop {
        match guest.advance(&mut start, u64::MAX) {
            Step::Needs(_) => {}
            Step::Ended(ending) if spec.allow.retained.is_empty() => {
                return ending.result.map(drop).map_err(|why| match why.is_redacted() {
                    true => format!("{why}; the command `extension test` shows the full text"),
                    false => why.to_string(),
                });
            }
            Step::Requests(_) | Step::Ended(_) => return Ok(()),
        }
    }
}

impl Setup {
    /// A setup with an empty store and log, and default packet limits.
    #[must_use]
    pub fn isolated(
        spec: ExtensionSpec,
        secrets: BTreeMap<String, Vec<u8>>,
        env: Arc<StubEnv>,
    ) -> Self {
        Self { spec, secrets, shared_state: Arc::default(), env, limits: DecodeLimits::default() }
    }
}

/// The result of calling one hook on a new instance.
pub struct DryRun {
    /// The result of the hook, or of the `start` hook if that failed.
    pub outcome: CallOutcome,
    /// Whether the `start` hook succeeded.
    pub has_started: bool,
    /// The instance's metrics and log.
    pub tally: ExtensionTally,
    /// The fuel used by the `start` hook, and by the last call.
    pub fuel: (u64, u64),
    /// The final size of the instance's memory.
    pub memory_bytes: usize,
}

impl DryRun {
    /// Starts an instance and passes it `event`. `fetch` answers its HTTP requests.
    ///
    /// # Errors
    /// The module cannot be instantiated.
    pub fn run(
        program: &dyn Program,
        setup: Setup,
        event: &mut Box<Event>,
        fetch: &mut dyn FnMut(&Request) -> Result<Response, String>,
    ) -> Result<Self, String> {
        let journal = Arc::clone(&setup.shared_state);
        let mut guest = Guest::new(program, Arc::new(setup))?;
        let mut outcome = guest.call(&mut Event::new(Hook::Start), fetch);
        let (start_fuel, has_started) = (guest.fuel(), outcome.result.is_ok());
        if has_started && event.hook() != Hook::Start {
            outcome = guest.call(event, fetch);
        }
        let (fuel, memory_bytes) = ((start_fuel, guest.fuel()), guest.memory_bytes());
        Ok(Self { outcome, has_started, tally: journal.stats(true), fuel, memory_bytes })
    }
}
