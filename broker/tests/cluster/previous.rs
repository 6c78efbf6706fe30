//! Upgrades from the previous version: a cluster under load, and a stand-alone broker.

use std::path::Path;

use broker_admin_api::path;
use broker_control::{DYNAMIC_SECURITY_TOPIC, default_records, hash_password, response_topic};
use broker_core::cluster_state::FEATURE_LEVEL_MAX;
use broker_policy::dynsec_json::{DocumentForm, export};
use broker_policy::{Policy, Record};
use broker_records::Opaque;
use mqtt_client::{Message, Options, QoS, Session};
use test_servers::{CLUSTER_ID, Pki};

use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, PUBACK, connect_with, delayed_will, packet};
use crate::support::eventually;
use crate::support::load::Load;
use crate::support::mosquitto::{Mosquitto, publish};
use crate::support::node::policy;
use crate::support::process::PROGRAM;

/// A cluster under load whose brokers switch binaries.
struct Mixed {
    brokers: Vec<Broker>,
    load: Load,
    users: Vec<String>,
    policy: Policy,
    retained: u64,
}

impl Mixed {
    /// Restarts a broker with another binary, and checks all cluster functions.
    fn change(&mut self, number: usize, program: &Path, feature_level_max: Option<u16>) {
        let broker = &mut self.brokers[number];
        let before = broker.process.listener("plain");
        broker.process.stop();
        broker.process.binary = program.to_owned();
        broker.raw.cluster.as_mut().unwrap().feature_level_max = feature_level_max;
        broker.restart();
        let after = broker.process.listener("plain");
        self.load.broker_moved(before, after);
        self.load.flows();
        self.change_policy(number);
        self.retain(number);
    }

    /// Adds a user through one broker, and checks that all enforce the change.
    fn change_policy(&mut self, number: usize) {
        self.users.push(format!("user-{}", self.users.len()));
        let users: Vec<&str> = self.users.iter().map(String::as_str).collect();
        let wanted = policy(&users);
        self.brokers[number].change_policy(&self.policy, &wanted);
        let revision = wanted.revision().to_string();
        self.brokers.iter().for_each(|broker| broker.until_enforced(&revision));
        self.policy = wanted;
    }

    /// Retains a message through one broker, and checks that all serve it.
    fn retain(&mut self, number: usize) {
        self.retained += 1;
        let text = self.retained.to_string();
        let body = [&[0, 4][..], b"kept", &[0, 1, 0], text.as_bytes()].concat();
        eventually("a retained message is acknowledged", || {
            let mut client = self.client(number, "keeper")?;
            client.try_send(&packet(0x33, &body)).ok()?;
            let answer = client.receive()?;
            (answer.kind() == PUBACK && answer.body.get(2).is_none_or(|code| *code < 0x80))
                .then_some(())
        });
        for at in 0..self.brokers.len() {
            eventually("the retained message is there", || {
                let mut client = self.client(at, "reader")?;
                client.subscribe("kept", 0);
                // A broker that has not applied it yet sends nothing for this Subscription.
                (client.message_before_ping()?.1 == text.as_bytes()).then_some(())
            });
        }
    }

    fn client(&self, number: usize, client_id: &str) -> Option<Client> {
        self.brokers[number].try_log_in(client_id, "pump")
    }

    /// Sends a record of an unknown kind, and returns the HTTP status.
    fn add_unknown_kind(&mut self) -> u16 {
        let record = Opaque { kind: "later".into(), name: "x".into(), body: "{}".into() };
        let change = self.policy.change(vec![Record::Other(record)], Vec::new()).unwrap();
        let body = serde_json::to_string(&change).unwrap();
        let code = eventually("a leader answers", || {
            Some(self.brokers[0].call("POST", path::POLICY_CHANGES, &body).0)
                .filter(|code| *code < 500)
        });
        if code == 200 {
            self.policy = self.policy.apply(&change).unwrap();
            self.brokers.iter().for_each(|broker| broker.until_enforced(&change.to.to_string()));
        }
        code
    }

    /// Checks that this binary restores the first broker's backup with the same ACLs.
    fn restores_into(&self, program: &Path) {
        let (_, backup) = self.brokers[0].call_bytes("GET", path::BACKUP, b"");
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path(), 1);
        let broker = Broker::stranger(program, dir, pki, 0, CLUSTER_ID, &[]);
        let (code, answer) = broker.call_bytes("POST", path::RESTORE, &backup);
        assert_eq!(code, 200, "{}", String::from_utf8_lossy(&answer));
        broker.until_enforced(&self.policy.revision().to_string());
    }

    /// Checks that rollback to a binary below the cluster's feature level fails with a clear error.
    fn refuses(&self, older: &Path) {
        let dir = tempfile::tempdir().unwrap();
        let pki = self.brokers[0].pki.same_authority(dir.path());
        let _late = Broker::stranger(older, dir, pki, 3, CLUSTER_ID, &[&self.brokers[0]]);
        let line = eventually("the older broker is named", || {
            let lines = self.brokers[0].process.lines();
            lines.into_iter().find(|line| line["kind"] == "feature_level")
        });
        assert_eq!(line["common_name"], "fleet-3", "{line}");
        let level = format!("the cluster needs {FEATURE_LEVEL_MAX}");
        assert!(line["reason"].as_str().unwrap().contains(&level), "{line}");
        assert!(self.brokers[0].metric("peer_refusals_total{reason=\"feature_level\"}") > 0);
    }

    fn levels(&self) -> Vec<u32> {
        self.brokers.iter().map(|broker| broker.status().cluster_feature_level).collect()
    }
}

