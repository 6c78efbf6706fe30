//! Fuzzes the host side of the extension ABI. A guest must not cause a panic or use a service
//! without a grant. Its output must be valid, a failed call must have no effect, and stored state
//! must be bounded.
//!
//! An input that starts like a WebAssembly module is loaded and run. Any other is a script.

mod script;
mod seeds;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use broker_admin_api::{ExtensionLevel, ExtensionLine};
use broker_config::{ExtensionGrants, ExtensionLimits, ExtensionSpec};
use broker_core::codec::packet::Publish;
use broker_core::codec::{DecodeLimits, Decoded, decode};
use broker_core::topic::{TopicFilter, matches};
use broker_core::types::{ProtocolVersion, QoS};
use broker_extension::{
    Attributes, CallOutcome, Event, Field, Guest, Hook, HookOutput, HostEnv, Number, Program,
    Response, Setup, SideEffect, Step, StubEnv,
};

use super::Target;
use crate::allocation::measure;
use script::Script;

pub(super) const TARGET: Target = Target {
    name: "extension",
    check,
    seeds: seeds::all,
    words: &[
        b"\nwrite topic '",
        b"\nappend properties '",
        b"\nremove ",
        b"\nset_number ",
        b"\nreturn ",
        b"\n255 ",
        b"\ntrap",
        b" *60000",
        b" -1",
        b" 2147483647",
        b" 9223372036854775807",
        b"\x01\0\0\0",
        b"\xEF\xBF\xBF",
        b"/#",
        b"$SYS/",
        b"@other.test",
    ],
    bytes_max: 1024,
};

/// The words of a script's first line that grant something. `auth` there gives the client an
/// Authentication Method, and with `fed` an extension has made the message.
const ALL_GRANTS: &str = "log metrics attributes kick out retained http store";
const SERVER: &str = "listed.test";
const SCRIPT_FUEL: u32 = 1_000_000;
/// A module may loop, so it gets less.
const MODULE_FUEL: u32 = 50_000;
/// Small enough that most calls are suspended and resumed.
const SLICE_FUEL: u64 = 5_000;
/// The peak memory limit of an instance and its calls.
const HELD_BYTES_MAX: usize = 32 << 20;

/// It counts the lines of the log, and the retained messages that were read without their grant.
struct World {
    nowhere: StubEnv,
    readable: Vec<String>,
    lines: AtomicUsize,
    forbidden: AtomicUsize,
}

impl HostEnv for World {
    fn broker(&self) -> &str {
        self.nowhere.broker()
    }

    fn is_leader(&self) -> bool {
        self.nowhere.is_leader()
    }

    fn now_ns(&self) -> u64 {
        self.nowhere.now_ns()
    }

    fn random(&self, bytes: &mut [u8]) -> bool {
        self.nowhere.random(bytes)
    }

    fn retained(&self, topic: &str) -> Option<Vec<u8>> {
        self.forbidden.fetch_add(usize::from(!is_among(&self.readable, topic)), Relaxed);
        Some(b"kept".to_vec())
    }

    fn log(&self, _: &str, _: &ExtensionLine) {
        self.lines.fetch_add(1, Relaxed);
    }
}

/// One extension, and the client that it is called for.
struct Harness {
    setup: Arc<Setup>,
    world: Arc<World>,
    attributes: Attributes,
    has_method: bool,
    is_fed: bool,
}

fn check(input: &[u8]) {
    if input.starts_with(b"\0asm") {
        let Ok(program) = broker_wasm::load(input) else { return };
        for grants in [ALL_GRANTS, ""] {
            Harness::new(grants, MODULE_FUEL).run(&*program, &[Some(Response::default())]);
        }
        return;
    }
    let head = input.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let trial = Harness::new(&String::from_utf8_lossy(head), SCRIPT_FUEL);
    let script = Script::parse(input, trial.setup.spec.allow.clone());
    trial.run(&script, &script.responses);
}

