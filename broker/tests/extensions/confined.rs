//! Guests that misbehave. `make test-confined` runs these tests with other builds of the broker.

use broker_admin_api::IntegrationState::{Failed, Running};
use mqtt_client::Options;
use test_kit::guest::{Module, cases, hook};

use super::{Rig, assert_has};
use crate::support::eventually;
use crate::support::peer::{Peer, reply, shown};

const LOOP: &str = "(loop $again (br $again)) PASS";
const RECURSION: &str = "(call $deeper) PASS";
const DEEPER: &str = "(func $deeper (call $deeper))";
const NO_FUEL: &str = "the call used all its fuel of 1000000";

/// Each fault, with its name and expected status message.
const MISDEEDS: [(&str, &str, &str); 10] = [
    ("loop", LOOP, NO_FUEL),
    // An interpreter may use its own stack for each of these instructions.
    ("growing", "(loop $again (drop (memory.grow (local.get $i))) (br $again)) PASS", NO_FUEL),
    ("calling", "(loop $again (drop (call $is TOPIC 't')) (br $again)) PASS", NO_FUEL),
    ("trap", "(call $write REASON 'no sensor 7') unreachable", "no sensor 7 (the module trapped"),
    ("fail", "(call $write REASON 'the map is empty') FAIL", "the map is empty"),
    ("memory", "(loop $again (drop (memory.grow 1)) (br $again)) PASS", "exceeded its 1024 KiB"),
    ("recursion", RECURSION, "check for infinite recursion"),
    ("pointer", "(call $write PAYLOAD 65000 1000) PASS", "outside its memory"),
    ("topic", "(call $write TOPIC 'a/#') PASS", "the topic \"a/#\" is invalid"),
    ("move", "(call $write TOPIC 'elsewhere') PASS", "add the topic to allow.publish"),
];

/// Changes the message, then causes the fault that the payload specifies.
fn villain() -> Vec<u8> {
    let body = cases("PAYLOAD", &MISDEEDS.map(|(name, body, _)| (name, body)), "PASS");
    let body = format!("(call $write CONTENT_TYPE 'touched') {body}");
    Module::new().with(DEEPER).hook("publish", &body).bytes()
}

#[test]
fn each_guest_fault_is_confined_to_its_call_follows_on_failure_and_shows_in_the_status() {
    let module = villain();
    let keys = |name, on_failure| {
        format!("topics = ['{name}']\non_failure = '{on_failure}'\nlimits.memory_bytes = 1048576")
    };
    let (strict, lenient) = (keys("strict", "refuse"), keys("lenient", "continue"));
    let rig = Rig::started(&[("strict", &module, &strict), ("lenient", &module, &lenient)]);
    let (mut reader, mut pump) = (rig.reader("reader", "#"), rig.peer("pump"));
    let mut next = || reader.message_with(|it| (shown(it), it.properties.content_type.is_some()));
    for (count, (misdeed, _, said)) in (1..).zip(MISDEEDS) {
        assert_eq!(pump.publish("strict", misdeed), reply(0x83, "extension strict has failed"));
        pump.pass("lenient", misdeed, 1);
        assert_eq!(next(), (format!("lenient {misdeed}"), false));
        for name in ["strict", "lenient"] {
            pump.pass(name, "fine", 1);
            assert_eq!(next(), (format!("{name} fine"), true));
            let status = rig.status(name);
            assert_eq!((status.state, status.tally.failures), (Running, count), "{misdeed}");
            assert_has(&status.last_error.unwrap().message, &["publish failed: "]);
            rig.until_logged(name, said);
        }
    }
    rig.alone.log_with(&["strict", "[redacted] (the module trapped"]);
}

