//! Tests of record ownership, record kinds and indexes.

use std::collections::BTreeMap;

use broker_records::{Kind, Opaque, Owner, json_bytes};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde::{Deserialize, Serialize};

use crate::record::*;
use crate::{Catalogue, Edit, Policy, RecordSet};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Sink {
    name: String,
    port: u16,
}

impl Kind for Sink {
    const KIND: &'static str = "sink";

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        if self.port > 0 { Ok(()) } else { Err("give a port".to_owned()) }
    }
}

fn other(kind: &str, name: &str, body: &str) -> Record {
    Record::Other(Opaque { kind: kind.into(), name: name.into(), body: body.into() })
}

fn client(name: &str, refers_to: &str) -> Record {
    let (roles, groups) =
        (vec![RoleAssignment::new(refers_to)], vec![GroupMembership::new(refers_to)]);
    Record::Client(Client { username: name.into(), roles, groups, ..Client::default() })
}

fn record() -> impl Strategy<Value = Record> {
    (0..4u8, "[a-c]", "[a-c]").prop_map(|(kind, name, text): (u8, String, String)| match kind {
        0 => client(&name, &text),
        1 => Record::Group(Group {
            name,
            roles: vec![RoleAssignment::new(text)],
            ..Group::default()
        }),
        2 => {
            let acl = Acl::new(AclType::PublishClientSend, text, true);
            Record::Role(Role { acls: vec![acl], ..Role::new(name) })
        }
        _ => other("client-x", &name, &format!("{text:?}")),
    })
}

/// The same records without a common history.
fn restored(policy: &Policy) -> Policy {
    let records = policy.records().records().map(|record| Record::clone(record));
    Catalogue::restore(records.zip(policy.records().labels().cloned())).unwrap().into()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

    #[test]
    fn edits_of_two_owners_agree_with_a_plain_map(
        steps in prop::collection::vec((record(), any::<bool>(), 0..4), 1..40),
    ) {
        let (mut policy, mut model) = (Policy::default(), BTreeMap::new());
        let mut earlier = Vec::new();
        for (record, is_operator, choice) in steps {
            let owner = if is_operator { Owner::Operator } else { Owner::Dynsec };
            let (key, edit) = (record.key(), Edit::new(owner));
            let edit = if choice == 0 { edit.remove(key.clone()) } else { edit.put(record.clone()) };
            let next = policy.edited(&edit);
            prop_assert_eq!(next.is_ok(), model.get(&key).is_none_or(|(by, _)| *by == owner));
            let Ok(next) = next else { continue };
            // A branch that is never committed must not pass for an ancestor.
            let branch = policy.edited(&Edit::new(Owner::Console).put(client("z", "z"))).unwrap();
            earlier.extend([branch, std::mem::replace(&mut policy, next)]);
            if choice == 0 { model.remove(&key) } else { model.insert(key, (owner, record)) };
        }
        let records = policy.records();
        prop_assert!(records.records().map(|r| &**r).eq(model.values().map(|(_, r)| r)));
        let share = model.into_values().filter(|(owner, _)| *owner == Owner::Operator);
        let share = RecordSet::from_records(share.map(|(_, record)| record)).unwrap();
        let copy = restored(&policy);
        prop_assert_eq!([policy.revision(), copy.revision()], [share.revision(); 2]);
        prop_assert_eq!(policy.counts(), copy.counts());
        prop_assert_eq!(policy.counts().roles, policy.roles().count());
        for name in ["a", "b", "c"] {
            let clients = || policy.clients().filter(|client| client.roles[0].name == name);
            prop_assert!(policy.members_of(name).eq(clients()));
            prop_assert!(policy.clients_with_role(name).eq(clients()));
            let groups = policy.groups().filter(|group| group.roles[0].name == name);
            prop_assert!(policy.groups_with_role(name).eq(groups));
        }
        for earlier in earlier.iter().map(Policy::records) {
            let scanned = copy.records().keys_changed_since(earlier);
            prop_assert_eq!(records.keys_changed_since(earlier), scanned);
        }
    }
}

