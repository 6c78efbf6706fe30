//! Tests of the policy alongside dynamic security records and external users.

use broker_policy::RecordKey;
use broker_policy::records::Owner;

use super::enforcement_progress::assignments;
use super::test_support::{Objects, facts};
use super::{ANONYMOUS_GROUP, Compiler, OwningCluster, Provenances, dynsec_admin_role};

const FLEET: &str = "
kind: MqttUser
metadata: {name: pump, managedFields: [{manager: helm, time: '2026-01-01T00:00:00Z'}]}
spec: {clusterRef: {name: fleet}, username: p/17, groups: [pumps]}
---
kind: MqttAcl
metadata: {name: closed, managedFields: [{manager: flux, time: '2026-01-02T00:00:00Z'}]}
spec:
  clusterRef: {name: fleet}
  subjects: [{user: pump}]
  rules: [{effect: Deny, actions: [Publish], topics: [t]}]
---
kind: MqttAcl
metadata: {name: open}
spec:
  clusterRef: {name: fleet}
  subjects: [{group: pumps}, {group: 'Plant #7/Operators'}]
  rules: [{effect: Allow, actions: [Publish], topics: [t]}]
";

#[test]
fn with_providers_a_group_is_neither_empty_nor_covered_by_its_mqtt_users() {
    let (objects, mut compiler) = (Objects::from_yaml(FLEET), Compiler::default());
    for (has_sources, remarks) in [(false, 1), (true, 0)] {
        compiler.has_providers = has_sources;
        let compiled = objects.compile_with(&mut compiler);
        let open = &compiled.acls["open"];
        assert_eq!((open.notes.len(), open.conflicts.len()), (remarks, remarks), "{open:?}");
        let roles = assignments(&compiled.records, &RecordKey::group("Plant #7/Operators"));
        assert_eq!(roles[0].name, "k8s:iot:open");
    }
}

#[test]
fn administrators_get_their_role_while_the_api_is_on_but_anonymous_clients_never() {
    let mut objects = Objects::from_yaml(FLEET);
    let settings = "{anonymous: pumps, dynamicSecurityAdministrators: [{group: pumps}]}";
    objects.settings = serde_yaml::from_str(settings).unwrap();
    let keys =
        [RecordKey::client("p/17"), RecordKey::group("pumps"), RecordKey::group(ANONYMOUS_GROUP)];
    for is_on in [true, false] {
        objects.settings.dynamic_security_api = is_on;
        let records = objects.compile().records;
        let holds = |key| {
            assignments(&records, key).iter().any(|role| role.name == dynsec_admin_role::ROLE)
        };
        assert_eq!(keys.each_ref().map(holds), [is_on, is_on, false]);
    }
}

#[test]
fn a_name_owned_by_dynamic_security_affects_only_the_objects_that_use_it() {
    let whole = Objects::from_yaml(FLEET).compile();
    let keys = [RecordKey::client("p/17"), RecordKey::group("pumps")];
    let rest = whole.without_foreign(&keys.map(|key| (key, Owner::Dynsec)).into());
    assert_eq!(rest.records.len(), whole.records.len() - 2);
    let said = facts(&rest);
    assert_eq!(said.matches("OwnedByAnother").count(), 2, "{said}");
    assert!(said.contains(r#"spec.username: client "p/17" belongs to dynsec"#), "{said}");
    assert!(said.contains(r#"spec.subjects: group "pumps" belongs to dynsec"#), "{said}");
}

#[test]
fn a_users_new_role_is_attributed_to_the_acl_editor_and_a_deletion_has_no_author() {
    let mut objects = Objects::from_yaml(FLEET);
    let with = objects.compile();
    objects.acls.remove(0);
    let without = objects.compile();
    let home = OwningCluster { namespace: "iot".into(), ..OwningCluster::default() };
    for (before, after, actor) in
        [(&with, &with, "helm"), (&without, &with, "flux"), (&with, &without, "")]
    {
        let key = RecordKey::client("p/17");
        let found = Provenances::new(&home, after).of(&key, Some(&before.records)).unwrap();
        assert_eq!((&*found.origin, &*found.actor), ("MqttUser iot/pump", actor));
    }
}