#[test]
fn the_failures_of_other_hooks_are_confined_and_follow_on_failure() {
    let module = Module::new()
        .with(DEEPER)
        .hook("connect", &cases("CLIENT_ID", &[("bad", LOOP)], "PASS"))
        .hook("subscribe", &cases("TOPIC", &[("bad", RECURSION)], "PASS"))
        .hook("unsubscribe", &cases("TOPIC", &[("t", "unreachable")], "PASS"))
        .hook("deliver", &cases("PAYLOAD", &[("bad", LOOP)], "PASS"))
        .hook("disconnect", &cases("CLIENT_ID", &[("last", RECURSION)], "PASS"))
        .bytes();
    let rig = Rig::started(&[("all", &module, "")]);
    let failed = |code| reply(code, "extension all has failed");
    assert_eq!(Peer::open(rig.alone.address).connect(&Options::new("bad")), failed(0x88));
    let (mut reader, mut pump) = (rig.reader("reader", "t"), rig.peer("pump"));
    assert_eq!([reader.subscribe("bad"), reader.unsubscribe("t")], [failed(0x83), failed(0x83)]);
    ["bad", "fine"].into_iter().for_each(|payload| pump.pass("t", payload, 1));
    assert_eq!(reader.message(), "t fine");
    rig.peer("last").leave();
    rig.until_logged("all", "disconnect failed: stack overflow");

    rig.edit(&rig.table("all", &module, "on_failure = 'continue'"));
    rig.until_status("all", |it| it.state == Running && !it.refuses_on_failure);
    pump.pass("t", "bad", 1);
    assert_eq!(reader.message(), "t bad");
    assert_eq!([reader.subscribe("bad"), reader.unsubscribe("t")], [reply(2, ""), reply(0, "")]);
    rig.peer("bad").assert_quiet();
}

#[test]
fn an_extension_that_keeps_failing_is_confined_by_a_pause_and_tried_again() {
    let rig = Rig::started(&[("shaky", &villain(), "topics = ['t']")]);
    let mut pumps = [rig.peer("a"), rig.peer("b")];
    (0..5).for_each(|_| assert_eq!(pumps[0].publish("t", "trap").0, 0x83));
    rig.until_logged("shaky", "is paused for 1 s");
    pumps[1].pass("t", "one client pauses only itself", 1);
    eventually("its own calls are tried again", || pumps[0].publish("t", "fine").0 == 0);

    (0..5).for_each(|n| assert_eq!(pumps[n % 2].publish("t", "trap").0, 0x83));
    let status = rig.until_status("shaky", |it| it.tally.is_paused);
    assert_eq!(status.state, Failed);
    assert_has(&status.problem.unwrap(), &["paused"]);
    eventually("a call is left out", || {
        assert_eq!(pumps[0].publish("t", "trap").0, 0x83);
        rig.status("shaky").tally.skipped > status.tally.skipped
    });
    pumps[0].pass("unhooked", "x", 1);
    eventually("it is tried again", || pumps[1].publish("t", "fine").0 == 0);
    let status = rig.until_status("shaky", |it| it.state == Running && !it.tally.is_paused);
    assert_eq!(status.problem, None);
    assert_has(&status.last_error.unwrap().message, &["the module trapped"]);
}

/// The loop ends only when another client's message has passed the same extension.
#[test]
fn a_loop_with_much_fuel_is_confined_while_the_only_worker_serves_others() {
    let spin = "(call $count 'spinning' 1L)
        (loop $look
          (loop $spin (br_if $spin (i32.rem_u (local.tee $i (i32.add (local.get $i) 1)) 100000)))
          (br_if $look (i32.eq (call $store_get 'stop') NONE)))
        PASS";
    let stop = "(call $store_set 'stop' 'now' 0) PASS";
    let module = hook("publish", &cases("PAYLOAD", &[("spin", spin), ("stop", stop)], "PASS"));
    let keys = "limits.fuel = 4000000000\nallow = { metrics = true, store_bytes = 1000 }";
    let rig = Rig::started(&[("spin", &module, keys)]);
    let (mut reader, mut hog) = (rig.reader("reader", "t"), rig.peer("hog"));
    hog.send("t", "spin", 1);
    rig.until_status("spin", |it| it.tally.metrics.contains_key("spinning"));
    let mut other = rig.peer("other");
    other.pass("t", "meanwhile", 1);
    assert_eq!(reader.message(), "t meanwhile");
    other.pass("t", "stop", 1);
    assert_eq!(hog.acknowledgement(), reply(0, ""));
    assert_eq!(reader.sorted_messages(), ["t spin", "t stop"]);
}

#[test]
fn a_guest_that_uses_all_its_fuel_on_every_message_is_confined_to_their_publisher() {
    let rig = Rig::started(&[("hungry", &villain(), "")]);
    let (mut reader, mut hog, mut other) =
        (rig.reader("reader", "t"), rig.peer("hog"), rig.peer("other"));
    (0..20).for_each(|_| hog.send("t", "loop", 1));
    for number in 0..20 {
        other.pass("t", &number.to_string(), 1);
        assert_eq!(reader.message(), format!("t {number}"));
    }
    (0..20).for_each(|_| assert_eq!(hog.acknowledgement().0, 0x83));
    let tally = rig.status("hungry").tally;
    assert_eq!(tally.failures + tally.skipped, 20);
}
