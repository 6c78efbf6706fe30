//! The real Mosquitto as the reference, and `mosquitto_ctrl` as the client.

use std::path::{Path, PathBuf};
use std::process::Command;

use test_kit::Launcher;

use super::*;

/// Every subcommand of `mosquitto_ctrl dynsec` that changes or reads clients, groups and roles.
const SUBCOMMANDS: &str = "createRole r; createRole r; addRoleACL r publishClientSend a/# allow 5; \
    addRoleACL r subscribeLiteral b deny; getRole r; removeRoleACL r subscribeLiteral b; getRole r; \
    listRoles 1 0; createGroup g; addGroupRole g r 2; createClient ann -c a -p one; \
    addGroupClient g ann 3; addClientRole ann r 4; disableClient ann; getClient ann; getGroup g; \
    enableClient ann; setClientId ann; setClientPassword ann two; removeClientRole ann r; \
    removeGroupClient g ann; removeGroupRole g r; getClient ann; getGroup g; listGroups; \
    createClient bob -p x; listClients 2 1; deleteClient bob; deleteGroup g; deleteRole r; \
    getClient bob; getGroup g; getRole r; getAnonymousGroup";
/// The others. In a cluster, the operator owns these settings.
const SETTINGS: &str = "setDefaultACLAccess subscribe allow; getDefaultACLAccess; createGroup h; \
    setAnonymousGroup h; getAnonymousGroup";

/// Mosquitto with its plugin, on a copy of a broker's file.
fn reference(broker: &Mosquitto) -> Launcher {
    let mut reference = Launcher::new(test_kit::program("mosquitto").unwrap());
    std::fs::copy(broker.path("rights.json"), reference.path("copy.json")).unwrap();
    let conf = format!(
        "user root\nset_tcp_nodelay true\nlistener PORT 127.0.0.1\nplugin {}\n\
         plugin_opt_config_file copy.json\n",
        plugin().unwrap().display()
    );
    reference.write("m.conf", &conf);
    reference.listen(&["-c", "m.conf"]).unwrap();
    reference
}

fn plugin() -> Option<PathBuf> {
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let dirs = [&debian, "/usr/lib", "/usr/lib64", "/usr/local/lib"].into_iter();
    dirs.map(|at| Path::new(at).join("mosquitto_dynamic_security.so")).find(|at| at.exists())
}

/// A stand-alone broker on the file of `mosquitto_ctrl dynsec init`.
fn initialised() -> Option<Mosquitto> {
    let mut broker = dir("");
    let mut init = Command::new("mosquitto_ctrl");
    init.args(["dynsec", "init", "rights.json", "admin", "secret"]).current_dir(&broker.directory);
    if plugin().is_none() || init.output().is_err() {
        test_kit::left_out("apt install mosquitto");
        return None;
    }
    broker.start(&["-c", "m.conf"]);
    Some(broker)
}

/// The complete output of `mosquitto_ctrl`.
fn ctrl(address: SocketAddr, subcommand: &str) -> String {
    let port = address.port();
    let words = format!("-h 127.0.0.1 -p {port} -u admin -P secret dynsec {subcommand}");
    let output = Command::new("mosquitto_ctrl").args(words.split(' ')).output().unwrap();
    test_kit::printed(&output)
}

/// Removes the fields that came with Mosquitto 2.1.
fn as_2_0(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(as_2_0).collect(),
        Value::Object(mut fields) => {
            fields.retain(|key, _| key != "connections" && key != "allowwildcardsubs");
            fields.into_iter().map(|(key, value)| (key, as_2_0(value))).collect()
        }
        other => other,
    }
}

fn compare<'a>(broker: &Mosquitto, reference: &Launcher, lines: impl Iterator<Item = &'a str>) {
    let mut admins = [broker.address, reference.address].map(administrator);
    for line in lines {
        let [ours, theirs] = admins.each_mut().map(|admin| as_2_0(admin.ask(line)));
        assert_eq!(ours, theirs, "{line}");
    }
}

#[test]
fn responses_match_mosquittos_and_mosquitto_can_load_the_written_file() {
    let Some(broker) = initialised() else { return };
    let conversation = include_str!("../../../control/src/conversation.txt").lines();
    let shared = conversation.take_while(|line| !line.is_empty()).filter(|l| !l.starts_with('#'));
    let lines = shared.map(|line| line.split_once(" => ").unwrap().0);
    compare(&broker, &reference(&broker), lines);

    let successor = reference(&broker);
    let lines =
        ["listClients", "listGroups", "listRoles", "getAnonymousGroup", "getDefaultACLAccess"];
    let lines = lines.map(|name| format!(r#"{name} "verbose":true"#));
    compare(&broker, &successor, lines.iter().map(String::as_str));
    for address in [broker.address, successor.address] {
        let mut ann = log_in(address, "ann", "two");
        assert_eq!(ann.publish_acknowledged("b", b""), NO_SUBSCRIBERS);
        assert_eq!(ann.publish_acknowledged("z", b""), NOT_AUTHORIZED);
    }
}

#[test]
fn mosquitto_ctrl_prints_the_same_for_mosquitto_a_stand_alone_broker_and_a_cluster() {
    let Some(broker) = initialised() else { return };
    let reference = reference(&broker);
    let (_brokers, members) = cluster::cluster(3, &broker.path("rights.json"), true);
    for (subcommand, member) in SUBCOMMANDS.split("; ").zip(members.iter().cycle()) {
        let expected = ctrl(reference.address, subcommand);
        assert_eq!(ctrl(broker.address, subcommand), expected, "alone: {subcommand}");
        assert_eq!(ctrl(*member, subcommand), expected, "cluster: {subcommand}");
    }
    for subcommand in SETTINGS.split("; ") {
        assert_eq!(ctrl(broker.address, subcommand), ctrl(reference.address, subcommand));
    }
    for address in members.into_iter().chain([broker.address]) {
        log_in(address, "ann", "two");
    }
}
