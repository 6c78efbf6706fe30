//! Tests for the translation of `connection` sections.

use broker_config::Direction::{Both, In, Out};
use broker_config::{BridgeProfile, BridgeSpec, Notifications, TlsMode};
use broker_mosquitto::{Translation, translate};

use crate::golden::{One, options};

fn read(lines: &str) -> Result<Translation, String> {
    translate(Some("m"), &mut One(&format!("connection up\n{lines}")), options())
        .map_err(|faults| faults.to_string())
}

fn bridge(lines: &str) -> BridgeSpec {
    read(lines).unwrap().config.bridges.remove(0)
}

#[test]
fn topic_lines_have_defaults_quotes_and_comments() {
    for (line, expected) in [
        ("#", (Out, 0, "#", "#")),
        ("a/+  IN # a comment", (In, 0, "a/+", "a/+")),
        ("# both 2 l/ r/\r", (Both, 2, "l/#", "r/#")),
        ("# out 1 \"\" r/", (Out, 1, "#", "r/#")),
        ("\"\" in 1 l r", (In, 1, "l", "r")),
        ("\"a b/#\" in 1 l/ # caf\u{fffd}", (In, 1, "l/a b/#", "a b/#")),
    ] {
        let topic = bridge(&format!("address h\ntopic {line}")).topics.remove(0);
        assert_eq!(
            (topic.direction, topic.qos, &*topic.local_filter(), &*topic.remote_filter()),
            expected
        );
    }
}

#[test]
fn trust_anchors_turn_tls_on_and_insecure_still_checks_the_issuer() {
    let plain = bridge("addresses h ::1:5 [::1] # spare").remote;
    assert_eq!(plain.addresses, ["mqtt://h:1883", "mqtt://[::1]:5", "mqtt://[::1]:1883"]);
    for line in ["bridge_cafile f", "bridge_capath d", "bridge_tls_use_os_certs true"] {
        let remote = bridge(&format!("address h\nbridge_insecure true\n{line}")).remote;
        assert_eq!((&*remote.addresses[0], remote.tls.mode), ("mqtts://h:1883", TlsMode::VerifyCa));
    }
}

#[test]
fn old_names_and_stated_limits_apply() {
    let BridgeSpec { remote, queue, notifications, .. } = bridge(
        "address h\nclientid c\nusername u\npassword a b#\nkeepalive_interval 1\nrestart_timeout 0 9\n\
         notifications_local_only true\nmax_queued_messages 77\nmax_inflight_messages 1",
    );
    assert_eq!((remote.client_id, remote.password), (Some("c".into()), Some("a b#".into())));
    assert_eq!(
        (remote.reconnect_min_milliseconds, remote.reconnect_max_milliseconds),
        (1_000, 9_000)
    );
    assert_eq!((remote.keep_alive_seconds, remote.inflight_max), (5, Some(1)));
    assert_eq!((queue.messages_max, notifications), (77, Notifications::Local));
}

#[test]
fn an_mqtt_5_bridge_requests_no_persistent_session_unless_configured() {
    let expiry = |lines| bridge(&format!("address h\n{lines}")).remote.session_expiry_seconds;
    let five = "bridge_protocol_version mqttv50";
    let kept = "bridge_protocol_version mqttv50\nbridge_session_expiry_interval 60";
    assert_eq!(["", five, kept].map(expiry), [None, Some(0), Some(60)]);
}

#[test]
fn a_difference_is_a_warning_and_an_unsafe_bridge_is_suspended() {
    for (line, running, part) in [
        ("bridge_psk hunter2", 0, "not started: pre-shared keys"),
        ("bridge_require_ocsp true", 0, "not started: OCSP"),
        ("remote_password hunter2\u{fffd}\nusername u", 0, "not started"),
        ("remote_password hunter2", 0, "add remote_username"),
        ("bridge_certfile c\nbridge_cafile a", 0, "set both"),
        ("bridge_bind_address eth0", 0, "needs an IP address"),
        ("topic a/#/b", 0, "not started: filter"),
        ("start_type lazy", 1, "always connects"),
        ("bridge_certfile c", 1, "has no TLS"),
    ] {
        let Translation { config, warnings, .. } =
            read(&format!("address h\ntopic #\n{line}")).unwrap();
        let warning = warnings[0].to_string();
        assert!(
            warning.starts_with("m:4:") && warning.contains(part) && !warning.contains("hunter2"),
            "{warning}"
        );
        assert_eq!(u8::from(!config.bridges[0].remote.suspended), running, "{line}");
    }
}

#[test]
fn a_malformed_section_is_an_error_with_its_line() {
    for (lines, start) in [
        ("topic #", "m:1: connection up: write `address HOST:PORT`"),
        ("address h\ntopic # sideways", "m:3: topic \"# sideways\": expected PATTERN"),
        ("address h\ntopic a\ntopic # in 3", "m:4: connection up, qos: use a number from 0 to 2"),
        ("address h\ntopic # in 1 l", "m:3: connection up, local_prefix: end it with /"),
        ("address h\nrestart_timeout 9 1", "m:3: restart_timeout"),
    ] {
        let fault = read(lines).unwrap_err();
        assert!(fault.starts_with(start) && !fault.contains("hunter2"), "{fault}");
    }
}

#[test]
fn the_broker_starts_with_odd_lines_that_mosquitto_takes() {
    for (odd, plain) in [
        (":1/mqtt", ":1"),
        (":1, i:2", ":1 i:2"),
        ("\nrestart_timeout 5s 9s stable", "\nrestart_timeout 5 9"),
        ("\nrestart_timeout -1", "\nrestart_timeout 1"),
        ("\ntopic # both l/ r/", "\ntopic # both 0 r/"),
        ("\nbridge_bind_address ::1 # own", "\nbridge_bind_address ::1"),
    ] {
        assert_eq!(bridge(&format!("address h{odd}")), bridge(&format!("address h{plain}")));
    }
    for lines in ["address mqtt://u:hunter2@h:1", "address h\nnotification_topic a/#"] {
        let translation = read(lines).unwrap();
        assert!(translation.config.bridges[0].remote.suspended);
        assert!(!format!("{translation:?}").contains("hunter2"));
    }
}

#[test]
fn a_line_with_a_prefix_maps_before_one_without() {
    assert_eq!(bridge("address h\ntopic #\ntopic a out 0 \"\" r/").topics[0].remote_prefix, "r/");
}

#[test]
fn the_host_of_a_cloud_service_brings_its_limits() {
    for (host, expected) in [
        ("a-ats.iot.eu-west-1.amazonaws.com", (BridgeProfile::AwsIotCore, None)),
        ("a.compute.amazonaws.com", (BridgeProfile::Generic, None)),
        ("a.azure-devices.net", (BridgeProfile::Generic, Some(16))),
    ] {
        let remote = bridge(&format!("address {host}:8883")).remote;
        assert_eq!((remote.profile, remote.inflight_max), expected);
    }
}

#[test]
fn the_local_session_decides_whether_messages_wait_for_the_remote_broker() {
    let drops = |lines| bridge(&format!("address h\n{lines}")).drop_while_disconnected;
    let kept = "cleansession true\nlocal_cleansession false";
    let all = ["", "cleansession true", kept, "local_cleansession true"];
    assert_eq!(all.map(drops), [false, true, false, true]);
}
