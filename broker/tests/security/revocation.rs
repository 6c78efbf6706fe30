//! Revoked client certificates: refused on every broker, and their connections closed.

use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::{AuditPage, path};
use broker_policy::{Record, RecordKey};
use broker_revocation::{IssuerId, List, Reason, Revocation, RevokeRequest, Shard};
use broker_tls::revoked::{CertificateId, RevokedSet};
use operator_pki::LeafRequest;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use serde_json::json;
use test_servers::Pki;

use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, DISCONNECT, connect};
use crate::support::eventually;
use crate::support::node::{Node, Options, policy};

const NOT_AUTHORIZED: u8 = 0x87;
const ADMINISTRATIVE_ACTION: u8 = 0x98;

/// A device of the user `pump`. Its configuration keeps session tickets.
struct Device {
    config: Arc<ClientConfig>,
    certificate: CertificateDer<'static>,
}

impl Device {
    fn new(pki: &Pki) -> Self {
        let wanted = LeafRequest::client("pump", Duration::from_hours(24));
        let pair = pki.issue(&wanted).pair;
        let config = pki.showing(&pair.certificate, pair.key.as_bytes());
        Self { config, certificate: test_kit::certificates::der(&pair.certificate) }
    }

    fn entry(&self) -> Revocation {
        Revocation::of_certificate(&self.certificate, Reason::KeyCompromise).unwrap()
    }

    /// Connects until the broker is available, and returns the reason code and the client.
    fn knock(&self, broker: &Broker, client_id: &str) -> (u8, Client) {
        eventually("the broker answers", || {
            let address = broker.process.listener("secure");
            let mut client = Client::try_secure(address, &self.config).ok()?;
            client.try_send(&connect(client_id, None, b"", true)).ok()?;
            let answer = client.receive().filter(|packet| packet.kind() == CONNACK)?.body[1];
            // Server unavailable, Server busy.
            (![0x88, 0x89].contains(&answer)).then_some((answer, client))
        })
    }

    fn enter(&self, broker: &Broker, client_id: &str) -> Client {
        let (answer, client) = self.knock(broker, client_id);
        assert_eq!(answer, 0);
        client
    }
}

#[track_caller]
fn is_sent_away(mut client: Client) {
    assert_eq!(client.expect(DISCONNECT).body[0], ADMINISTRATIVE_ACTION);
    assert_eq!(client.receive(), None);
}

#[test]
fn every_broker_closes_and_refuses_a_revoked_certificate_and_keeps_the_users_other_one() {
    let brokers = Broker::cluster(3);
    let (stolen, other) = (Device::new(&brokers[0].pki), Device::new(&brokers[0].pki));
    let enter = |device: &Device, name: &str| -> Vec<Client> {
        let places = brokers.iter().cycle().take(6).enumerate();
        places.map(|(n, broker)| device.enter(broker, &format!("{name}-{n}"))).collect()
    };
    let (thieves, others) = (enter(&stolen, "thief"), enter(&other, "other"));
    brokers[1].revoke(vec![stolen.entry()]);
    for broker in &brokers {
        assert_eq!(broker.metric("revoked_certificates"), 1);
        assert_eq!(stolen.knock(broker, "thief").0, NOT_AUTHORIZED);
    }
    thieves.into_iter().for_each(is_sent_away);
    others.into_iter().for_each(|mut client| client.ping());

    let page: AuditPage = serde_json::from_str(&brokers[1].call("GET", path::AUDIT, "").1).unwrap();
    let line = page.entries.iter().find(|line| line.kind == "revoked").unwrap();
    assert_eq!((&*line.actor, &line.detail), ("operator", &format!("+{}", stolen.entry())));
    let mut list = List::default();
    let answer = brokers[2].call("POST", path::REVOCATIONS_LIST, "{}").1;
    assert!(list.apply(serde_json::from_str(&answer).unwrap()) && list.covers(&stolen.entry()));
    assert_eq!(brokers[0].status().policy.revocation_mark, list.fingerprint());
}

#[test]
fn the_log_and_the_audit_trail_say_that_a_refused_clients_certificate_is_revoked() {
    let broker = &Broker::cluster(1)[0];
    let device = Device::new(&broker.pki);
    device.enter(broker, "first").ping();
    broker.revoke(vec![device.entry()]);
    eventually("the log has the reason", || {
        assert_eq!(device.knock(broker, "thief").0, NOT_AUTHORIZED);
        let mut lines = broker.process.lines().into_iter();
        lines.any(|line| {
            line["reason"] == "CertificateRevoked" && line.to_string().contains("client refused")
        })
    });
    eventually("the trail has it", || {
        broker.call("GET", path::AUDIT, "").1.contains("CertificateRevoked")
    });
}

#[test]
fn a_resumed_session_is_closed_like_any_other_and_its_ticket_is_void() {
    let broker = &Broker::cluster(1)[0];
    let device = Device::new(&broker.pki);
    device.enter(broker, "first").ping();
    let resumed = device.enter(broker, "second");
    assert!(resumed.is_resumed());
    broker.revoke(vec![device.entry()]);
    is_sent_away(resumed);
    let (answer, client) = device.knock(broker, "third");
    assert_eq!((answer, client.is_resumed()), (NOT_AUTHORIZED, false));
}

