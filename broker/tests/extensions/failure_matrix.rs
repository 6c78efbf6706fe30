//! Every entry point and exit, with a `publish` or `deliver` hook in each condition. An acknowledged
//! message is delivered or dead-lettered, and has passed the hooks.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, RwLock};

use base64::prelude::*;
use broker_admin_api::IntegrationState::Failed;
use broker_admin_api::path;
use broker_core::codec::packet::Will;
use mqtt_client::Options;
use serde_json::{Value, json};
use test_kit::guest::{cases, hook};
use test_servers::Web;

use super::{Rig, relay};
use crate::http::{Curl, check, listener};
use crate::support::eventually;
use crate::support::peer::{Peer, durable, will};

/// These entry points can refuse a message. Each has the topic `t/NAME`.
const SYNCHRONOUS: [&str; 4] = ["mqtt5", "mqtt3", "http", "console"];
/// These have acknowledged it before the hook runs.
const DEFERRED: [&str; 5] = ["will", "durable-will", "delayed", "rule", "bridge"];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Condition {
    Healthy,
    Slow,
    Outage,
    Poison,
    Paused,
    NeverLoaded,
}

struct Site {
    rig: Rig,
    /// The brokers behind the inbound and the outbound bridge.
    remotes: [Rig; 2],
    curl: Curl,
    /// The configuration, except for the extensions.
    tables: String,
}

impl Site {
    fn start() -> Option<Self> {
        let ((mut tables, address), remotes) = (listener("")?, [(); 2].map(|()| Rig::started(&[])));
        for (remote, direction) in remotes.iter().zip(["in", "out"]) {
            tables += &format!(
                "\n[[bridge]]\nname = '{direction}'\ntopics = [{{ direction = '{direction}', filter = 't/#' }}]\n"
            );
            tables += &format!("remote = {{ address = 'mqtt://{}' }}\n", remote.alone.address);
        }
        tables += &relay("entry", "raw", "t/rule").replace("{ topic", "{ retain = true, topic");
        tables += &relay("exit", "t/#", "copy");
        tables += "[[stream]]\nname = 's'\ntopics = ['t/#']\nretention.bytes = 1048576\n";
        let mut rig = Rig::new();
        rig.replace(
            "[policy]",
            "[limits]\nmemory_bytes_max = 1000000000\n[policy]\nallow_replay = true",
        );
        rig.start_with(&tables);
        Some(Self { rig, remotes, curl: Curl::plain(address), tables })
    }

    /// Runs a hook that asks a service, and then marks the payload. It traps on the payload `bad`.
    fn install(&self, name: &str, service: &Web, is_loadable: bool) {
        let url = service.url("");
        let ask = format!("(if (i32.ne (call $http 'GET' '{url}/' '' '') 200) (then unreachable))");
        let module = hook(
            name,
            &cases(
                "PAYLOAD",
                &[("bad", "unreachable")],
                &(ask + "(call $write PAYLOAD '{PAYLOAD} checked') PASS"),
            ),
        );
        let memory = if is_loadable { 1 << 20 } else { 256 << 20 };
        let keys =
            format!("topics = ['t/#']\nallow.http = ['{url}']\nlimits.memory_bytes = {memory}");
        self.rig.edit(&(self.tables.clone() + &self.rig.table("x", &module, &keys)));
        match is_loadable {
            true => self.rig.until_runs("x", &module),
            false => _ = self.rig.until_status("x", |it| it.state == Failed),
        }
    }

    /// Retains a message through an entry point. The acknowledgement, or its absence, must be as expected.
    fn send(&self, entry: &str, payload: &str, is_accepted: bool) {
        let (rig, topic) = (&self.rig, &format!("t/{entry}"));
        let will = Will { retain: true, ..will(topic, payload, 0) };
        match entry {
            "mqtt5" if is_accepted => rig.peer(entry).retain(topic, payload),
            "mqtt5" => assert_eq!(rig.peer(entry).publish(topic, payload).0, 0x83),
            "mqtt3" if is_accepted => rig.old_peer(entry).retain(topic, payload),
            "mqtt3" => {
                let mut device = rig.old_peer(entry);
                device.send(topic, payload, 1);
                device.assert_closed();
            }
            "http" => check(
                &self.curl.post("/topics/t/http?qos=1&retain=true", payload),
                if is_accepted { 200 } else { 503 },
                "",
            ),
            "console" => {
                let request = json!({"topic": topic, "qos": 1, "retain": true, "payload_base64": BASE64_STANDARD.encode(payload)});
                let response: Value =
                    rig.call("POST", path::MESSAGES_PUBLISH, &request.to_string());
                assert_eq!(!response.to_string().contains("try again"), is_accepted, "{response}");
            }
            "will" => drop(rig.peer_with(&Options::new(entry).will(will))),
            "durable-will" => drop(rig.peer_with(&durable(entry).will(will))),
            "delayed" => rig.peer(entry).retain("$delayed/1/t/delayed", payload),
            "rule" => rig.peer(entry).pass("raw", payload, 1),
            _ => self.remotes[0].peer(entry).retain(topic, payload),
        }
    }

    fn until_poison_is_dead_lettered(&self, is_entry: bool) {
        self.until_dead_letters("extension", "x", if is_entry { 3 } else { 5 });
        if is_entry {
            self.until_dead_letters("rule", "entry", 1);
            self.until_dead_letters("bridge", "in", 1);
        }
    }

