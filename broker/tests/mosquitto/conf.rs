//! Starting the broker with Mosquitto's command line and files.

use std::net::SocketAddr;

use crate::support::client::{CONNACK, Client, DISCONNECT, connect};
use crate::support::eventually;
use crate::support::mosquitto::{Mosquitto, publish};
use broker_config::{Authentication, RawConfig};
use test_kit::free_port;
use test_servers::Pki;

/// `mosquitto_passwd -b passwd bob bob`, of version 2.0.11.
const BOB: &str = "bob:$7$101$DlWyOvsiGlykPezo$BtZGV7GZpfOKqyc5T2OKbE2gycsJkYI9wvq6ZyIg/HRPHKLmeyRZI0PZ0/pYmNrs8npSiRhd8ef/LD/9SUJkjg==\n";

const NOT_AUTHORIZED: u8 = 0x87;
const BAD_USER_NAME_OR_PASSWORD: u8 = 0x86;
const ADMINISTRATIVE_ACTION: u8 = 0x98;
const NO_MATCHING_SUBSCRIBERS: u8 = 0x10;

#[test]
fn password_and_acl_files_are_enforced_and_reloaded_on_sighup() {
    let mut broker = Mosquitto::new();
    broker.write("passwd", BOB);
    broker.write("acl", "topic open\nuser bob\ntopic a\npattern home/%u\n");
    broker.start_with(
        "listener PORT 127.0.0.1\nallow_anonymous true\npassword_file passwd\nacl_file acl\n",
    );
    for (username, password) in [("bob", &b"wrong"[..]), ("bob", b""), ("eve", b"bob")] {
        assert_eq!(broker.refusal(Some(username), password), NOT_AUTHORIZED, "{username}");
    }
    let mut bob = broker.client("bob's", Some("bob"), b"bob");
    let mut nobody = broker.client("nobody's", None, b"");
    assert_eq!(publish(&mut bob, "a", false), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(publish(&mut bob, "home/bob", false), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(publish(&mut bob, "open", false), NOT_AUTHORIZED);
    assert_eq!(publish(&mut nobody, "open", false), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(publish(&mut nobody, "a", false), NOT_AUTHORIZED);

    broker.write("acl", "user bob\ntopic b\n");
    broker.signal("HUP");
    // Each may have a worker of its own.
    eventually("the new rights are enforced on the connections that stand", || {
        publish(&mut bob, "b", false) == NO_MATCHING_SUBSCRIBERS
            && publish(&mut nobody, "open", false) == NOT_AUTHORIZED
    });
    assert_eq!(publish(&mut bob, "a", false), NOT_AUTHORIZED);

    broker.write("acl", "user bob\ntopic a\ntopc b\n");
    broker.signal("HUP");
    broker.log("acl:3: \"topc\" is not user, topic or pattern");
    assert_eq!(publish(&mut bob, "b", false), NO_MATCHING_SUBSCRIBERS);
    broker.client("bob's too", Some("bob"), b"bob");

    broker.write("acl", "user bob\ntopic a\n");
    broker.write("passwd", "bob:secret\n");
    broker.signal("HUP");
    assert_eq!(bob.expect(DISCONNECT).body[0], ADMINISTRATIVE_ACTION);
    assert!(!broker.log("passwd:1: ").contains("secret"));
    assert_eq!(broker.refusal(Some("bob"), b"bob"), NOT_AUTHORIZED);
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn a_client_logs_in_with_a_bcrypt_hash_from_a_password_file() {
    let mut broker = Mosquitto::new();
    broker.write("passwd", "ann:$2b$04$RvJrUyeB4wMraPZjxgddFOKaGCeXS266rp81Ndql0XxuMaHY.9VS.\n");
    broker.start_with("listener PORT 127.0.0.1\npassword_file passwd\n");
    assert_eq!(broker.refusal(Some("ann"), b"wrong"), NOT_AUTHORIZED);
    let mut ann = broker.client("ann", Some("ann"), b"secret");
    assert_eq!(publish(&mut ann, "a", false), NO_MATCHING_SUBSCRIBERS);
}

#[test]
fn a_retained_message_does_not_outlive_its_publishers_permission_even_across_a_restart() {
    let mut broker = Mosquitto::new();
    let conf = "listener PORT 127.0.0.1\nallow_anonymous true\nacl_file acl\npersistence true\n";
    let checked = "check_retain_source true";
    broker.write("m.conf", &format!("{conf}{checked}"));
    broker.write("acl", "user former\ntopic door/a\nuser door\ntopic door/#\n");
    broker.start(&["-c", "m.conf"]);
    for (user, topic) in [("former", "door/a"), ("door", "door/b")] {
        publish(&mut broker.client(user, Some(user), b""), topic, true);
    }
    broker.write("acl", "user door\ntopic door/#\n");
    for (line, first) in [(checked, "door/b"), ("", "door/a")] {
        assert_eq!(broker.stop().code(), Some(0));
        broker.start_with(&format!("{conf}{line}"));
        let mut door = broker.client("door", Some("door"), b"");
        door.subscribe("door/#", 0);
        assert_eq!(door.message(), (first.to_owned(), b"x".to_vec()));
    }
}

#[test]
fn a_client_that_connects_after_sighup_has_the_new_permissions_immediately() {
    let mut broker = Mosquitto::new();
    broker.write("acl", "topic 0\n");
    broker.start_with("listener PORT 127.0.0.1\nallow_anonymous true\nacl_file acl\n");
    for number in 1..20 {
        broker.write("acl", &format!("topic {number}\n"));
        broker.signal("HUP");
        let mut client = broker.client("next", None, b"");
        let answer = publish(&mut client, &number.to_string(), false);
        assert_eq!(answer, NO_MATCHING_SUBSCRIBERS, "{number}");
    }
}

#[test]
fn authentication_settings_in_mosquitto_conf_are_reloaded_too() {
    let broker = Mosquitto::started("listener PORT 127.0.0.1\nallow_anonymous true\n");
    let mut nobody = broker.client("nobody's", None, b"");

    broker.write("passwd", BOB);
    let closed = "listener PORT 127.0.0.1\nallow_anonymous false\npassword_file passwd\n";
    broker.write("m.conf", closed);
    broker.signal("HUP");
    assert_eq!(nobody.expect(DISCONNECT).body[0], ADMINISTRATIVE_ACTION);
    assert_eq!(broker.refusal(None, b""), NOT_AUTHORIZED);
    assert_eq!(broker.refusal(Some("bob"), b"wrong"), NOT_AUTHORIZED);
    broker.client("bob's", Some("bob"), b"bob");

    broker.write("m.conf", &format!("{closed}allow_anonimous true\n"));
    broker.signal("HUP");
    broker.log("allow_anonimous");
    assert_eq!(broker.refusal(None, b""), NOT_AUTHORIZED);

    broker.write("m.conf", "listener PORT 127.0.0.1\nallow_anonymous true\nmax_keepalive 60\n");
    broker.signal("HUP");
    broker.log("take effect at the next start");
    broker.client("nobody's", None, b"");
}

#[test]
fn without_a_config_file_local_clients_connect_with_any_name_and_no_files_are_left() {
    let mut broker = Mosquitto::new();
    broker.start(&["-v", "-p", "PORT"]);
    let mut client = Client::plain(broker.address);
    client.send(&connect("c", None, b"", true));
    // Topic Alias Maximum, Maximum Packet Size, Receive Maximum: as Mosquitto sends them.
    let properties = [0x22, 0, 10, 0x27, 0, 0x1E, 0x84, 0x80, 0x21, 0, 20];
    assert_eq!(client.expect(CONNACK).body, [&[0, 0, 11][..], &properties].concat());
    let mut named = broker.client("n", Some("anybody"), b"anything");
    client.subscribe("t", 0);
    assert_eq!(publish(&mut named, "t", false), 0);
    assert_eq!(client.message().0, "t");
    assert_ne!(std::fs::read_dir(broker.path("tmp")).unwrap().count(), 0);
    assert_eq!(broker.stop().code(), Some(0));
    assert_eq!(std::fs::read_dir(broker.path("tmp")).unwrap().count(), 0);
    let names: Vec<_> = std::fs::read_dir(broker.directory.path()).unwrap().collect();
    assert_eq!(names.len(), 1, "{names:?}");
}

#[test]
fn an_unsupported_configuration_exits_and_reports_every_offending_line() {
    let broker = Mosquitto::new();
    let end = |arguments: &[&str]| {
        let output = broker.command(arguments).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    broker.write("m.conf", "lisener PORT\nacl_file acl\npsk_file psk\npersistence maybe\n");
    let (code, said) = end(&["-c", "m.conf"]);
    assert_eq!(code, Some(3));
    assert!(said.contains("m.conf:1: unknown directive \"lisener\""), "{said}");
    assert!(said.contains("\nm.conf:3: psk_file cannot be applied"), "{said}");
    assert!(said.contains("\nm.conf:4: persistence \"maybe\""), "{said}");
    broker.write("m.conf", "listener PORT\nacl_file acl\n");
    let (code, said) = end(&["run", "--mosquitto-conf", "m.conf"]);
    assert_eq!(code, Some(1));
    assert!(said.contains("acl: No such file or directory"), "{said}");
    broker.write("acl", "topic read a/#/b\n");
    let (code, said) = end(&["run", "--mosquitto-conf", "m.conf"]);
    assert_eq!((code, said.contains("acl:1: topic \"a/#/b\"")), (Some(1), true), "{said}");
    assert_eq!(std::fs::read_dir(broker.path("tmp")).unwrap().count(), 0);
    let (code, said) = end(&["run", "--name", "x"]);
    assert_eq!((code, said.contains("--mosquitto-conf FILE")), (Some(1), true), "{said}");
}

#[test]
fn an_imported_configuration_runs_the_same_and_keeps_retained_messages() {
    let mut broker = Mosquitto::new();
    let conf = "listener PORT 127.0.0.1\nallow_anonymous true\npersistence true\n";
    broker.write("m.conf", conf);
    let output = broker.command(&["import-mosquitto", "m.conf"]).output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("m.conf:3: persistence: "), "{said}");
    let text = String::from_utf8(output.stdout).unwrap();
    let raw = RawConfig::parse(&text).unwrap();
    assert_eq!(raw.listeners[0].authentication, [Authentication::Believed]);
    broker.write("broker.toml", &text);
    let checked = broker.command(&["check", "--config", "broker.toml"]).output().unwrap();
    assert_eq!(checked.status.code(), Some(0));
    broker.start(&["run", "--config", "broker.toml"]);
    assert_eq!(publish(&mut broker.client("p", None, b""), "kept", true), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(broker.stop().code(), Some(0));
    // The same directory, specified the other way.
    broker.start(&["-c", "m.conf"]);
    let mut client = broker.client("s", None, b"");
    client.subscribe("#", 0);
    assert_eq!(client.message(), ("kept".to_owned(), b"x".to_vec()));
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn a_certificate_names_its_client_and_its_permissions() {
    let mut broker = Mosquitto::new();
    let pki = Pki::new(broker.directory.path(), 0);
    broker.write("acl", "pattern write devices/%u\nuser camera\ntopic extra\n");
    broker.start_with(
        "listener PORT 127.0.0.1\ncertfile tls.crt\nkeyfile tls.key\ncafile client-ca.crt\n\
         require_certificate true\nuse_identity_as_username true\nacl_file acl\n",
    );
    let log_in = |name: &str| {
        let mut client = Client::secure(broker.address, &pki.device_named(name));
        assert_eq!(client.connect(name, None, b""), 0);
        client
    };
    let (mut camera, mut unknown) = (log_in("camera"), log_in("unknown"));
    assert_eq!(publish(&mut camera, "devices/camera", false), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(publish(&mut camera, "extra", false), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(publish(&mut unknown, "devices/unknown", false), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(publish(&mut unknown, "devices/camera", false), NOT_AUTHORIZED);
    assert_eq!(publish(&mut unknown, "extra", false), NOT_AUTHORIZED);
    let mut nameless = Client::secure(broker.address, &pki.device());
    nameless.try_send(&connect("x", None, b"", true)).ok();
    nameless.until_closed();
    // An unreadable certificate is reported, and the old one stays active.
    pki.write("tls.crt", b"broken");
    broker.signal("HUP");
    broker.log("tls.crt");
    log_in("third");
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn a_client_without_its_identifying_certificate_is_rejected_with_a_reason() {
    let mut broker = Mosquitto::new();
    let pki = Pki::new(broker.directory.path(), 0);
    let secure =
        "listener PORT 127.0.0.1\ncertfile tls.crt\nkeyfile tls.key\ncafile client-ca.crt\n";
    broker.start_with(&format!("{secure}use_identity_as_username true\n"));
    for credentials in [(None, b"".as_slice()), (Some("camera"), b"secret")] {
        let mut client = Client::secure(broker.address, &pki.device());
        assert_eq!(client.connect("x", credentials.0, credentials.1), BAD_USER_NAME_OR_PASSWORD);
    }
    broker.log("reason=\"CertificateMissing\"");
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn listeners_have_independent_authentication_rules() {
    let mut broker = Mosquitto::new();
    let second = SocketAddr::from(([127, 0, 0, 1], free_port()));
    broker.write("passwd", BOB);
    broker.write("acl", "user bob\ntopic a\n");
    broker.start_with(&format!(
        "per_listener_settings true\nlistener PORT 127.0.0.1\nallow_anonymous true\n\
             listener {} 127.0.0.1\npassword_file passwd\nacl_file acl\n",
        second.port()
    ));
    let mut inside = broker.client("inside", Some("bob"), b"anything");
    assert_eq!(publish(&mut inside, "everything", false), NO_MATCHING_SUBSCRIBERS);
    let outside = |username, password: &[u8]| {
        let mut client = Client::plain(second);
        let code = client.connect("outside", username, password);
        (code, client)
    };
    assert_eq!(outside(None, b"").0, NOT_AUTHORIZED);
    assert_eq!(outside(Some("bob"), b"anything").0, NOT_AUTHORIZED);
    assert_eq!(outside(Some("anybody"), b"anything").0, NOT_AUTHORIZED);
    let (code, mut bob) = outside(Some("bob"), b"bob");
    assert_eq!(code, 0);
    assert_eq!(publish(&mut bob, "everything", false), NOT_AUTHORIZED);
    assert_eq!(publish(&mut bob, "a", false), NO_MATCHING_SUBSCRIBERS);
}

#[test]
fn the_log_says_at_its_default_level_why_a_client_is_refused_or_may_not_publish() {
    let mut broker = Mosquitto::new();
    broker.write("passwd", BOB);
    broker.write("acl", "user bob\ntopic read a\n");
    broker.start_with("listener PORT 127.0.0.1\npassword_file passwd\nacl_file acl\n");
    for (username, password, reason) in
        [("bob", &b"wrong"[..], "WrongPassword"), ("eve", b"bob", "UnknownUser")]
    {
        assert_eq!(broker.refusal(Some(username), password), NOT_AUTHORIZED);
        broker.log_with(&[
            "client refused",
            &format!("username=\"{username}\""),
            reason,
            "127.0.0.1:",
        ]);
    }
    let mut bob = broker.client("bob's", Some("bob"), b"bob");
    assert_eq!(publish(&mut bob, "b", false), NOT_AUTHORIZED);
    let texts = ["client may not publish", "client_id=\"bob's\"", "topic=\"b\"", "127.0.0.1:"];
    broker.log_with(&texts);
}

#[test]
fn a_subscription_receives_nothing_while_the_acl_file_denies_it_and_then_resumes() {
    let mut broker = Mosquitto::new();
    broker.write("acl", "topic a\n");
    broker.start_with("listener PORT 127.0.0.1\nallow_anonymous true\nacl_file acl\n");
    let mut client = broker.client("c", None, b"");
    client.subscribe("a", 0);
    for access in ["write", "readwrite"] {
        broker.write("acl", &format!("topic {access} a\ntopic loaded/{access}\n"));
        broker.signal("HUP");
        let marker = format!("loaded/{access}");
        eventually(&marker, || publish(&mut client, &marker, false) != NOT_AUTHORIZED);
        client.publish("a", access.as_bytes());
        assert_eq!(client.message_before_ping().is_some(), access == "readwrite");
    }
}
