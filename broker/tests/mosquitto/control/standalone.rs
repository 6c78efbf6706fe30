//! Dynamic security on a stand-alone broker, backed by its JSON file.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};

use broker_control::BROKER_TOPIC;
use serde_json::json;
use test_kit::free_port;

use super::*;
use crate::support::client::connect_with_will;

fn started(lines: &str) -> (Mosquitto, Client) {
    let mut broker = dir(lines);
    broker.write("rights.json", &document(DocumentForm::V2_1));
    broker.start(&["-c", "m.conf"]);
    let admin = administrator(broker.address);
    (broker, admin)
}

fn text(broker: &Mosquitto, name: &str) -> String {
    fs::read_to_string(broker.path(name)).unwrap()
}

#[test]
fn the_file_is_updated_before_the_response_and_keeps_its_symlink_mode_and_format() {
    let (mut broker, mut admin) = started("");
    fs::rename(broker.path("rights.json"), broker.path("real")).unwrap();
    symlink("real", broker.path("rights.json")).unwrap();
    fs::set_permissions(broker.path("real"), fs::Permissions::from_mode(0o640)).unwrap();
    admin.ok(CREATE_ANN);
    broker.kill();
    let file: Value = serde_json::from_str(&text(&broker, "real")).unwrap();
    assert!(file["clients"][1]["encoded_password"].as_str().unwrap().starts_with("$7$1000$"));
    let original: Value = serde_json::from_str(&document(DocumentForm::V2_1)).unwrap();
    for key in ["roles", "groups", "anonymousGroup", "defaultACLAccess"] {
        assert_eq!(file[key], original[key]);
    }
    assert_eq!(fs::metadata(broker.path("real")).unwrap().mode() & 0o777, 0o640);
    broker.start(&["-c", "m.conf"]);
    log_in(broker.address, "ann", "secret");
    assert_eq!(administrator(broker.address).ok("getDetails")["changeIndex"], 1);
}

#[test]
fn a_command_keeps_an_edit_by_hand_and_changes_nothing_if_the_file_fails() {
    let (broker, mut admin) = started("");
    admin.ok(CREATE_ANN);
    let edited = text(&broker, "rights.json").replace("\"ann\"", "\"anna\"");
    broker.write("rights.json", "{");
    admin.fails(CREATE_ANN, "not valid JSON");
    assert_eq!(text(&broker, "rights.json"), "{");

    fs::write(broker.path("rights.json"), edited).unwrap();
    fs::create_dir(broker.path("rights.json.dunlin-new")).unwrap();
    admin.fails(CREATE_ANN, "Can't write rights.json");
    assert_eq!(broker.refusal(Some("ann"), b"secret"), NOT_AUTHORIZED);

    fs::remove_dir(broker.path("rights.json.dunlin-new")).unwrap();
    admin.ok(CREATE_ANN);
    assert_eq!(admin.ok("listClients")["clients"], json!(["admin", "ann", "anna"]));
    log_in(broker.address, "anna", "secret");
}

#[test]
fn an_unusable_entry_survives_a_change_in_a_copy_that_the_log_names() {
    let (broker, mut admin) = started("");
    let mistyped = text(&broker, "rights.json").replace("$CONTROL/broker/#", "#/a");
    fs::write(broker.path("rights.json"), &mistyped).unwrap();
    admin.ok(CREATE_ANN);
    let line = broker.log("a copy preserves them");
    assert_eq!(text(&broker, line.split_once("copy=").unwrap().1), mistyped);
}

#[test]
fn a_missing_file_is_created_with_a_given_password_or_with_random_ones() {
    let mut broker = dir("plugin_opt_password_init_file first\n");
    broker.write("first", "secret \r\nignored\n");
    broker.start(&["-c", "m.conf"]);
    assert_eq!(administrator(broker.address).ok("listClients")["clients"], json!(["admin"]));

    let mut broker = dir("");
    assert!(broker.command(&["-c", "m.conf", "--test-config"]).output().unwrap().status.success());
    let short = broker.command(&["-c", "m.conf"]).env("MOSQUITTO_DYNSEC_PASSWORD", "a").output();
    assert!(String::from_utf8(short.unwrap().stderr).unwrap().contains("needs 12 characters"));
    assert!(!broker.path("rights.json").exists());
    broker.start(&["-c", "m.conf"]);
    let passwords = text(&broker, "rights.json.pw");
    assert_eq!(passwords.lines().count(), 2);
    for (username, password) in passwords.lines().map(|line| line.split_once(' ').unwrap()) {
        log_in(broker.address, username, password);
    }
    for name in ["rights.json", "rights.json.pw"] {
        assert_eq!(fs::metadata(broker.path(name)).unwrap().mode() & 0o777, 0o600);
    }
}