impl Harness {
    fn new(words: &str, fuel: u32) -> Self {
        let has = |word: &str| words.split(' ').any(|it| it == word);
        let list = |word: &str, entry: &str| Vec::from_iter(has(word).then(|| entry.to_owned()));
        let allow = ExtensionGrants {
            log: has("log"),
            metrics: has("metrics"),
            attributes: has("attributes"),
            logins: true,
            disconnect: has("kick"),
            publish: list("out", "out/#"),
            retained: list("retained", "in/+"),
            http: list("http", SERVER),
            store_bytes: if has("store") { 1024 } else { 0 },
        };
        let world = Arc::new(World {
            nowhere: StubEnv::starting_at(0),
            readable: allow.retained.clone(),
            lines: AtomicUsize::new(0),
            forbidden: AtomicUsize::new(0),
        });
        let spec = ExtensionSpec {
            name: "fuzzed".into(),
            topics: vec!["in/#".into()],
            settings: [("a".into(), "setting".into())].into(),
            allow,
            limits: ExtensionLimits { memory_bytes: 128 << 10, fuel, ..ExtensionLimits::DEFAULT },
            ..ExtensionSpec::default()
        };
        let limits = DecodeLimits {
            packet_bytes_max: 1024,
            topic_levels_max: 8,
            payload_format_checked: true,
            ..DecodeLimits::default()
        };
        let (secrets, env) = ([("a".into(), b"secret".to_vec())].into(), Arc::clone(&world));
        let setup = Arc::new(Setup { spec, secrets, shared_state: Arc::default(), env, limits });
        let (has_method, is_fed) = (has("auth"), has("fed"));
        Self { setup, world, attributes: Attributes::default(), has_method, is_fed }
    }

    /// Starts an instance and calls each hook twice, for as long as it is ready.
    fn run(&self, program: &dyn Program, responses: &[Option<Response>]) {
        let ((), taken) = measure(|| {
            let Ok(mut guest) = Guest::new(program, Arc::clone(&self.setup)) else { return };
            let hooks = program.hooks().iter().filter(|hook| *hook != Hook::Start);
            for hook in [Hook::Start].into_iter().chain(hooks.flat_map(|hook| [hook, hook])) {
                let mut event = self.event(hook);
                if let Some(ending) = self.call(&mut guest, &mut event, responses) {
                    self.check_ending(&event, &ending);
                }
                assert!(guest.memory_bytes() <= self.setup.spec.limits.memory_bytes as usize);
                if !guest.is_ready() {
                    return;
                }
            }
        });
        assert!(taken.peak <= HELD_BYTES_MAX, "{taken:?}");
        self.check_kept();
    }

    fn event(&self, hook: Hook) -> Box<Event> {
        let mut event = Event::new(hook);
        for field in [Field::ClientId, Field::Username, Field::Password, Field::Payload] {
            event.set(field, Some(field.name()));
        }
        event.set(Field::Topic, Some("in/a"));
        event.set(Field::Method, (self.has_method && hook == Hook::Authenticate).then_some("m"));
        event.set_number(Number::Qos, Some(1_u8));
        event.address = Some(([127, 0, 0, 1], 1).into());
        event.attributes = Some(Arc::clone(&self.attributes));
        event.author = self.is_fed.then(|| "another".to_owned());
        event
    }

    /// Returns `None` if a start uses more fuel than a hook may. That is legal, but ends the run.
    fn call(
        &self,
        guest: &mut Guest,
        event: &mut Box<Event>,
        responses: &[Option<Response>],
    ) -> Option<CallOutcome> {
        let (spec, mut fuel, mut requests) = (&self.setup.spec, SLICE_FUEL, 0);
        let fuel_max = u64::from(spec.limits.fuel);
        loop {
            match guest.advance(event, fuel) {
                Step::Needs(more) if guest.fuel().saturating_add(more) > fuel_max => {
                    assert_eq!(event.hook(), Hook::Start, "a hook goes on without fuel");
                    return None;
                }
                Step::Needs(more) => fuel = more.max(SLICE_FUEL),
                Step::Requests(request) => {
                    let server = &request.server;
                    let is_listed = server.has_tls && server.host == SERVER && server.port == 443;
                    assert!(is_listed && !spec.allow.http.is_empty(), "{request:?}");
                    assert!(requests < 16, "too many requests");
                    let response = responses.iter().cycle().nth(requests).cloned().flatten();
                    guest.respond(*request, response.ok_or_else(|| "it is down".to_owned()));
                    requests += 1;
                }
                Step::Ended(ending) => return Some(ending),
            }
        }
    }

