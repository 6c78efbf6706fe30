//! Host services for extensions, with and without grants.

use std::io::{BufReader, Write as _};
use std::sync::Arc;

use broker_admin_api::ExtensionLevel;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use test_kit::certificates::{ALWAYS, Ca, der};
use test_kit::guest::{cases, hook};
use test_kit::http::HttpMessage;

use super::{Held, Rig, Service, assert_has, publishing, relay};
use crate::support::eventually;
use crate::support::peer::{Peer, durable, shown};

/// A module that makes the call specified in a payload, and replaces it with the result.
fn caller(calls: &[(&str, &str)]) -> Vec<u8> {
    let tell = |call| {
        format!(
            "(call $write PAYLOAD (call $join (call $decimal (i64.extend_i32_s {call})) ' {{RESULT}}')) PASS"
        )
    };
    let bodies = Vec::from_iter(calls.iter().map(|(_, call)| tell(call)));
    let all = Vec::from_iter(calls.iter().zip(&bodies).map(|((name, _), body)| (*name, &**body)));
    hook("publish", &cases("PAYLOAD", &all, "PASS"))
}

/// Two clients that use such a module.
struct Asker {
    pump: Peer,
    reader: Peer,
    topic: &'static str,
}

impl Asker {
    fn new(rig: &Rig, topic: &'static str) -> Self {
        Self { pump: rig.peer(topic), reader: rig.reader(&format!("{topic}-reader"), topic), topic }
    }

    /// The service's return value and result.
    fn ask(&mut self, name: &str) -> String {
        self.pump.send(self.topic, name, 1);
        self.answer()
    }

    fn answer(&mut self) -> String {
        assert_eq!(self.pump.acknowledgement().0, 0);
        self.reader.message_with(|it| String::from_utf8_lossy(it.payload).trim().to_owned())
    }
}

/// Each call with its name, its answer with the grant, and a part of its answer without.
const CALLS: [(&str, &str, &str, &str); 12] = [
    ("log", "(call $log 2 'hello from {CLIENT_ID}')", "0", "allow.log"),
    ("count", "(call $count 'seen' 3L)", "0", "allow.metrics"),
    ("gauge", "(call $gauge 'level' -4L)", "0", "allow.metrics"),
    ("setting", "(call $setting 'unit')", "3 bar", "-1"),
    ("secret", "(call $secret 'key')", "6 s3cret", "-1"),
    ("set_attribute", "(call $set_attribute 'site' 'north')", "0", "allow.attributes"),
    ("attribute", "(call $attribute 'site')", "5 north", "allow.attributes"),
    ("store_set", "(call $store_set 'k' 'value' 0)", "0", "has no store"),
    ("store_get", "(call $store_get 'k')", "5 value", "has no store"),
    ("retained", "(call $retained 'config/a')", "4 kept", "allow.retained"),
    ("publish", "(call $publish 'out' 'x' '' 'text/plain' '' 1 1)", "0", "allow.publish"),
    ("disconnect", "(call $disconnect 'idler')", "0", "allow.disconnect"),
];

