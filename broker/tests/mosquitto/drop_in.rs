//! Tests that replacing Mosquitto preserves stored data and ACL denials.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use test_kit::Openssl;
use test_kit::Process;

use crate::support::client::{SUBACK, subscribe_to};
use crate::support::mosquitto::{Mosquitto, publish};

const NOT_AUTHORIZED: u8 = 0x87;
const LISTENER: &str = "listener PORT 127.0.0.1\nallow_anonymous true\n";
const PLUGIN: &str = "plugin mosquitto_dynamic_security.so\nplugin_opt_config_file rights\n";

fn start(broker: &mut Mosquitto, lines: &str) {
    broker.start_with(&[LISTENER, lines].concat());
}

/// The exit code and the output of `--test-config`.
fn test_config(broker: &Mosquitto, lines: &str) -> (i32, String) {
    broker.write("m.conf", &[LISTENER, lines].concat());
    let output = broker.command(&["-c", "m.conf", "--test-config"]).output().unwrap();
    let text = test_kit::printed(&output);
    (output.status.code().unwrap(), text)
}

/// A running broker with a retained message in the `dunlin` directory.
fn with_data() -> Mosquitto {
    let mut broker = Mosquitto::new();
    start(&mut broker, "persistence true\n");
    publish(&mut broker.client("p", None, b""), "kept", true);
    broker
}

/// The same, with the directory as earlier versions left it.
fn with_earlier_data() -> Mosquitto {
    let broker = with_data();
    let _ = std::fs::remove_file(broker.path("dunlin/claimed"));
    broker
}

/// Starts the broker again with this `persistence_file`, and looks for the retained message.
fn finds_data(broker: &mut Mosquitto, file: &str) -> bool {
    assert_eq!(broker.stop().code(), Some(0));
    start(broker, &format!("persistence true\npersistence_file {file}\n"));
    let mut client = broker.client("s", None, b"");
    client.subscribe("kept", 0);
    client.message_before_ping().is_some()
}

#[test]
fn data_of_a_version_that_ignored_the_persistence_file_goes_to_one_broker() {
    let mut broker = with_earlier_data();
    assert!(finds_data(&mut broker, "one.db"));
    assert!(!finds_data(&mut broker, "two.db"));
    assert!(finds_data(&mut broker, "one.db"));
}

#[test]
fn earlier_data_that_can_not_be_moved_is_used_in_place() {
    let mut broker = with_earlier_data();
    for _ in 0..2 {
        assert!(finds_data(&mut broker, "missing/one.db"));
    }
}

#[test]
fn a_stopped_broker_with_the_default_persistence_file_keeps_its_data() {
    let mut broker = with_data();
    assert!(!finds_data(&mut broker, "one.db"));
    assert!(finds_data(&mut broker, "mosquitto.db"));
}

#[test]
fn a_start_beside_a_running_earlier_version_fails_and_leaves_the_data_for_the_next() {
    let mut broker = with_earlier_data();
    broker.write("n.conf", &format!("{LISTENER}persistence true\npersistence_file one.db\n"));
    assert!(!broker.command(&["-c", "n.conf"]).output().unwrap().status.success());
    assert!(!broker.path("dunlin-one.db").exists());
    assert!(finds_data(&mut broker, "one.db"));
}

#[test]
fn a_persistence_file_without_a_location_may_be_an_absolute_path() {
    let mut broker = Mosquitto::new();
    let file = broker.path("one.db");
    start(&mut broker, &format!("persistence true\npersistence_file {}\n", file.display()));
    assert!(broker.path("dunlin-one.db").exists());
}

#[test]
fn topic_lines_are_literal_and_a_deny_also_applies_as_a_pattern() {
    let mut broker = Mosquitto::new();
    broker.write("rights", "topic deny a%cb/#\ntopic deny %c/x\ntopic +/x\ntopic caf%c3%a9\n");
    start(&mut broker, "acl_file rights\n");
    let mut client = broker.client("7", None, b"");
    for topic in ["a%cb/x", "%c/x", "7/x", "caf73%a9"] {
        assert_eq!(publish(&mut client, topic, false), NOT_AUTHORIZED, "{topic}");
    }
    for topic in ["a7b/x", "8/x", "caf%c3%a9"] {
        assert_ne!(publish(&mut client, topic, false), NOT_AUTHORIZED, "{topic}");
    }
}

#[test]
fn an_unreadable_denial_of_an_acl_file_is_refused_with_its_line() {
    let broker = Mosquitto::new();
    for text in [
        &b"topic #\ntopic deny t\xFCr\n"[..],
        b"pattern #\npattern deny t\xFCr/%c\n",
        b"user J\xF6rg\ntopic deny door\npattern #\n",
    ] {
        std::fs::write(broker.path("rights"), text).unwrap();
        let (code, output) = test_config(&broker, "acl_file rights\n");
        assert!(code != 0 && output.contains("rights:2: "), "{output}");
    }
}

