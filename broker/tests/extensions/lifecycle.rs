//! New versions, broken versions and restarts of a stand-alone broker's extensions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use broker_admin_api::IntegrationState::Failed;
use test_kit::guest::{Module, cases, hook, padded, wasm};
use test_servers::Web;

use super::{Rig, assert_has, digest};
use crate::support::eventually;
use crate::support::load::Load;
use crate::support::peer::reply;
use crate::support::process::program;

/// Replaces each payload with this text.
fn version(text: &str) -> Module {
    Module::new().hook("publish", &format!("(call $write PAYLOAD '{text}') PASS"))
}

/// Redirects the load to its subscriber. Fails if a later version has run on the connection.
fn mover(number: usize) -> Vec<u8> {
    let to = cases(
        "TOPIC",
        &[("in/1", "(call $write TOPIC 'load/1') PASS")],
        "(call $write TOPIC 'load/2') PASS",
    );
    let body = format!(
        "(if (i32.gt_s (call $attribute 'version') {number}) (then (return FAIL)))
         (call $set_attribute 'version' '{}') (call $count 'v{number}' 1L) {to}",
        "i".repeat(number)
    );
    hook("publish", &body)
}

#[test]
fn a_new_version_takes_over_between_two_messages_and_loses_none() {
    let keys =
        "topics = ['in/#']\nallow = { publish = ['load/#'], attributes = true, metrics = true }";
    let rig = Rig::started(&[("move", &mover(1), keys)]);
    let load = Load::anonymous(rig.alone.address, ["in/1", "in/2"]);
    for module in [mover(2), mover(3)] {
        load.flows();
        rig.edit(&rig.table("move", &module, keys));
        rig.until_runs("move", &module);
    }
    load.flows();
    let (last, resumed) = load.finish();
    assert_eq!(resumed, 0);
    let tally = rig.status("move").tally;
    assert_eq!((tally.failures, tally.skipped, tally.metrics.len()), (0, 0, 3));
    assert_eq!(tally.metrics.values().sum::<i64>().cast_unsigned(), last[0] + last[1]);
}

