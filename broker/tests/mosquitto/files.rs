//! Real-world variations of Mosquitto's files and limit settings.

use crate::support::client::{CONNACK, Client, DISCONNECT, connect, packet};
use crate::support::mosquitto::{Mosquitto, publish};

/// `mosquitto_passwd -b passwd bob bob`, of version 2.0.11.
const BOB: &str = "bob:$7$101$DlWyOvsiGlykPezo$BtZGV7GZpfOKqyc5T2OKbE2gycsJkYI9wvq6ZyIg/HRPHKLmeyRZI0PZ0/pYmNrs8npSiRhd8ef/LD/9SUJkjg==\n";
/// `mosquitto_passwd -b passwd empty ""`, version 2.0.11.
const EMPTY: &str = "empty:$7$101$nBAXzgbKtuzb8PbA$wlP2K0TXES7fADGiSiOKN7yt8sAq+xC7zPaTrYsZ2WbPhjBXAAfBiqOy1XGbDDTkuAiii8DLhP96vIPAlLduyA==\n";

const NOT_AUTHORIZED: u8 = 0x87;
const NO_MATCHING_SUBSCRIBERS: u8 = 0x10;
const PACKET_TOO_LARGE: u8 = 0x95;

/// The text as an old editor on Windows saves it.
fn latin_1(text: &str) -> Vec<u8> {
    text.replace('\n', "\r\n").chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect()
}

/// UTF-8 with a byte-order mark, as Windows saves it.
fn with_mark(text: &str) -> Vec<u8> {
    ["\u{FEFF}", &text.replace('\n', "\r\n")].concat().into_bytes()
}

#[test]
fn comment_encodings_byte_order_marks_and_line_endings_change_nothing() {
    for save in [latin_1, with_mark] {
        let mut broker = Mosquitto::new();
        let port = broker.address.port();
        let conf = format!(
            "# für die Heizung\nlistener {port} 127.0.0.1\npassword_file passwd\nacl_file acl\ninclude_dir more\n"
        );
        let passwd = format!("# Müller\n{BOB}");
        std::fs::create_dir(broker.path("more")).unwrap();
        for (name, text) in [
            ("m.conf", conf.as_str()),
            ("more/a.conf", "# Größe\nmax_queued_messages 5\n"),
            ("passwd", passwd.as_str()),
            ("acl", "# Türen\nuser bob\ntopic a\n"),
        ] {
            std::fs::write(broker.path(name), save(text)).unwrap();
        }
        broker.start(&["-c", "m.conf"]);
        let mut bob = broker.client("b", Some("bob"), b"bob");
        assert_eq!(publish(&mut bob, "a", false), NO_MATCHING_SUBSCRIBERS);
        assert_eq!(publish(&mut bob, "b", false), NOT_AUTHORIZED);
        assert_eq!(broker.stop().code(), Some(0));
    }
}