#[test]
fn each_service_works_with_its_grant_and_otherwise_names_the_missing_grant() {
    let (mut rig, module) = (Rig::new(), caller(&CALLS.map(|(name, call, ..)| (name, call))));
    std::fs::write(rig.path("key"), "s3cret").unwrap();
    let grants = format!(
        "topics = ['may']\nsettings.unit = 'bar'\nsecrets.key = {:?}\n[extension.allow]\n\
         log = true\nmetrics = true\nattributes = true\ndisconnect = true\nstore_bytes = 1000\n\
         retained = ['config/#']\npublish = ['out']",
        rig.path("key")
    );
    let tables =
        rig.table("may", &module, &grants) + &rig.table("not", &module, "topics = ['not']");
    rig.start_with(&tables);
    ["may", "not"].into_iter().for_each(|name| rig.until_runs(name, &module));
    let mut idler = rig.peer("idler");
    idler.retain("config/a", "kept");
    let mut out = rig.reader("out", "out");

    let mut not = Asker::new(&rig, "not");
    CALLS.iter().for_each(|&(name, _, _, denied)| assert_has(&not.ask(name), &["-", denied]));
    idler.assert_quiet();
    out.assert_quiet();
    let tally = rig.status("not").tally;
    assert!(tally.metrics.is_empty() && tally.store_bytes == 0, "{tally:?}");
    assert!(tally.log.iter().all(|line| !line.text.contains("hello")), "{tally:?}");
    rig.until_logged("not", "may not publish to \"out\": add it to allow.publish");

    let mut may = Asker::new(&rig, "may");
    CALLS.iter().for_each(|&(name, _, granted, _)| assert_eq!(may.ask(name), granted, "{name}"));
    assert_eq!(idler.reply().0, 0x98);
    let typed = out.message_with(|it| (shown(it), it.properties.content_type.map(str::to_owned)));
    assert_eq!(typed, ("out x".into(), Some("text/plain".into())));
    assert_eq!(rig.reader("late", "out").message(), "out x");
    assert_eq!(rig.metrics("may"), [("level".into(), -4), ("seen".into(), 3)].into());
    let tally = rig.status("may").tally;
    assert_eq!(
        (&*tally.log[0].text, tally.log[0].level),
        ("hello from may", ExtensionLevel::Warning)
    );
    assert!(tally.store_bytes > 0);
    rig.until_logged("may", "hello from may");

    let mut next = Asker::new(&rig, "may");
    assert_eq!([next.ask("attribute"), next.ask("store_get")], ["-1", "5 value"]);
    std::fs::write(rig.path("new-key"), "rotated").unwrap();
    std::fs::rename(rig.path("new-key"), rig.path("key")).unwrap();
    eventually("the new secret is read", || next.ask("secret") == "7 rotated");
    assert_eq!(next.ask("store_get"), "5 value");
    assert_eq!(rig.alone.lines_with("s3cret"), [""; 0]);
}

#[test]
fn https_reaches_a_server_only_if_its_certificate_is_trusted() {
    let (service, ca, mut rig) = (Service::start(), Ca::root("ours"), Rig::new());
    let (server, ca_file) = (format!("localhost:{}", service.address.port()), rig.path("ca.crt"));
    std::fs::write(&ca_file, &ca.pem).unwrap();
    let module = caller(&[("get", &format!("(call $http 'GET' 'https://{server}/a' '' '')"))]);
    let keys = format!("allow.http = [{server:?}]\ntls.ca_file = {ca_file:?}");
    rig.start_with(&rig.table("web", &module, &keys));
    rig.until_runs("web", &module);
    let mut requester = Asker::new(&rig, "t");
    for (issuer, said) in [(Ca::root("theirs"), "certificate"), (ca, "200 hi")] {
        let leaf = issuer.localhost(ALWAYS);
        let provider = test_kit::certificates::provider();
        let config =
            ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.unwrap().with_no_client_auth();
        let config = config.with_single_cert(vec![der(&leaf.alone)], leaf.key_der()).unwrap();
        requester.pump.send("t", "get", 1);
        let (tcp, _) = eventually("the service is called", || service.listener.accept().ok());
        let mut tls = StreamOwned::new(ServerConnection::new(Arc::new(config)).unwrap(), tcp);
        if HttpMessage::read(&mut BufReader::new(&mut tls)).is_ok() {
            tls.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi").unwrap();
        }
        assert_has(&requester.answer(), &[said]);
    }
}