#[test]
fn a_refusal_names_the_origin_which_only_the_owner_can_set() {
    let role = Record::Role(Role::new("k8s:iot:pumps"));
    let label = |owner, origin: &str| Edit {
        origins: [(role.key(), origin.to_owned())].into(),
        ..Edit::new(owner)
    };
    let mut policy = Policy::from_records([role.clone()]).unwrap();
    let again = Edit::new(Owner::Operator).put(role.clone());
    for edit in [label(Owner::Operator, "MqttAcl iot/pumps"), label(Owner::Dynsec, "x"), again] {
        policy = policy.edited(&edit).unwrap();
    }
    assert_eq!(
        policy.edited(&Edit::new(Owner::Dynsec).remove(role.key())).unwrap_err().to_string(),
        "role \"k8s:iot:pumps\" comes from MqttAcl iot/pumps: change it there"
    );
}

#[test]
fn a_record_kind_reads_only_its_valid_records_and_reauthorizes_no_session() {
    let sink = |name: &str, port| Sink { name: name.to_owned(), port };
    assert_eq!(Record::of(&sink("a", 0)).unwrap_err().to_string(), "sink \"a\": give a port");
    let edit = Edit::new(Owner::Console)
        .put(Record::of(&sink("a/1", 1)).unwrap())
        .put(other("sink", "invalid", r#"{"name":"invalid","port":0}"#))
        .put(other("sink", "misnamed", r#"{"name":"a/1","port":2}"#))
        .put(other("sink", "newer", r#"{"name":"newer","port":3,"tls":true}"#))
        .put(other("sinks", "b", r#"{"name":"b","port":4}"#));
    let before = Policy::default();
    let policy = before.edited(&edit).unwrap();
    assert_eq!(Vec::from_iter(policy.all::<Sink>()), [sink("a/1", 1), sink("newer", 3)]);
    assert_eq!(policy.get("a/1"), Some(sink("a/1", 1)));
    assert!(policy.reauthorization_since(&before).is_empty());
}

#[test]
fn a_malformed_record_of_an_unknown_kind_is_refused() {
    let long = "1".repeat((1 << 20) + 1);
    let kinds = ["", "client", "settings", "a/b", "Sink"].map(|kind| other(kind, "a", "1"));
    let names = ["", "a\n", &long].map(|name| other("sink", name, "1"));
    let bodies = ["", "{", &long].map(|body| other("sink", "a", body));
    for (number, record) in kinds.into_iter().chain(names).chain(bodies).enumerate() {
        assert!(Policy::from_records([record]).is_err(), "case {number}");
    }
}

#[test]
fn a_role_of_one_client_concerns_that_client_alone() {
    let before = Policy::from_records([client("a", "a"), client("b", "b")]).unwrap();
    let after = before.edited(&Edit::new(Owner::Dynsec).put(Record::Role(Role::new("a")))).unwrap();
    let renewal = after.reauthorization_since(&before);
    assert_eq!(["a", "b"].map(|name| renewal.affects_user(Some(name))), [true, false]);
}

#[test]
fn a_large_edit_takes_bounded_steps_that_revoke_first_and_drop_roles_last() {
    let before = Policy::from_records([client("z", "r"), Record::Role(Role::new("r"))]).unwrap();
    let mut edit =
        Edit::new(Owner::File).remove(RecordKey::role("r")).remove(RecordKey::client("z"));
    edit.upserts.extend((0..9_000).map(|number| client(&number.to_string(), "s")));
    let after = before.records().edited(&edit).unwrap();
    let steps = after.edits_since(before.records(), Owner::File, 500_000);
    assert!(steps.iter().all(|step| json_bytes(step) <= 500_000));
    assert_eq!(steps[0].removals, [RecordKey::client("z")]);
    assert_eq!(steps.last().unwrap().removals, [RecordKey::role("r")]);
    let reached = steps.iter().fold(before.records().clone(), |at, step| at.edited(step).unwrap());
    assert!(reached.edits_since(&after, Owner::File, 1).is_empty());
    assert_eq!(reached.keys_changed_since(before.records()).len(), 9_002);
}