#[test]
fn commands_need_an_acl_and_reach_no_subscriber_and_responses_reach_all() {
    let (broker, mut admin) = started("");
    let mut watcher = log_in(broker.address, "admin", "secret");
    watcher.subscribe("$CONTROL/#", 0);
    let open = r#"setDefaultACLAccess "acls":[{"acltype":"publishClientSend","allow":true}]"#;
    for line in [CREATE_ANN, open] {
        assert_eq!(admin.publish_retained(DYNAMIC_SECURITY_TOPIC, &message(line)), 0);
        assert_eq!(watcher.answer(), admin.answer());
    }
    let mut ann = log_in(broker.address, "ann", "secret");
    let code = ann.publish_acknowledged(DYNAMIC_SECURITY_TOPIC, &message("listRoles"));
    assert_eq!(code, NOT_AUTHORIZED);

    // Nothing was retained, and only the sender learns that an endpoint is disabled.
    admin.subscribe("$CONTROL/#", 0);
    admin.publish(BROKER_TOPIC, &message("listPlugins"));
    let expected = br#"{"error": "endpoint not available"}"#.to_vec();
    assert_eq!(admin.message(), (response_topic(BROKER_TOPIC), expected));
    admin.publish(DYNAMIC_SECURITY_TOPIC, &vec![b'{'; 1_000_000]);
    assert_eq!(watcher.answer()["error"], "Payload not valid JSON");
    broker.log_with(&["admin", "Payload not valid JSON"]);
    assert_eq!(broker.lines_with("secret"), [""; 0]);
}

