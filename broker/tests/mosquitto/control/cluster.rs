//! `$CONTROL` commands on any broker of a cluster.

use std::path::Path;

use broker_admin_api::{AuditLine, AuditPage, path};
use broker_config::{Control, PartitionPolicy};
use serde_json::json;
use tempfile::NamedTempFile;

use super::*;
use crate::support::broker::Broker;
use crate::support::eventually;

/// Brokers that have imported this document, and their addresses.
pub(crate) fn cluster(size: usize, document: &Path, kick: bool) -> (Vec<Broker>, Vec<SocketAddr>) {
    let control = Control { initial_document: Some(document.into()), kick, ..Control::default() };
    let brokers = Broker::cluster_with(size, |raw| raw.control = Some(control.clone()));
    let addresses = brokers.iter().map(ready).collect();
    (brokers, addresses)
}

fn ready(broker: &Broker) -> SocketAddr {
    let address = broker.process.listener("plain");
    eventually("admin gets in", || {
        (Client::plain(address).connect("", Some("admin"), b"secret") == 0).then_some(address)
    })
}

fn file() -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, document(DocumentForm::V2_1)).unwrap();
    file
}

#[test]
fn a_change_on_any_broker_is_enforced_on_all_when_its_response_arrives() {
    let file = file();
    let (_brokers, addresses) = cluster(3, file.path(), false);
    administrator(addresses[1]).ok(CREATE_ANN);
    let mut devices: Vec<_> = addresses.iter().map(|at| log_in(*at, "ann", "secret")).collect();
    for address in &addresses {
        let mut admin = administrator(*address);
        // A broker that has not heard from the leader lately can't rule out a persistent
        // subscriber, and answers Success.
        for (verb, codes) in [("remove", &[NOT_AUTHORIZED][..]), ("add", &[NO_SUBSCRIBERS, 0])] {
            admin.ok(&format!(r#"{verb}ClientRole "username":"ann","rolename":"client""#));
            for device in &mut devices {
                let code = device.publish_acknowledged("t", b"");
                assert!(codes.contains(&code), "{code:#04x} after {verb}ClientRole");
            }
        }
    }
}

#[test]
fn disconnects_and_connections_span_the_cluster_and_a_dead_broker_catches_up() {
    let file = file();
    let (mut brokers, addresses) = cluster(3, file.path(), true);
    let mut admin = administrator(addresses[1]);
    admin.ok(CREATE_ANN);
    let mut devices: Vec<_> = addresses.iter().map(|at| log_in(*at, "ann", "secret")).collect();
    let mut bystander = brokers[0].plain("p");
    // The response omits a broker that does not reply within two seconds.
    eventually("the connections of all brokers are listed", || {
        let ann = admin.ok(r#"getClient "username":"ann""#);
        ann["client"]["connections"] == json!(vec![json!({"address": "127.0.0.1"}); 3])
    });
    admin.ok(r#"modifyRole "rolename":"client","allowwildcardsubs":false"#);
    devices.iter_mut().for_each(Client::expect_kick);
    admin.fails(r#"deleteClient "username":"pump""#, "MqttUser");
    bystander.ping();

    brokers[2].process.kill();
    admin.ok(r#"deleteRole "rolename":"client""#);
    brokers[2].restart();
    administrator(ready(&brokers[2])).fails(r#"getRole "rolename":"client""#, "Role not found");
    eventually("the audit has the change and the refusal", || {
        let (_, trail) = brokers[0].call("GET", path::AUDIT, "");
        trail.contains("\"ann\"") && trail.contains("deleteClient")
    });
}

#[test]
fn commands_on_three_brokers_at_once_lose_no_update() {
    let file = file();
    let (_brokers, addresses) = cluster(3, file.path(), true);
    let mut watcher = administrator(addresses[0]);
    watcher.ok(r#"createRole "rolename":"r""#);
    let mut admins: Vec<_> = addresses.iter().map(|at| log_in(*at, "admin", "secret")).collect();
    for n in 0..45 {
        let line =
            format!(r#"addRoleACL "rolename":"r","acltype":"subscribeLiteral","topic":"{n}""#);
        admins[n % 3].publish(DYNAMIC_SECURITY_TOPIC, &message(&line));
    }
    for _ in 0..45 {
        assert_eq!(watcher.answer(), json!({"command": "addRoleACL"}));
    }
    let role = watcher.ok(r#"getRole "rolename":"r""#);
    assert_eq!(role["role"]["acls"].as_array().unwrap().len(), 45);
    assert_eq!(watcher.ok("getDetails")["changeIndex"], 46);
}

#[test]
fn a_broker_without_the_table_refuses_an_administrators_command() {
    let file = file();
    let mut broker = cluster(1, file.path(), true).0.remove(0);
    assert!(broker.process.stop().success());
    broker.raw.control = None;
    broker.restart();
    let mut admin = administrator(ready(&broker));
    let code = admin.publish_acknowledged(DYNAMIC_SECURITY_TOPIC, &message("listRoles"));
    assert_eq!(code, NOT_AUTHORIZED);
}

#[test]
fn a_command_without_a_quorum_is_answered_as_not_confirmed() {
    let file = file();
    let control = Control { initial_document: Some(file.path().into()), ..Control::default() };
    let mut brokers = Broker::cluster_with(2, |raw| {
        (raw.control, raw.partition_policy) = (Some(control.clone()), PartitionPolicy::Serve);
    });
    let mut admin = administrator(ready(&brokers[1]));
    drop(brokers.remove(0));
    admin.fails(CREATE_ANN, "Not confirmed");
}

#[test]
fn every_broker_logs_a_change_and_a_refusal_as_json_with_the_fields_of_the_trail() {
    let file = file();
    let (brokers, addresses) = cluster(3, file.path(), true);
    administrator(addresses[1]).ok(&CREATE_ANN.replace("secret", "hidden-right"));
    assert_ne!(Client::plain(addresses[2]).connect("phone", Some("ann"), b"hidden-wrong"), 0);
    for wanted in [["created", "control", "admin"], ["refused", "mqtt", "ann"]] {
        let entry = eventually("the trail has the entry", || {
            let (_, page) = brokers[0].call("GET", path::AUDIT, "");
            let mut entries = serde_json::from_str::<AuditPage>(&page).unwrap().entries.into_iter();
            entries.find(|entry| [&*entry.event, &*entry.via, &*entry.actor] == wanted)
        });
        assert_eq!(entry.address.as_deref(), Some("127.0.0.1"));
        for broker in &brokers {
            let line = eventually("the log has the entry", || {
                let mut lines = broker.process.lines().into_iter();
                lines.find(|line| line["message"] == "audit" && line["number"] == entry.number)
            });
            assert_eq!(serde_json::from_value::<AuditLine>(line).unwrap(), entry);
            let log = Value::Array(broker.process.lines()).to_string();
            assert!(!log.contains("hidden-") && !log.contains("$7$"), "{log}");
        }
    }
}

#[test]
fn an_unresponsive_broker_is_reported_and_enforces_the_change_when_it_returns() {
    let file = file();
    let (brokers, addresses) = cluster(3, file.path(), true);
    let mut admin = administrator(addresses[0]);
    admin.ok(CREATE_ANN);
    admin.ok(&CREATE_ANN.replace("ann", "bob"));
    let mut reader = log_in(addresses[0], "bob", "secret");
    reader.subscribe("valve", 0);
    let mut device = log_in(addresses[2], "ann", "secret");
    let log_in_at = |broker: &Broker| {
        let mut client = Client::try_plain(broker.process.listener("plain")).ok()?;
        // A broker that has just woken closes the connection.
        client.try_send(&connect("", Some("ann"), b"secret", true)).ok()?;
        Some(client.receive()?.body[1])
    };

    brokers[2].process.signal("STOP");
    admin.publish(DYNAMIC_SECURITY_TOPIC, &message(r#"disableClient "username":"ann""#));
    assert_eq!(
        serde_json::from_slice::<Value>(&admin.message().1).unwrap(),
        json!({"responses": [{"command": "disableClient"}], "unconfirmedBrokers": ["fleet-2"]})
    );
    let refusal = log_in_at(&brokers[1]).unwrap();
    assert_ne!(refusal, 0);
    let line = brokers[0].process.log("these brokers did not confirm a $CONTROL change");
    assert_eq!(line["brokers"], r#"["fleet-2"]"#);

    device.send(&crate::support::client::publish_qos1("valve", b"by a right that is gone", false));
    brokers[2].process.signal("CONT");
    assert_eq!(device.receive().map(|packet| packet.kind()), Some(DISCONNECT));
    eventually("it refuses ann too", || log_in_at(&brokers[2]).filter(|code| *code == refusal));
    reader.publish("valve", b"by right");
    assert_eq!(reader.message().1, b"by right");
}

#[test]
fn a_client_that_is_deleted_and_created_in_one_message_loses_its_session() {
    let file = file();
    let (_brokers, addresses) = cluster(3, file.path(), true);
    replace_a_client(&mut administrator(addresses[0]), addresses[1]);
}
