//! Tests of per-object enforcement tracking.

use broker_policy::RecordKey;
use operator_api::{MqttAcl, MqttUser};

use super::test_support::Objects;
use super::{CompiledPolicy, EnforcedRecords, Enforcement, Progress};
use crate::condition::{Finding, set_conditions};

const MANIFESTS: &str = "
{kind: MqttUser, metadata: {name: pump-1, generation: 1, labels: {kind: pump}},
  spec: {clusterRef: {name: fleet}}}
---
{kind: MqttUser, metadata: {name: valve-1, generation: 1, labels: {kind: valve}},
  spec: {clusterRef: {name: fleet}, groups: [floor]}}
---
{kind: MqttAcl, metadata: {name: pumps, generation: 1}, spec: {clusterRef: {name: fleet},
  subjects: [{users: {matchLabels: {kind: pump}}}],
  rules: [{effect: Allow, actions: [Publish], topics: [pumps]}]}}
---
{kind: MqttAcl, metadata: {name: valves, generation: 1}, spec: {clusterRef: {name: fleet},
  subjects: [{users: {matchLabels: {kind: valve}}}],
  rules: [{effect: Allow, actions: [Publish], topics: [valves]}]}}
---
{kind: MqttAcl, metadata: {name: floor, generation: 1}, spec: {clusterRef: {name: fleet},
  subjects: [{group: floor}],
  rules: [{effect: Allow, actions: [Publish], topics: [floor]}]}}
";

/// Objects whose last status was `Enforced` at their current generation.
fn objects() -> Objects {
    let mut objects = Objects::from_yaml(MANIFESTS);
    let enforced = Finding::new("Enforced", true, "Enforced", "");
    let now = jiff::Timestamp::from_second(1).unwrap();
    for user in &mut objects.users {
        let status = user.status.get_or_insert_default();
        set_conditions(&mut status.conditions, std::slice::from_ref(&enforced), Some(1), now);
    }
    for acl in &mut objects.acls {
        let status = acl.status.get_or_insert_default();
        set_conditions(&mut status.conditions, std::slice::from_ref(&enforced), Some(1), now);
    }
    objects
}

fn progress(enforced: &EnforcedRecords) -> Progress {
    Progress {
        pending: enforced.pending(),
        revision: "r2".into(),
        reason: "Propagating",
        message: String::new(),
    }
}

fn user<'a>(objects: &'a mut Objects, name: &str) -> &'a mut MqttUser {
    let found = objects.users.iter_mut().find(|user| user.metadata.name.as_deref() == Some(name));
    found.unwrap()
}

/// The names of those that are not enforced.
fn waiting(objects: &Objects, compiled: &CompiledPolicy, progress: &Progress) -> Vec<String> {
    let is_pending = |found| matches!(found, Enforcement::Pending { reason: "Propagating", .. });
    let name = |name: &Option<String>| name.clone().unwrap();
    let users = objects.users.iter().filter(|user: &&MqttUser| {
        let facts = compiled.users.get(&name(&user.metadata.name));
        is_pending(progress.user_enforcement(user.status.as_ref(), user.metadata.generation, facts))
    });
    let acls = objects.acls.iter().filter(|acl: &&MqttAcl| {
        let facts = compiled.acls.get(&name(&acl.metadata.name));
        is_pending(progress.acl_enforcement(acl.status.as_ref(), acl.metadata.generation, facts))
    });
    let users = users.map(|user| name(&user.metadata.name));
    users.chain(acls.map(|acl| name(&acl.metadata.name))).collect()
}

/// The previously enforced objects that are pending while an edit propagates.
fn waiting_after(edit: impl FnOnce(&mut Objects)) -> Vec<String> {
    let mut objects = objects();
    let mut enforced = EnforcedRecords::default();
    enforced.set_desired(&objects.compile().records, true);
    edit(&mut objects);
    let compiled = objects.compile();
    enforced.set_desired(&compiled.records, false);
    let found = waiting(&objects, &compiled, &progress(&enforced));
    enforced.set_desired(&compiled.records, true);
    assert!(waiting(&objects, &compiled, &progress(&enforced)).is_empty());
    found
}