    fn check_ending(&self, event: &Event, CallOutcome { result, side_effects }: &CallOutcome) {
        let (hook, allow) = (event.hook(), &self.setup.spec.allow);
        let before = self.event(hook);
        let is_kept = |field: &Field| event.get(*field) == before.get(*field);
        assert!([Field::ClientId, Field::Password, Field::Method].iter().all(is_kept));
        assert!(hook == Hook::Authenticate || is_kept(&Field::Username));
        assert!(hook == Hook::Subscribe || event.qos() == before.qos());
        match result {
            Err(why) => {
                assert!(Field::ALL.iter().all(is_kept), "{why}: {event:?}");
                assert!(Number::ALL.iter().all(|it| event.number(*it) == before.number(*it)));
                assert!(
                    side_effects.is_empty() && event.editor.is_none(),
                    "{why}: {side_effects:?}"
                );
                assert!(is_line(why.reveal(), 1024), "{why:?}");
            }
            Ok(HookOutput::Pass) if hook.has_message() => {
                let topic = self.check_message(event);
                assert!(matches("in/#", &topic) || is_among(&allow.publish, &topic), "{topic}");
            }
            Ok(HookOutput::Pass) if matches!(hook, Hook::Subscribe | Hook::Unsubscribe) => {
                let filter = event.text(Field::Topic).expect("a filter is text");
                assert!(TopicFilter::parse(filter, self.setup.limits.topic_levels_max).is_ok());
                assert!(event.qos().is_some());
            }
            Ok(HookOutput::Pass) => assert!(is_kept(&Field::Username)),
            Ok(HookOutput::Refuse(code, why)) => {
                assert!(code.is_error() && is_line(why.reveal(), 256), "{why:?}")
            }
            Ok(HookOutput::Discard) => assert!(hook.has_message()),
            Ok(HookOutput::Allow) => assert!(matches!(hook, Hook::Authenticate | Hook::Authorise)),
            Ok(HookOutput::Challenge) => assert!(hook == Hook::Authenticate && self.has_method),
        }
        assert!(
            side_effects.len() <= if hook == Hook::Start { 0 } else { 64 },
            "{} deeds",
            side_effects.len()
        );
        for deed in side_effects {
            match deed {
                SideEffect::Publish(message) => {
                    assert!(is_among(&allow.publish, &self.check_message(message)), "{message:?}");
                    assert!(hook != Hook::Deliver && !self.is_fed, "it could feed itself");
                }
                SideEffect::Disconnect(_) => assert!(allow.disconnect),
            }
        }
    }

    /// Checks that a client could have sent the message at QoS 0. Returns its topic.
    fn check_message(&self, message: &Event) -> String {
        assert!(message.qos().is_some(), "{message:?}");
        let (version, limits, mut frame) = (ProtocolVersion::V5, &self.setup.limits, Vec::new());
        let topic = message.with_message(|publish| {
            let publish = Publish { qos: QoS::AtMostOnce, ..*publish };
            publish.encode(version, &mut frame).expect("the message can be encoded");
            publish.topic.to_owned()
        });
        let topic = topic.expect("the texts are UTF-8");
        assert!(!topic.is_empty() && frame.len() <= limits.packet_bytes_max, "{message:?}");
        let decoded = decode(&frame, Some(version), limits);
        assert!(matches!(decoded, Ok(Decoded::Packet { .. })), "{decoded:?}");
        topic
    }

    fn check_kept(&self) {
        let (allow, tally) = (&self.setup.spec.allow, self.setup.shared_state.stats(true));
        assert_eq!(self.world.forbidden.load(Relaxed), 0, "it has read a retained message");
        assert!(tally.store_bytes <= u64::from(allow.store_bytes));
        assert!(tally.metrics.len() <= if allow.metrics { 32 } else { 0 });
        // Without the grant, the log has only the host's hints.
        assert!(self.world.lines.load(Relaxed) <= if allow.log { 101 } else { 16 });
        assert!(allow.log || tally.log.iter().all(|line| line.level == ExtensionLevel::Warning));
        assert!(tally.log.len() <= 100 && tally.log.iter().all(|line| is_line(&line.text, 1024)));
        let attributes = self.attributes.lock().expect("nothing has panicked");
        let bytes: usize = attributes.iter().map(|(name, it)| 64 + name.len() + it.len()).sum();
        assert!(bytes <= if allow.attributes { 4096 } else { 0 }, "{bytes} bytes of attributes");
    }
}

fn is_among(filters: &[String], topic: &str) -> bool {
    filters.iter().any(|filter| matches(filter, topic))
}

fn is_line(text: &str, bytes_max: usize) -> bool {
    text.len() <= bytes_max && !text.contains(char::is_control)
}