#[test]
fn a_certificate_revoked_between_handshake_and_connect_is_refused() {
    let broker = &Broker::cluster(1)[0];
    let device = Device::new(&broker.pki);
    let mut waiting = Client::secure(broker.process.listener("secure"), &device.config);
    broker.revoke(vec![device.entry()]);
    let _ = waiting.try_send(&connect("late", None, b"", true));
    assert!(waiting.receive().is_none_or(|answer| answer.body[1] == NOT_AUTHORIZED));
}

#[test]
fn a_restarted_or_restored_broker_enforces_revocations_from_its_first_response() {
    let mut brokers = Broker::cluster(3);
    let device = Device::new(&brokers[0].pki);
    brokers[2].process.kill();
    let body =
        json!(RevokeRequest { certificates: vec![device.entry()], no_wait: true }).to_string();
    eventually("two brokers commit it", || {
        brokers[1].call("POST", path::REVOCATIONS, &body).0 == 200
    });
    brokers[2].restart();
    assert_eq!(device.knock(&brokers[2], "thief").0, NOT_AUTHORIZED);

    let backup = eventually("a backup", || {
        Some(brokers[2].call_bytes("GET", path::BACKUP, b"")).filter(|answer| answer.0 == 200)
    });
    let dir = tempfile::tempdir().unwrap();
    let pki = brokers[0].pki.same_authority(dir.path());
    let program = brokers[0].process.binary.clone();
    drop(brokers);
    let restored = Broker::stranger(&program, dir, pki, 0, test_servers::CLUSTER_ID, &[]);
    assert_eq!(restored.call_bytes("POST", path::RESTORE, &backup.1).0, 200);
    assert_eq!(device.knock(&restored, "thief").0, NOT_AUTHORIZED);
    Device::new(&restored.pki).enter(&restored, "other");
}

#[test]
fn a_declared_serial_number_is_revoked_once_its_revision_applies_and_until_it_is_removed() {
    let broker = &Broker::cluster(1)[0];
    let device = Device::new(&broker.pki);
    let client = device.enter(broker, "held");
    let entry = Revocation::of_serial(device.entry().serial, Reason::CertificateHold);
    let record = Record::of(&Shard::declared(vec![entry])).unwrap();
    let held = broker.edit_policy_once(&policy(&["pump"]), vec![record.clone()], Vec::new());
    assert_eq!(device.knock(broker, "again").0, NOT_AUTHORIZED);
    is_sent_away(client);
    broker.edit_policy_once(&held, Vec::new(), vec![record.key()]);
    device.enter(broker, "free");
}

#[test]
fn the_same_serial_number_of_another_issuer_is_another_certificate() {
    let broker = &Broker::cluster(1)[0];
    let device = Device::new(&broker.pki);
    let mut client = device.enter(broker, "first");
    broker.revoke(vec![Revocation { issuer: Some(IssuerId::of_name(b"x")), ..device.entry() }]);
    client.ping();
    device.enter(broker, "second");
}

#[test]
fn suspending_or_deleting_a_user_closes_its_connections_with_administrative_action() {
    let broker = &Broker::cluster(1)[0];
    let (device, before) = (Device::new(&broker.pki), policy(&["pump"]));
    let user = before.client("pump").unwrap().clone();
    let client = device.enter(broker, "suspended");
    let disabled = Record::Client(broker_policy::Client { disabled: true, ..user.clone() });
    let suspended = broker.edit_policy_once(&before, vec![disabled], Vec::new());
    is_sent_away(client);
    broker.edit_policy_once(&suspended, vec![Record::Client(user)], Vec::new());
    let client = device.enter(broker, "deleted");
    broker.edit_policy_once(&before, Vec::new(), vec![RecordKey::client("pump")]);
    is_sent_away(client);
}

#[test]
fn a_bad_entry_revokes_nothing() {
    let broker = &Broker::cluster(1)[0];
    for (serial, said) in [("4f", "by its file"), ("pump", "hexadecimal")] {
        let body = json!({"certificates": [{"serial": serial}]}).to_string();
        let (code, answer) = broker.call("POST", path::REVOCATIONS, &body);
        assert!(code >= 400 && answer.contains(said), "{code} {answer}");
        assert_eq!(broker.metric("revoked_certificates"), 0);
    }
}

#[test]
fn a_revocation_from_another_source_closes_one_of_many_connections_and_can_be_withdrawn() {
    if !crate::support::may_open_many_files() {
        return;
    }
    let node = Node::start(Options { workers: 1, ..Options::default() });
    let device = Device::new(&node.pki);
    let _crowd: Vec<_> =
        (0..520).map(|n| Client::plain(node.plain).log_in(&format!("c{n}"))).collect();
    let knock = || {
        let mut client = Client::secure(node.secure, &device.config);
        (client.connect("device", None, b""), client)
    };
    let (_, client) = knock();
    let id = CertificateId::of(&device.certificate).unwrap();
    node.tls.revoked().replace_source("factory", [id].into_iter().collect());
    is_sent_away(client);
    assert_eq!(knock().0, NOT_AUTHORIZED);
    node.tls.revoked().replace_source("factory", RevokedSet::default());
    assert_eq!(knock().0, 0);
}