#[test]
fn a_label_edit_makes_the_user_and_the_rules_that_it_gains_or_loses_pending() {
    let found = waiting_after(|objects| {
        let labels = &mut user(objects, "pump-1").metadata.labels;
        *labels = Some([("kind".to_owned(), "valve".to_owned())].into());
    });
    assert_eq!(found, ["pump-1", "pumps", "valves"]);
}

#[test]
fn a_changed_credential_makes_only_its_user_pending() {
    let found = waiting_after(|objects| {
        let labels = user(objects, "pump-1").metadata.labels.get_or_insert_default();
        labels.insert("credential".into(), "none".into());
    });
    assert_eq!(found, ["pump-1"]);
}

#[test]
fn an_edited_rule_makes_only_its_own_object_pending() {
    let found = waiting_after(|objects| {
        objects.acls[0].spec.rules[0].topics = vec!["other".into()];
    });
    assert_eq!(found, ["pumps"]);
}

#[test]
fn a_new_group_member_makes_the_rules_of_the_group_pending() {
    let found = waiting_after(|objects| {
        user(objects, "pump-1").spec.groups = vec!["floor".into()];
    });
    assert_eq!(found, ["pump-1", "floor"]);
}

#[test]
fn while_enforcement_is_unknown_the_last_status_of_the_generation_is_kept() {
    let mut objects = objects();
    user(&mut objects, "valve-1").metadata.generation = Some(2);
    let compiled = objects.compile();
    let mut enforced = EnforcedRecords::default();
    enforced.set_desired(&compiled.records, false);
    let progress = progress(&enforced);
    assert_eq!(progress.pending, None);
    assert_eq!(waiting(&objects, &compiled, &progress), ["valve-1"]);
}

#[test]
fn after_a_restart_records_that_brokers_lack_are_pending_even_if_enforced_before() {
    let objects = objects();
    let compiled = objects.compile();
    let mut enforced = EnforcedRecords::default();
    enforced.set_desired(&compiled.records, false);
    enforced.mark_enforced_except(&[RecordKey::client("pump-1")].into());
    assert_eq!(waiting(&objects, &compiled, &progress(&enforced)), ["pump-1", "pumps"]);
    // Progress that was already recorded is not lost.
    enforced.set_desired(&compiled.records, true);
    enforced.mark_enforced_except(&[RecordKey::client("pump-1")].into());
    assert!(waiting(&objects, &compiled, &progress(&enforced)).is_empty());
}

#[test]
fn an_object_without_a_record_is_not_enforced() {
    let mut objects = objects();
    user(&mut objects, "pump-1").spec.username = Some(String::new());
    let compiled = objects.compile();
    let mut enforced = EnforcedRecords::default();
    enforced.set_desired(&compiled.records, true);
    let progress = progress(&enforced);
    let found = progress.user_enforcement(None, Some(1), compiled.users.get("pump-1"));
    assert!(matches!(found, Enforcement::Pending { reason: "NoRecord", .. }), "{found:?}");
}

#[test]
fn a_user_is_forgotten_once_every_broker_holds_the_policy_without_it() {
    let mut objects = objects();
    let mut enforced = EnforcedRecords::default();
    assert!(!progress(&enforced).is_removal_enforced("pump-1"), "nothing is known of the brokers");
    enforced.set_desired(&objects.compile().records, true);
    objects.users.retain(|user| user.metadata.name.as_deref() != Some("pump-1"));
    let without = objects.compile().records;
    enforced.set_desired(&without, false);
    assert!(!progress(&enforced).is_removal_enforced("pump-1"), "it is on its way");
    enforced.set_desired(&without, true);
    assert!(progress(&enforced).is_removal_enforced("pump-1"));
}