    fn until_dead_letters(&self, kind: &str, name: &str, count: u64) {
        let request = json!({"kind": kind, "name": name}).to_string();
        eventually("the poison messages are dead letters", || {
            let list: Value = self.rig.call("POST", path::DEAD_LETTERS_LIST, &request);
            anyhow::ensure!(
                list["total"].as_u64() >= Some(count) && list["letters"][0]["payload"] == "bad",
                "{list}"
            );
            Ok(())
        });
    }
}

/// Reads until the exit has the message of each entry point, with this suffix, and nothing else.
fn expect(exit: &str, reader: &mut Peer, entries: &[&str], suffix: &str) {
    let expected = BTreeSet::from_iter(entries.iter().map(|entry| format!("{entry}{suffix}")));
    let mut received = BTreeSet::new();
    while received != expected {
        let read = || reader.message_with(|it| String::from_utf8_lossy(it.payload).into_owned());
        let payload = catch_unwind(AssertUnwindSafe(read));
        received
            .insert(payload.unwrap_or_else(|_| panic!("{exit} lacks {:?}", &expected - &received)));
        assert!(received.is_subset(&expected), "{exit}: {received:?}");
    }
}

fn run(name: &str, condition: Condition) {
    let Some(site) = Site::start() else { return };
    let (rig, is_entry) = (&site.rig, name == "publish");
    let is_failing =
        matches!(condition, Condition::Outage | Condition::Paused | Condition::NeverLoaded);
    let state = Arc::new((RwLock::new(()), AtomicBool::new(is_failing)));
    let (shared, stall) =
        (Arc::clone(&state), (condition == Condition::Slow).then(|| state.0.write()));
    let service = Web::start(move |_| {
        drop(shared.0.read());
        (if shared.1.load(SeqCst) { 503 } else { 200 }, String::new())
    });
    site.install(name, &service, condition != Condition::NeverLoaded);
    rig.peer_with(&durable("queued")).subscribed("t/#").leave();
    let mut rule = rig.reader("rule-output", "copy");
    let mut exits = vec![
        ("live", rig.reader("live", "t/#")),
        ("shared", rig.reader("shared", "$share/g/t/#")),
        ("bridge", site.remotes[1].reader("far", "t/#")),
    ];
    site.rig.until("in", |it| it.connected == Some(true));
    let mut entries = [&SYNCHRONOUS[..], &DEFERRED].concat();
    if condition == Condition::Paused {
        let mut faulty = rig.peer("faulty");
        (0..10).for_each(|_| faulty.send("t/faulty", "bad", 0));
        rig.until_status("x", |it| it.tally.is_paused);
    } else if condition == Condition::Poison {
        let poisoned = if is_entry { &entries[..] } else { &["mqtt3"] };
        poisoned.iter().for_each(|entry| site.send(entry, "bad", !is_entry));
    }
    DEFERRED.iter().for_each(|entry| site.send(entry, entry, true));
    let is_postponed = is_entry && is_failing;
    std::thread::scope(|scope| {
        let site = &site;
        let senders =
            SYNCHRONOUS.map(|entry| scope.spawn(move || site.send(entry, entry, !is_postponed)));
        // A slow publish hook delays the acknowledgements.
        if !is_entry || stall.is_none() {
            senders.into_iter().for_each(|sender| sender.join().unwrap());
        }
        exits.push(("queued", rig.peer_with(&durable("queued"))));
        exits.push(("replay", rig.reader("replay", "$stream/s/@first/t/#")));
        exits.push(("retained", rig.reader("retained", "t/#")));
        if is_failing {
            for entry in SYNCHRONOUS {
                let status = if is_entry { 404 } else { 503 };
                check(&site.curl.get(&format!("/retained/t/{entry}")), status, "");
            }
            rig.until_status("x", |it| it.tally.failures + it.tally.skipped >= 25);
        }
        drop(stall);
    });
    state.1.store(false, SeqCst);
    if condition == Condition::NeverLoaded {
        site.install(name, &service, true);
    }
    SYNCHRONOUS.iter().filter(|_| is_postponed).for_each(|entry| site.send(entry, entry, true));
    exits.iter_mut().for_each(|(exit, reader)| expect(exit, reader, &entries, " checked"));
    expect("retained later", &mut rig.reader("later", "t/#"), &entries, " checked");
    for entry in &entries {
        check(&site.curl.get(&format!("/retained/t/{entry}")), 200, &format!("{entry} checked"));
    }
    // Rules get messages before the deliver hooks.
    entries.extend(
        (!is_entry && matches!(condition, Condition::Poison | Condition::Paused)).then_some("bad"),
    );
    expect("rule", &mut rule, &entries, if is_entry { " checked" } else { "" });
    if condition == Condition::Poison {
        site.until_poison_is_dead_lettered(is_entry);
    }
}

#[test]
fn a_healthy_hook_checks_every_path() {
    ["publish", "deliver"].into_iter().for_each(|name| run(name, Condition::Healthy));
}

#[test]
fn a_slow_hook_loses_nothing() {
    ["publish", "deliver"].into_iter().for_each(|name| run(name, Condition::Slow));
}

#[test]
fn an_outage_loses_nothing() {
    ["publish", "deliver"].into_iter().for_each(|name| run(name, Condition::Outage));
}

#[test]
fn a_poison_message_is_dead_lettered_and_blocks_no_path() {
    ["publish", "deliver"].into_iter().for_each(|name| run(name, Condition::Poison));
}

#[test]
fn a_pause_loses_nothing() {
    ["publish", "deliver"].into_iter().for_each(|name| run(name, Condition::Paused));
}

#[test]
fn messages_wait_for_a_hook_that_has_never_loaded() {
    ["publish", "deliver"].into_iter().for_each(|name| run(name, Condition::NeverLoaded));
}