/// Invalid modules and keys, each with part of the error message.
fn mistakes() -> Vec<(Vec<u8>, String, &'static str)> {
    let good = version("new");
    let import = Module::new().with(r#"(import "env" "system" (func))"#).hook("publish", "PASS");
    let later = wasm(r#"(module (func (export "dunlin_abi_2")))"#);
    let no_start = good.clone().hook("start", "(call $write REASON 'the unit is missing') FAIL");
    let modules = [
        (b"#!/bin/sh".to_vec(), "not a WebAssembly module"),
        (b"\0asm\x0d\0\x01\0".to_vec(), "is a component"),
        (good.bytes()[..200].to_vec(), "is damaged"),
        (padded(good.bytes(), (16 << 20) + 1), "16 MiB"),
        (import.bytes(), "imports env.system, which the broker does not provide"),
        (later, "is for ABI version 2"),
        (no_start.bytes(), "start failed: the unit is missing"),
        (hook("authenticate", "ALLOW"), "set logins to true"),
    ];
    let wrong_digest =
        (good.bytes(), format!("sha256 = {:?}", digest(b"other")), "correct the digest");
    let all = modules.into_iter().map(|(module, said)| (module, String::new(), said));
    all.chain([wrong_digest]).collect()
}

#[test]
fn a_bad_module_is_refused_with_a_reason_by_reload_check_and_start() {
    let old = version("old").bytes();
    let mut rig = Rig::started(&[("x", &old, &format!("sha256 = {:?}", digest(&old)))]);
    let (mut reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    for (module, keys, said) in mistakes() {
        rig.reload(&rig.table("x", &module, &keys), said);
        pump.pass("t", "x", 1);
        assert_eq!(reader.message(), "t old", "{said}");
        for words in [&["check", "--config"][..], &["run", "--test-config", "--config"]] {
            let check = program().args(words).arg(rig.path("broker.toml")).output();
            let check = check.unwrap();
            assert!(!check.status.success(), "{said}");
            assert_has(&String::from_utf8_lossy(&check.stderr), &[said]);
        }
    }
    assert_eq!(rig.status("x").tally.digest, digest(&old));
    rig.alone.kill();
    rig.alone.forget_lines();
    rig.alone.start();
    rig.alone.wait_for_end("correct the digest");
    std::fs::remove_file(rig.path("x.wasm")).unwrap();
    rig.alone.start();
    rig.alone.wait_for_end("x.wasm cannot be read");
}

/// A service that is down until the flag is set, the start of a module that needs it, and its grant.
fn outage() -> (Web, Arc<AtomicBool>, String, String) {
    let is_up = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&is_up);
    let web = Web::start(move |_| (if seen.load(Relaxed) { 200 } else { 503 }, String::new()));
    let start = format!(
        "(if (i32.eq (call $http 'GET' '{}' '' '') 200) (then (return PASS)))
         (call $write REASON 'no table yet') FAIL",
        web.url("/")
    );
    let grant = format!("allow.http = [{:?}]\n", web.url(""));
    (web, is_up, start, grant)
}

#[test]
fn a_version_that_does_not_start_leaves_the_old_one_running_until_it_does() {
    let (_web, is_up, start, grant) = outage();
    let (old, new) = (version("old").bytes(), version("new").hook("start", &start).bytes());
    let rig = Rig::started(&[("x", &old, "")]);
    let (mut reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    rig.edit(&rig.table("x", &new, &grant));
    let status = rig.until_status("x", |it| it.state == Failed);
    assert_has(&status.problem.unwrap(), &["no table yet"]);
    assert_eq!((status.digest, status.tally.digest), (digest(&new), digest(&old)));
    pump.pass("t", "x", 1);
    assert_eq!(reader.message(), "t old");
    is_up.store(true, Relaxed);
    rig.until_runs("x", &new);
    pump.pass("t", "x", 1);
    assert_eq!(reader.message(), "t new");
}

#[test]
fn the_hooks_of_an_extension_that_has_never_loaded_follow_on_failure() {
    let (_web, is_up, start, grant) = outage();
    let inbound = version("in").hook("start", &start).bytes();
    let outbound =
        Module::new().hook("start", &start).hook("deliver", "(call $write PAYLOAD 'out') PASS");
    let all = [
        ("strict", &inbound, "refuse"),
        ("lenient", &inbound, "continue"),
        ("post", &outbound.bytes(), "refuse"),
    ];
    let mut rig = Rig::new();
    let tables = all.map(|(name, module, on_failure)| {
        rig.table(name, module, &format!("{grant}topics = ['{name}']\non_failure = '{on_failure}'"))
    });
    rig.start_with(&tables.concat());
    let (mut reader, mut pump, mut old) =
        (rig.reader("reader", "#"), rig.peer("pump"), rig.old_peer("old"));
    assert_eq!(pump.publish("strict", "x"), reply(0x83, "extension strict has failed"));
    old.send("strict", "x", 1);
    old.assert_closed();
    pump.pass("lenient", "x", 1);
    assert_eq!(reader.message(), "lenient x");
    pump.pass("post", "x", 1);
    rig.until_status("post", |it| it.state == Failed);

    is_up.store(true, Relaxed);
    assert_eq!(reader.message(), "post out");
    eventually("it is loaded", || pump.publish("strict", "x").0 == 0);
    assert_eq!(reader.message(), "strict in");
}

#[test]
fn reload_adds_and_removes_an_extension_and_its_store_survives_upgrades_but_not_restarts() {
    let counter = |name: &str| {
        let body = format!(
            "(call $store_add 'n' 1L 0) (call $read RESULT 0 8)
             (call $write PAYLOAD (call $join '{name} ' (call $decimal (i64.load 0)))) PASS"
        );
        Module::new()
            .hook("publish", &body)
            .hook("subscribe", &cases("TOPIC", &[("#", "REFUSE")], "PASS"))
    };
    let mut rig = Rig::new();
    rig.start_with("");
    let (mut reader, mut pump) = (rig.reader("reader", "#"), rig.peer("pump"));
    let last = counter("b").bytes();
    for (module, expected) in [(&counter("a").bytes(), "t a 1"), (&last, "t b 2")] {
        rig.edit(&rig.table("x", module, "allow.store_bytes = 1000"));
        rig.until_runs("x", module);
        pump.pass("t", "x", 1);
        assert_eq!(reader.message(), expected, "an existing subscription is not asked about");
    }
    rig.restart();
    rig.until_runs("x", &last);
    let (mut reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    pump.pass("t", "x", 1);
    assert_eq!(reader.message(), "t b 1");
    rig.edit("");
    eventually("it is gone", || {
        pump.pass("t", "x", 1);
        reader.message() == "t x"
    });
    assert_eq!(reader.subscribe("#").0, 2);
}
