//! Tests that run real modules on the real host, without a broker.

mod fuel;
mod hook_output;
mod modules;
mod outbound_http;
mod services;
mod wasi;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use broker_admin_api::ExtensionLine;
use broker_config::ExtensionSpec;
use broker_extension::{
    Attributes, CallOutcome, Event, Field, Guest, Hook, HookOutput, HostEnv, Number, Setup,
};
use mqtt_protocol::codec::DecodeLimits;
use test_kit::guest::hook;

use crate::load;

/// A host with a manual clock. Requests for 13 random bytes fail.
#[derive(Default)]
struct World {
    now_ms: AtomicU64,
}

impl HostEnv for World {
    fn broker(&self) -> &str {
        "fleet-0"
    }

    fn is_leader(&self) -> bool {
        true
    }

    fn now_ns(&self) -> u64 {
        self.now_ms.load(Relaxed) * 1_000_000
    }

    fn random(&self, bytes: &mut [u8]) -> bool {
        bytes.fill(b'?');
        bytes.len() != 13
    }

    fn retained(&self, topic: &str) -> Option<Vec<u8>> {
        (topic == "config/a").then(|| b"kept".to_vec())
    }

    fn log(&self, _: &str, _: &ExtensionLine) {}
}

/// A guest and its environment.
struct Bench {
    guest: Guest,
    setup: Arc<Setup>,
    world: Arc<World>,
}

impl Bench {
    /// `keys` are those of the extension's table. The guest has not started.
    fn unstarted(module: &[u8], keys: &str) -> Result<Self, String> {
        let spec: ExtensionSpec = toml::from_str(&format!("name = 'x'\n{keys}")).unwrap();
        let world = Arc::<World>::default();
        let setup = Arc::new(Setup {
            spec,
            secrets: [("key".to_owned(), "\u{feff}s3cret\r\n".into())].into(),
            shared_state: Arc::default(),
            env: world.clone(),
            limits: DecodeLimits::default(),
        });
        Ok(Self { guest: Guest::new(&*load(module)?, Arc::clone(&setup))?, setup, world })
    }

    fn new(module: &[u8], keys: &str) -> Self {
        let mut this = Self::unstarted(module, keys).unwrap();
        assert_eq!(this.call(&mut Event::new(Hook::Start)).result, Ok(HookOutput::Pass));
        this
    }

    /// A guest that is ready for its only hook.
    fn with(which: Hook, body: &str, keys: &str) -> Self {
        let module = hook(which.name(), body);
        match which {
            Hook::Start => Self::unstarted(&module, keys).unwrap(),
            _ => Self::new(&module, keys),
        }
    }

    fn call(&mut self, event: &mut Box<Event>) -> CallOutcome {
        self.guest.call(event, &mut |request| panic!("unexpected {request:?}"))
    }

    /// The lines of its log, the oldest first.
    fn lines(&self) -> Vec<String> {
        self.setup.shared_state.stats(true).log.into_iter().rev().map(|line| line.text).collect()
    }

    fn pass_time(&self, millis: u64) {
        self.world.now_ms.fetch_add(millis, Relaxed);
    }
}

/// An event of a connection, with a topic and a payload.
fn event(which: Hook) -> Box<Event> {
    let mut event = Event::new(which);
    event.set(Field::Topic, Some("a/b"));
    event.set(Field::Payload, Some("21"));
    event.set_number(Number::Qos, Some(1));
    event.attributes = Some(Attributes::default());
    event
}

/// The output of a hook with this body.
fn answer(which: Hook, body: &str, keys: &str) -> Result<HookOutput, String> {
    Bench::with(which, body, keys).call(&mut event(which)).result.map_err(|why| why.reveal().into())
}

/// A body that runs this code, and reports its last value and the RESULT field for [`told`].
fn telling(text: &str) -> String {
    format!(
        "{text} (local.set $j)
         (call $write REASON (call $join (call $decimal (i64.extend_i32_s (local.get $j))) ' {{RESULT}}'))
         FAIL"
    )
}

fn told(ending: CallOutcome) -> String {
    ending.result.unwrap_err().reveal().split_once(" failed: ").unwrap().1.to_owned()
}

/// What the last call in this text returns in the hook `publish`, and its result.
fn served(text: &str, keys: &str) -> String {
    told(Bench::with(Hook::Publish, &telling(text), keys).call(&mut event(Hook::Publish)))
}

/// The pointer and length of a buffer of this size.
fn zeros(bytes: usize) -> String {
    format!("(call $allocate {bytes}) {bytes}")
}

/// Repeats code that leaves no value, counting in `$i` from 0.
fn repeated(times: u32, text: &str) -> String {
    format!(
        "(loop $again {text}
           (br_if $again (i32.lt_u (local.tee $i (i32.add (local.get $i) 1)) {times})))"
    )
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}