#[test]
fn an_unusable_password_file_line_locks_out_only_its_user() {
    let mut broker = Mosquitto::new();
    let mac = BOB.replace("bob:", "aa:bb:cc:dd:ee:ff:");
    broker.write("passwd", &format!("guest\n{mac}{EMPTY}{BOB}carl:secret\n"));
    broker.start_with("listener PORT 127.0.0.1\npassword_file passwd\n");
    broker.client("b", Some("bob"), b"bob");
    for (username, password) in
        [("guest", &b""[..]), ("carl", b"secret"), ("aa:bb:cc:dd:ee:ff", b"bob"), ("empty", b"")]
    {
        assert_eq!(broker.refusal(Some(username), password), NOT_AUTHORIZED, "{username}");
    }
    broker.log("passwd:1: user \"guest\" has no password");
    broker.log("passwd:2: a username must not contain a colon");
    assert!(!broker.log("passwd:5: ").contains("secret"));
    // An empty password is sent as one.
    let mut client = Client::plain(broker.address);
    client.send(&packet(0x10, b"\0\x04MQTT\x05\xC2\0\x3C\0\0\x01c\0\x05empty\0\0"));
    assert_eq!(client.expect(CONNACK).body[1], NOT_AUTHORIZED);
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn acl_patterns_substitute_placeholders_within_a_level() {
    let mut broker = Mosquitto::new();
    broker.write("acl", "pattern write dev-%c/%u.x/state\n");
    broker.start_with("listener PORT 127.0.0.1\nallow_anonymous true\nacl_file acl\n");
    let mut client = broker.client("7", Some("joe"), b"");
    for (topic, expected) in [
        ("dev-7/joe.x/state", NO_MATCHING_SUBSCRIBERS),
        ("dev-8/joe.x/state", NOT_AUTHORIZED),
        ("dev-7/jo.x/state", NOT_AUTHORIZED),
        ("dev-%c/%u.x/state", NOT_AUTHORIZED),
    ] {
        assert_eq!(publish(&mut client, topic, false), expected, "{topic}");
    }
}

#[test]
fn a_queue_has_its_configured_limit_and_logs_dropped_messages_once() {
    for persistence in ["", "persistence true\n"] {
        let mut broker = Mosquitto::new();
        let conf = "listener PORT 127.0.0.1\nallow_anonymous true\nmax_queued_messages 1\n";
        broker.start_with(&[conf, persistence].concat());
        let away = || Client::accepted(broker.address, &connect("away", None, b"", false));
        let mut client = away();
        client.subscribe("t", 1);
        client.send(&packet(0xE0, &[]));
        client.until_closed();
        let mut publisher = broker.client("p", None, b"");
        for payload in [b"1", b"2", b"3"] {
            assert_eq!(
                publisher.publish_acknowledged("t", payload),
                0,
                "its own messages are taken"
            );
        }
        let line = broker.log("messages to this client are dropped");
        assert!(line.contains("away") && line.contains("WARN"), "{line}");
        let mut client = away();
        assert_eq!(client.acknowledged_message(), b"1");
        assert_eq!(client.message_before_ping(), None, "{persistence:?}");
        assert_eq!(broker.stop().code(), Some(0));
    }
}

#[test]
fn a_packet_may_be_as_small_and_a_topic_as_deep_as_with_mosquitto() {
    let mut broker =
        Mosquitto::started("listener PORT 127.0.0.1\nallow_anonymous true\nmax_packet_size 40\n");
    let mut client = Client::plain(broker.address);
    client.send(&connect("c", None, b"", true));
    let properties = client.expect(CONNACK).body;
    assert!(
        properties.windows(5).any(|property| property == [0x27, 0, 0, 0, 40]),
        "{properties:?}"
    );
    client.publish("t", &[b'x'; 30]);
    client.ping();
    client.publish("t", &[b'x'; 40]);
    assert_eq!(client.expect(DISCONNECT).body[0], PACKET_TOO_LARGE);
    assert_eq!(broker.stop().code(), Some(0));

    broker.start_with("listener PORT 127.0.0.1\nallow_anonymous true\n");
    let mut client = broker.client("d", None, b"");
    assert_eq!(publish(&mut client, &["a"; 201].join("/"), false), NO_MATCHING_SUBSCRIBERS);
    client.publish(&["a"; 202].join("/"), b"x");
    client.expect(DISCONNECT);
}

#[test]
fn brokers_that_share_a_dir_keep_their_messages_apart() {
    let mut brokers = ["one.db", "two.db"].map(|file| {
        let broker = Mosquitto::new();
        (broker, format!("listener PORT 127.0.0.1\nallow_anonymous true\npersistence true\npersistence_file {file}\n"))
    });
    let shared = tempfile::tempdir().unwrap();
    for (broker, conf) in &mut brokers {
        let location = format!("persistence_location {}/\n", shared.path().display());
        broker.start_with(&[conf.as_str(), &location].concat());
    }
    let [(one, _), (two, _)] = &mut brokers;
    publish(&mut one.client("p", None, b""), "of/one", true);
    publish(&mut two.client("p", None, b""), "of/two", true);
    for (broker, topic) in [(one, "of/one"), (two, "of/two")] {
        assert_eq!(broker.stop().code(), Some(0));
        broker.start(&["-c", "m.conf"]);
        let mut client = broker.client("s", None, b"");
        client.subscribe("#", 0);
        assert_eq!(client.message().0, topic);
        assert_eq!(client.message_before_ping(), None);
    }
}

#[test]
fn mosquitto_db_is_imported_at_the_first_start_unless_it_is_damaged() {
    // It holds the session `c3` of the user `u`, with a subscription to `a/#`.
    let whole = include_bytes!("../../shared/mosquitto/tests/databases/2.0.11.db").as_slice();
    for (file, logged) in [(whole, "imported Mosquitto's data"), (&whole[..100], "truncated")] {
        let mut broker = Mosquitto::new();
        let port = broker.address.port();
        let conf = format!("listener {port} 127.0.0.1\nallow_anonymous true\npersistence true\n");
        broker.write("m.conf", &conf);
        std::fs::write(broker.path("mosquitto.db"), file).unwrap();
        let has_subscriber = |broker: &Mosquitto| {
            publish(&mut broker.client("p", None, b""), "a/b/c", false) != NO_MATCHING_SUBSCRIBERS
        };
        broker.start(&["-c", "m.conf"]);
        broker.log(logged);
        assert_eq!(has_subscriber(&broker), file == whole);
        drop(broker.client("c3", Some("u"), b""));
        broker.stop();
        broker.start(&["-c", "m.conf"]);
        assert!(!has_subscriber(&broker), "a session that has ended does not come back");
        assert_eq!(std::fs::read(broker.path("mosquitto.db")).unwrap(), file);
    }
}