/// A directory whose dynamic-security file gives anonymous clients one role per ACL, in order.
fn with_roles(acls: &[(&str, &str, bool)]) -> Mosquitto {
    let roles = acls.iter().enumerate().map(|(number, (kind, topic, allow))| {
        let acl = format!(r#"{{"acltype": "{kind}", "topic": "{topic}", "allow": {allow}}}"#);
        format!(r#"{{"rolename": "r{number}", "acls": [{acl}]}}"#)
    });
    let roles = format!(r#""roles": [{}]"#, roles.collect::<Vec<_>>().join(","));
    let groups = format!(r#""groups": [{{"groupname": "g", {roles}}}]"#);
    let broker = Mosquitto::new();
    broker.write("rights", &format!(r#"{{{roles}, {groups}, "anonymousGroup": "g"}}"#));
    broker
}

#[test]
fn an_unusable_acl_of_dynamic_security_is_named_with_a_warning_if_it_denies() {
    for (kind, topic) in [("subscribePattern", "secret#"), ("subscribe", "secret/#")] {
        for allow in [false, true] {
            let (code, output) = test_config(&with_roles(&[(kind, topic, allow)]), PLUGIN);
            assert_eq!(code, 0, "{output}");
            assert_eq!(output.contains("broadest matching deny rule"), !allow, "{output}");
            assert!(output.contains("rights:1: "), "{output}");
        }
    }
}

#[test]
fn dynamic_security_substitutes_placeholders_only_as_whole_levels() {
    let send = "publishClientSend";
    let mut broker = with_roles(&[(send, "%c/caf%c3%a9", false), (send, "#", true)]);
    start(&mut broker, PLUGIN);
    assert_eq!(publish(&mut broker.client("7", None, b""), "7/caf%c3%a9", false), NOT_AUTHORIZED);
}

#[test]
fn a_shared_subscription_is_no_way_around_a_denial() {
    let mut broker = with_roles(&[
        ("subscribePattern", "secret/#", false),
        ("subscribeLiteral", "#", false),
        ("subscribePattern", "#", true),
        ("subscribePattern", "$share/audit/secret/#", true),
        ("subscribePattern", "$share/closed/#", false),
    ]);
    start(&mut broker, PLUGIN);
    let mut client = broker.client("c", None, b"");
    for (filter, expected) in [
        ("$share/g/open/#", 0),
        ("$share/g/secret/#", NOT_AUTHORIZED),
        ("$share/g/#", NOT_AUTHORIZED),
        ("$share/audit/secret/#", 0),
        ("$share/closed/open", NOT_AUTHORIZED),
    ] {
        client.send(&subscribe_to(filter, 0));
        assert_eq!(client.expect(SUBACK).body.last(), Some(&expected), "{filter}");
    }
}

#[test]
fn a_queue_limit_beyond_the_packet_identifiers_is_taken_without_a_warning() {
    for count in [0, 65_536] {
        let lines = format!("persistence true\nmax_queued_messages {count}\n");
        let (_, output) = test_config(&Mosquitto::new(), &lines);
        assert!(!output.contains("m.conf:4"), "{lines}{output}");
    }
}

/// Two certificates that expired in 2021, and CRLs. `bad` was revoked after its first day.
const EXPIRED: &str = r"
issue server; touch index; echo 01 > serial; echo 01 > crlnumber
printf '[ca]\ndefault_ca=a\n[p]\ncommonName=supplied\n[a]\ndatabase=index\nserial=serial\n' > ca.conf
ca() { openssl ca -batch -config ca.conf -md sha256 -keyfile ca.key -cert ca.crt $*; }
for device in good bad; do
  issue $device
  ca -policy p -outdir . -in $device.csr -out $device.crt -extfile $(with extendedKeyUsage=clientAuth) \
    -startdate 20200601000000Z -enddate 20210101000000Z
done
ca -gencrl -crldays 20 -crl_lastupdate 20200101000000Z -out older
ca -revoke bad.crt
ca -gencrl -crldays 20 -out newer
cat older newer > both
printf 'crlnumber=crlnumber\n' >> ca.conf
ca -gencrl -crldays 20 -out version2
ca -gencrl -crl_lastupdate 20200101000000Z -crl_nextupdate 20210101000000Z -out outdated
";

#[test]
fn revocation_lists_hold_at_the_real_time_where_dates_of_certificates_are_ignored() {
    let mut broker = Mosquitto::new();
    if !test_kit::has(&["mosquitto_pub"]) {
        return;
    }
    let Some(_) = Openssl::as_for_mosquitto_in(broker.directory.path(), EXPIRED) else { return };
    let tls = "certfile server.crt\nkeyfile server.key\ncafile ca.crt\nrequire_certificate true\n\
               disable_client_cert_date_checks true\n";
    let admitted = ["both", "newer", "version2", "outdated"].map(|list| {
        start(&mut broker, &format!("{tls}crlfile {list}\n"));
        let port = broker.address.port();
        let mut names = vec!["good", "bad"];
        names.retain(|name| {
            let options = format!(
                "-h 127.0.0.1 -p {port} -q 1 -t t -m x --cafile ca.crt --insecure \
                 --cert {name}.crt --key {name}.key"
            );
            let mut client = Command::new("mosquitto_pub");
            client.args(options.split(' ')).current_dir(broker.directory.path());
            client.output().unwrap().status.success()
        });
        broker.stop();
        names.join(" ")
    });
    assert_eq!(admitted, ["good", "good", "good", ""]);
}

#[test]
fn readiness_reaches_a_socket_that_only_the_starting_user_may_write() {
    let broker = Mosquitto::new();
    let socket = UnixDatagram::bind(broker.path("notify")).unwrap();
    socket.set_read_timeout(Some(crate::support::DEADLINE)).unwrap();
    broker.write("m.conf", &format!("{LISTENER}user nobody\n"));
    let mut command = broker.command(&["-q", "-c", "m.conf"]);
    let _child = Process::spawn(command.env("NOTIFY_SOCKET", broker.path("notify"))).unwrap();
    let mut state = [0; 64];
    let length = socket.recv(&mut state);
    assert_eq!(&state[..length.unwrap()], b"READY=1");
}