#[test]
fn a_cluster_is_upgraded_rolled_back_and_upgraded_again_without_losing_acknowledged_data() {
    let Some(previous) = test_kit::previous("mqtt-broker") else { return };
    let (previous, today) = (previous.as_path(), Path::new(PROGRAM));
    let brokers = Broker::cluster_of(previous, 3, |_| {});
    let places = [[0, 1, 2], [1, 2, 0], [2, 0, 1]]
        .map(|order| order.map(|number| brokers[number].process.listener("plain")).to_vec());
    let load = Load::start(places);
    let (users, policy) = (vec!["pump".to_owned()], policy(&["pump"]));
    let mut mixed = Mixed { brokers, load, users, policy, retained: 0 };

    let (known, newest) = (mixed.brokers[0].status().feature_level, u32::from(FEATURE_LEVEL_MAX));
    eventually("its own level", || mixed.levels() == [known; 3]);
    mixed.restores_into(today);
    // A hold is a cap of 1.
    (0..3).for_each(|number| mixed.change(number, today, Some(1)));
    assert_eq!(mixed.levels(), [known; 3], "the way back is kept open");
    mixed.restores_into(previous);
    (0..3).for_each(|number| mixed.change(number, previous, None));
    (0..2).for_each(|number| mixed.change(number, today, None));
    assert!(mixed.levels().iter().all(|level| *level <= known), "a member knows no higher one");
    mixed.change(2, today, None);
    eventually("the feature level rises", || mixed.levels() == [newest; 3]);
    mixed.load.flows();
    mixed.change_policy(1);
    assert_eq!(mixed.add_unknown_kind(), 200);
    mixed.restores_into(today);
    if known < newest {
        mixed.refuses(previous);
    }
    mixed.load.finish();
}

const CONF: &str = "user root\nlistener PORT 127.0.0.1\npersistence true\n\
    plugin mosquitto_dynamic_security.so\nplugin_opt_config_file rights.json\n";

/// Returns the pump's Session Present flag and its client.
fn resume(broker: &Mosquitto) -> (u8, Client) {
    let mut pump = Client::plain(broker.address);
    let options = Options::new("p").login(Some("pump"), Some(b"secret"));
    let will = delayed_will(Message::new("last", b"will", QoS::ExactlyOnce), 0);
    // Never expires, because the stored directory is opened years later.
    pump.send(&connect_with(options.session(Session::Resumed { seconds: u32::MAX }).will(will)));
    (pump.expect(CONNACK).body[0], pump)
}

/// Checks that the current broker loads the directory's session, messages and users.
fn takes_up(mut broker: Mosquitto) {
    broker.binary = PROGRAM.into();
    broker.start_with(CONF);
    let (is_present, mut pump) = resume(&broker);
    assert_eq!((is_present, pump.acknowledged_message()), (1, b"x".to_vec()));
    let mut admin = broker.client("a", Some("admin"), b"secret");
    admin.subscribe("kept", 0);
    assert_eq!(admin.message().1, b"x");
    admin.subscribe(&response_topic(DYNAMIC_SECURITY_TOPIC), 0);
    let delete = br#"{"commands":[{"command":"deleteClient","username":"pump"}]}"#;
    admin.publish(DYNAMIC_SECURITY_TOPIC, delete);
    assert_eq!(admin.message().1, br#"{"responses":[{"command":"deleteClient"}]}"#);
    assert_ne!(broker.refusal(Some("pump"), b"secret"), 0);
}

#[test]
fn a_stand_alone_broker_keeps_its_sessions_and_messages_and_can_edit_its_old_records() {
    let Some(previous) = test_kit::previous("mqtt-broker") else { return };
    let mut broker = Mosquitto::new();
    broker.write("m.conf", CONF);
    let records = default_records(vec![hash_password("secret", &Default::default()); 2]);
    let document = export(&records, DocumentForm::V2_0).replace("democlient", "pump");
    broker.write("rights.json", &document);
    broker.binary = previous;
    broker.start(&["-c", "m.conf"]);
    let (_, mut pump) = resume(&broker);
    pump.subscribe("kept", 1);
    assert_eq!(publish(&mut broker.client("w", Some("pump"), b"secret"), "kept", true), 0);
    assert!(broker.stop().success());
    test_kit::store("alone", broker.directory.path());
    takes_up(broker);
}

#[test]
fn data_directories_of_released_standalone_brokers_open() {
    for version in ["8f80ee7", "d37022e", "b0e0da6", "ad1a832", "0f1eac1", "49588a8", "408e42a"] {
        let broker = Mosquitto::new();
        test_kit::unpack(&format!("{version}-alone"), broker.directory.path());
        takes_up(broker);
    }
}

#[test]
fn a_single_broker_with_second_copies_is_rolled_back_and_keeps_its_users() {
    let Some(previous) = test_kit::previous("mqtt-broker") else { return };
    let mut broker = Broker::start();
    broker.process.stop();
    broker.raw.cluster.as_mut().unwrap().feature_level_max = Some(1);
    broker.restart();
    broker.found();
    broker.set_policy(&policy(&["pump"]));
    broker.process.stop();
    assert!(broker.raw.data_dir.join("queues/entries").exists());
    broker.process.binary = previous;
    broker.restart();
    eventually("the user logs in", || broker.try_log_in("pump", "pump"));
}
