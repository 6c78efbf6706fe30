//! Tests policy changes that affect more sessions than fit in one batch.

use std::sync::Arc;

use broker_policy::{Acl, AclType, Policy, Record, RecordKey, Role, Settings};

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::*;
use crate::types::ConnectionId;

/// More than two batches.
const COUNT: usize = 1_200;

struct Fleet {
    rig: Rig,
    devices: Vec<ConnectionId>,
    publisher: ConnectionId,
}

fn as_user<'a>(client_id: &'a str, username: &'a str) -> Connect<'a> {
    Connect { user_name: Some(username), ..connect(client_id) }
}

/// Devices subscribed to this filter, and a publisher.
fn fleet(filter: &str) -> Fleet {
    let mut rig = Rig::with(EngineConfig::default(), policy(&["u", "v"], &[]));
    let devices = (0..COUNT).map(|number| {
        let device = rig.connect(as_user(&number.to_string(), "u"));
        rig.subscribe(device, filter, AtMostOnce);
        device
    });
    let devices = devices.collect();
    let publisher = rig.connect(as_user("publisher", "v"));
    Fleet { rig, devices, publisher }
}

impl Fleet {
    fn changed(&self, upserts: Vec<Record>, removals: Vec<RecordKey>) -> Arc<Policy> {
        let policy = &self.rig.engine.policy;
        Arc::new(policy.apply(&policy.change(upserts, removals).unwrap()).unwrap())
    }

    /// Starts applying a policy that denies only these.
    fn forbid(&mut self, acls: &[(AclType, &str)]) {
        let mut role = Role::new("role");
        let acl = |&(acl_type, topic): &(AclType, &str)| Acl {
            acl_type,
            topic: topic.into(),
            priority: 0,
            allow: false,
            conditions: None,
        };
        role.acls = acls.iter().map(acl).collect();
        let policy = self.changed(vec![Record::Role(role)], vec![]);
        self.rig.engine.begin_policy_update(self.rig.now, policy);
    }

    /// Publishes to a topic, and returns how many devices receive the message.
    fn heard(&mut self, topic: &str) -> usize {
        self.rig.send(self.publisher, &Packet::Publish(publish(topic, AtMostOnce, 0, "x")));
        let rig = &mut self.rig;
        self.devices.iter().filter(|device| !rig.received(**device).is_empty()).count()
    }

    fn subscriptions(&self) -> usize {
        self.rig.engine.counters().subscriptions as usize
    }

    /// Rechecks the remaining clients, and returns the number of batches.
    fn finish(&mut self) -> usize {
        let mut portions = 1;
        while self.rig.engine.continue_policy_update(self.rig.now) {
            portions += 1;
        }
        self.rig.settle();
        portions
    }
}

#[test]
fn a_revoked_permission_applies_to_all_before_subscriptions_are_removed_in_batches() {
    let mut fleet = fleet("t/+");
    assert_eq!(fleet.heard("t/1"), COUNT);
    fleet.forbid(&[(AclType::SubscribePattern, "t/+")]);
    assert_eq!((fleet.heard("t/1"), fleet.subscriptions()), (0, COUNT));
    assert!(fleet.rig.engine.continue_policy_update(fleet.rig.now));
    assert!((1..COUNT).contains(&fleet.subscriptions()), "{}", fleet.subscriptions());
    assert_eq!(fleet.heard("t/1"), 0);
    assert!(fleet.finish() > 1);
    assert_eq!((fleet.heard("t/1"), fleet.subscriptions()), (0, 0));
}

#[test]
fn a_remaining_subscription_uses_the_new_receive_permission_during_the_update() {
    let mut fleet = fleet("t/+");
    fleet.forbid(&[(AclType::PublishClientReceive, "t/1")]);
    assert_eq!((fleet.heard("t/1"), fleet.heard("t/2")), (0, COUNT));
    fleet.finish();
    assert_eq!((fleet.heard("t/1"), fleet.heard("t/2")), (0, COUNT));
    assert_eq!(fleet.subscriptions(), COUNT);
}

#[test]
fn a_second_policy_before_the_first_is_enforced_loses_neither() {
    let mut fleet = fleet("t/+");
    let other = fleet.devices[..COUNT / 2].to_vec();
    for device in &other {
        fleet.rig.subscribe(*device, "other", AtMostOnce);
    }
    fleet.forbid(&[(AclType::SubscribePattern, "other")]);
    assert!(fleet.rig.engine.continue_policy_update(fleet.rig.now));
    fleet.forbid(&[(AclType::SubscribePattern, "t/+"), (AclType::SubscribePattern, "other")]);
    fleet.finish();
    assert_eq!((fleet.heard("t/1"), fleet.heard("other"), fleet.subscriptions()), (0, 0, 0));
}

#[test]
fn a_subscription_denied_and_allowed_again_before_its_recheck_stays() {
    let mut fleet = fleet("t/+");
    fleet.forbid(&[(AclType::SubscribePattern, "t/+")]);
    fleet.forbid(&[]);
    assert_eq!(fleet.heard("t/1"), COUNT);
    fleet.finish();
    assert_eq!((fleet.heard("t/1"), fleet.subscriptions()), (COUNT, COUNT));
}

#[test]
fn a_deleted_user_is_disconnected_immediately() {
    let mut fleet = fleet("t/+");
    let policy = fleet.changed(vec![], vec![RecordKey::client("u")]);
    fleet.rig.engine.begin_policy_update(fleet.rig.now, policy);
    fleet.rig.settle();
    assert!(fleet.devices.iter().all(|device| fleet.rig.is_closed(*device)));
    assert!(!fleet.rig.is_closed(fleet.publisher));
}

#[test]
fn anonymous_clients_are_disconnected_in_batches_when_anonymous_access_is_disabled() {
    let mut rig = Rig::with(EngineConfig::default(), policy(&[], &[]));
    let devices: Vec<_> = (0..COUNT).map(|number| rig.client(&number.to_string())).collect();
    let settings = rig.engine.policy.settings().clone();
    let settings = Record::Settings(Settings { anonymous_group: None, ..settings });
    let change = rig.engine.policy.change(vec![settings], vec![]).unwrap();
    let closed = Arc::new(rig.engine.policy.apply(&change).unwrap());
    rig.engine.begin_policy_update(rig.now, closed);
    let gone = |rig: &mut Rig| {
        rig.settle();
        devices.iter().filter(|device| rig.is_closed(**device)).count()
    };
    assert_eq!(gone(&mut rig), 0);
    assert!(rig.engine.continue_policy_update(rig.now));
    assert!((1..COUNT).contains(&gone(&mut rig)));
    while rig.engine.continue_policy_update(rig.now) {}
    assert_eq!(gone(&mut rig), COUNT);
}