#[test]
fn http_reaches_only_listed_servers_also_by_a_redirect() {
    let (listed, second, unlisted) = (Service::start(), Service::start(), Service::start());
    let headers = r"'\05\00\00\00x-key\02\00\00\00k1'";
    let put = format!("(call $http 'PUT' '{}/a?b=c' {headers} 'body')", listed.url());
    let module = caller(&[("put", &put), ("unlisted", &unlisted.post("''"))]);
    let keys = format!("allow.http = [{:?}, {:?}]", listed.url(), second.url());
    let rig = Rig::started(&[("web", &module, &keys)]);
    let mut requester = Asker::new(&rig, "t");
    let not_listed = format!("{} is not listed in allow.http", unlisted.url());
    assert_eq!(requester.ask("unlisted"), format!("-2 {not_listed}"));
    let mut put = |answer: &dyn Fn(Held)| {
        requester.pump.send("t", "put", 1);
        let held = listed.asked("body");
        assert_has(&held.request.head, &["PUT /a?b=c HTTP/1.1", "x-key: k1"]);
        answer(held);
        requester.answer()
    };
    let to = |service: &Service| format!("location: {}/next\r\n", service.url());

    assert_eq!(put(&|held| held.answer(404, "nobody")), "404 nobody");
    let followed = put(&|held| {
        held.answer_with(307, &to(&second), "");
        let held = second.asked("body");
        assert!(!held.request.head.contains("x-key"), "the header was for the first server");
        held.answer(200, "there");
    });
    assert_eq!(followed, "200 there");
    assert_has(
        &put(&|held| held.answer_with(302, &to(&unlisted), "")),
        &["-2", "redirects, but", &not_listed],
    );
    assert!(put(&|held| held.answer_with(200, "no header\r\n", "")).starts_with("-2 "));
    assert!(unlisted.is_idle());
}

#[test]
fn a_message_is_published_only_if_its_call_succeeds_and_is_committed_before_the_acknowledgement() {
    let verdict = cases("PAYLOAD", &[("bug", "unreachable"), ("refuse", "REFUSE")], "PASS");
    let module = hook("publish", &(publishing("copy", "{PAYLOAD}") + &verdict));
    let mut rig = Rig::started(&[("copy", &module, "allow.publish = ['copy']")]);
    rig.peer_with(&durable("away")).subscribed("copy").leave();
    let mut pump = rig.peer("pump");
    assert_eq!(["bug", "refuse", "fine"].map(|it| pump.publish("t", it).0), [0x83, 0x87, 0]);
    rig.restart();
    let mut away = rig.peer_with(&durable("away"));
    assert_eq!(away.messages(), ["copy refuse", "copy fine"]);
    away.assert_quiet();
}

#[test]
fn a_publish_loop_terminates() {
    let mut rig = Rig::new();
    let all = [("own", "own"), ("ping", "pong"), ("pong", "ping"), ("ring", "round")];
    let all = all.map(|(from, to)| (from, to, hook("publish", &(publishing(to, from) + "PASS"))));
    let tables = all.iter().map(|(from, to, module)| {
        rig.table(from, module, &format!("topics = ['{from}']\nallow.publish = ['{to}']"))
    });
    let tables = String::from_iter(tables) + &relay("back", "round", "ring");
    rig.start_with(&tables);
    all.iter().for_each(|(name, _, module)| rig.until_runs(name, module));
    let (mut reader, mut pump) = (rig.reader("reader", "#"), rig.peer("pump"));

    pump.pass("own", "x", 1);
    assert_eq!(reader.sorted_messages(), ["own own", "own x"]);
    pump.pass("ping", "x", 1);
    assert_eq!(reader.sorted_messages(), ["ping x", "pong ping"]);
    rig.until_logged("pong", "that could cause a loop");
    reader.leave();

    pump.pass("ring", "x", 1);
    eventually("the extension or the rule ends the ring", || {
        let log = rig.status("ring").tally.log;
        log.iter().any(|line| line.text.contains("could cause a loop"))
            || !rig.dead_letters("back").is_empty()
    });
    assert!(rig.drained("back").counts.received <= 3);
}

#[test]
fn a_flood_of_log_lines_is_counted_and_fills_no_log() {
    let flood = r"(loop $again (drop (call $log 1 'flood\0aof lines'))
        (br_if $again (i32.lt_u (local.tee $i (i32.add (local.get $i) 1)) 800))) PASS";
    let rig = Rig::started(&[("loud", &hook("publish", flood), "allow.log = true")]);
    rig.peer("pump").pass("t", "x", 1);
    rig.alone.log("further lines are dropped");
    let tally = rig.status("loud").tally;
    assert!(tally.log.len() == 100 && tally.log_dropped >= 400, "{tally:?}");
    assert!((1..=400).contains(&rig.alone.lines_with("flood of lines").len()));
}