#[test]
fn a_disconnect_by_command_drops_the_will_and_keeps_the_session() {
    let (broker, mut admin) = started("persistence true\n");
    admin.ok(&CREATE_ANN.replace("ann", "pump"));
    admin.subscribe("last", 0);
    let connect = || {
        let mut pump = Client::plain(broker.address);
        pump.send(&connect_with_will("p", "last", b"will", 0));
        (pump.expect(CONNACK).body[0], pump)
    };
    let (_, mut pump) = connect();
    admin.ok(r#"addClientRole "username":"pump","rolename":"sys-observe""#);
    pump.expect_kick();
    let (is_present, mut pump) = connect();
    pump.publish("last", b"back");
    assert_eq!((is_present, admin.message().1), (1, b"back".to_vec()));
}

#[test]
fn an_administrator_gets_the_response_before_being_disconnected() {
    let (broker, _) = started("");
    for line in [
        r#"addClientRole "username":"admin","rolename":"client""#,
        r#"setClientPassword "username":"admin","password":"new""#,
    ] {
        let mut admin = administrator(broker.address);
        admin.ok(line);
        admin.expect_kick();
    }
    assert_eq!(broker.refusal(Some("admin"), b"secret"), NOT_AUTHORIZED);
    log_in(broker.address, "admin", "new");
}

#[test]
fn the_anonymous_group_admits_no_client_without_allow_anonymous() {
    let (broker, mut admin) = started("");
    admin.ok(r#"createGroup "groupname":"g""#);
    admin.ok(r#"setAnonymousGroup "groupname":"g""#);
    assert_eq!(broker.refusal(None, b""), NOT_AUTHORIZED);
}

#[test]
fn the_plugin_of_one_listener_serves_and_changes_that_listener_alone() {
    let (mut broker, port) = (Mosquitto::new(), free_port());
    let conf = format!(
        "per_listener_settings true\nuser root\n\
         listener {port} 127.0.0.1\nallow_anonymous true\nacl_file acl\n\
         listener PORT 127.0.0.1\nallow_anonymous true\n{PLUGIN}"
    );
    broker.write("m.conf", &conf);
    broker.write("acl", "topic $CONTROL/#\n");
    broker.write("rights.json", &document(DocumentForm::V2_0).replace("anonymousGroup", "none"));
    broker.start(&["-c", "m.conf"]);
    let mut other = Client::plain((broker.address.ip(), port).into());
    assert_eq!(other.connect("o", None, b""), 0);
    assert_eq!(other.publish_acknowledged(DYNAMIC_SECURITY_TOPIC, &message(CREATE_ANN)), 0);

    let (mut admin, mut anonymous) = (administrator(broker.address), broker.client("a", None, b""));
    admin.ok(CREATE_ANN);
    let _ann = log_in(broker.address, "ann", "secret");
    let ann = admin.ok(r#"getClient "username":"ann""#);
    assert_eq!(ann["client"]["connections"], json!([{"address": "127.0.0.1"}]));
    admin.fails(r#"deleteClient "username":"admin""#, "your own access");
    admin.ok(r#"createGroup "groupname":"g","roles":[{"rolename":"client"}]"#);
    admin.ok(r#"setAnonymousGroup "groupname":"g""#);
    anonymous.expect_kick();
    assert_eq!(broker.client("a", None, b"").publish_acknowledged("t", b""), NO_SUBSCRIBERS);
    assert_eq!(other.publish_acknowledged("t", b""), NOT_AUTHORIZED);
    admin.ok(r#"deleteClient "username":"ann""#);
    assert_eq!(broker.refusal(Some("ann"), b"secret"), NOT_AUTHORIZED);
}

#[test]
fn the_broker_lists_its_listeners_and_plugins() {
    let (broker, mut admin) = started("enable_control_api true\nlistener 0 m.sock\n");
    admin.subscribe(&response_topic(BROKER_TOPIC), 0);
    let mut ask = |line| {
        admin.publish(BROKER_TOPIC, &message(line));
        admin.answer()
    };
    let port = broker.address.port();
    let listeners = json!([
        {"port": port, "protocol": "mqtt", "bind-address": "127.0.0.1", "tls": false},
        {"port": 0, "protocol": "mqtt", "socket-path": "m.sock", "tls": false},
    ]);
    assert_eq!(ask("listListeners")["data"]["listeners"], listeners);
    let plugin = json!({"name": "dynamic-security", "control-endpoints": [DYNAMIC_SECURITY_TOPIC]});
    assert_eq!(ask("listPlugins")["data"]["plugins"], json!([plugin]));
    assert_eq!(ask("listClients")["error"], "Unknown command");
}

#[test]
fn an_acl_file_gives_the_brokers_commands_without_dynamic_security() {
    let mut broker = Mosquitto::new();
    broker.write("acl", "topic $CONTROL/broker/v1/#\n");
    let lines = "enable_control_api true\nallow_anonymous true\nacl_file acl\n";
    broker.start_with(&format!("user root\nlistener PORT 127.0.0.1\n{lines}"));
    let mut client = broker.client("a", None, b"");
    client.subscribe(&response_topic(BROKER_TOPIC), 0);
    client.publish(BROKER_TOPIC, &message("listListeners"));
    assert_eq!(client.answer()["data"]["listeners"][0]["port"], broker.address.port());
}

#[test]
fn a_client_that_is_deleted_and_created_in_one_message_loses_its_session() {
    for lines in ["persistence true\n", ""] {
        let (broker, mut admin) = started(lines);
        replace_a_client(&mut admin, broker.address);
    }
}

#[test]
fn commands_work_beside_a_password_file_and_an_acl_file() {
    let mut broker = dir("password_file passwords\nacl_file acl\n");
    broker.write("rights.json", &document(DocumentForm::V2_1));
    let hash = format!("$7$101${}${}==", "A".repeat(16), "A".repeat(86));
    broker.write("passwords", &format!("bob:{hash}\n"));
    broker.write("acl", "user bob\ntopic file\n");
    broker.start(&["-c", "m.conf"]);
    let mut admin = administrator(broker.address);
    admin.ok(r#"createClient "username":"bob","password":"secret""#);
    let mut bob = log_in(broker.address, "bob", "secret");
    let answers =
        ["file", "other"].map(|it| crate::support::mosquitto::publish(&mut bob, it, false));
    assert!(answers[0] != NOT_AUTHORIZED && answers[1] == NOT_AUTHORIZED, "{answers:?}");
    let group = "+group mosquitto:acl-file-of-user:bob";
    crate::support::eventually("the audit names the group", || broker.lines_with(group).pop());
    admin.ok(r#"deleteClient "username":"bob""#);
    assert_eq!(broker.refusal(Some("bob"), b"secret"), NOT_AUTHORIZED);
    replace_a_client(&mut admin, broker.address);
    assert!(!text(&broker, "rights.json").contains("mosquitto:"));
    broker.write("acl", "nonsense\n");
    admin.fails(r#"createClient "username":"eve""#, "acl:1");
    assert!(!text(&broker, "rights.json").contains("eve\""));
}

#[test]
fn a_subscription_is_dormant_while_a_command_denies_it() {
    let (broker, mut admin) = started("");
    admin.ok(CREATE_ANN);
    let resume = || Client::accepted(broker.address, &connect("a", Some("ann"), b"secret", false));
    resume().subscribe("a", 1);
    let acl = r#""rolename":"client","acltype":"subscribeLiteral","topic":"a""#;
    admin.ok(&format!(r#"addRoleACL {acl},"allow":false,"priority":9"#));
    // Each change of the role disconnects its clients.
    let sender = || log_in(broker.address, "ann", "secret");
    assert_ne!(sender().publish_acknowledged("a", b"offline"), NOT_AUTHORIZED);
    let mut ann = resume();
    assert_eq!(sender().publish_acknowledged("a", b"connected"), NO_SUBSCRIBERS);
    admin.ok(&format!("removeRoleACL {acl}"));
    ann.expect_kick();
    assert_eq!(sender().publish_acknowledged("a", b"allowed"), 0);
    assert_eq!(resume().acknowledged_message(), b"allowed");
}
