//! Compares the preview of a policy change with what applying it does.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_policy::external_user::{EVERYONE, ExternalUser};
use broker_policy::preview::{Example, PublishWatch};
use broker_policy::record::{Conditions, PreviousPassword, Share, flags_matching};
use broker_policy::{
    Acl, AclType, Action, Client, ClientIdPattern, Group, PasswordHash, Policy, Record, Role,
    RoleAssignment,
};
use proptest::prelude::*;
use proptest::sample::select;

use super::external_acl::{answer, enter, enter_as};
use super::rig::*;
use crate::codec::packet::*;
use crate::engine::*;
use crate::policy_preview::PolicyPreview;

const FILTERS: [&str; 5] = ["a/#", "a/+", "a/b", "%u/#", "#"];
const SUBSCRIPTIONS: [&str; 4] = ["a/b", "a/#", "u0/x", "$share/g/a/b"];

fn hash(password: &str) -> PasswordHash {
    PasswordHash::pbkdf2_sha512(password.as_bytes(), b"twelve bytes", 1).unwrap()
}

/// A user after one of seven edits, of which 0 is none.
fn user(number: usize, edit: u8) -> Option<Record> {
    let roles = vec![RoleAssignment::new("role")];
    let mut user = Client {
        username: format!("u{number}"),
        password: Some(hash("old")),
        roles,
        ..Client::default()
    };
    match edit {
        1 => return None,
        2 => user.disabled = true,
        3 => user.client_ids = vec![ClientIdPattern::parse("kept-*")],
        4 | 5 => user.password = Some(hash("new")),
        6 => user.roles.clear(),
        _ => {}
    }
    user.previous_password = (edit == 5).then(|| {
        PreviousPassword { password: hash("old"), scram: None, since: 0, until: u64::MAX }.into()
    });
    Some(Record::Client(user))
}

/// Each rule has a filter, an effect and possibly a QoS. It applies to publishing and subscribing.
fn policy_of(edits: &[u8], rules: &[(&str, bool, Option<u8>)]) -> Policy {
    let acls = rules.iter().flat_map(|&(topic, allow, qos)| {
        let conditions = Conditions::new(flags_matching(qos, None), Share::Any);
        [AclType::PublishClientSend, AclType::SubscribePattern].map(|acl_type| Acl {
            acl_type,
            topic: topic.into(),
            priority: 0,
            allow,
            conditions: conditions.clone(),
        })
    });
    let role =
        Record::Role(Role { acls: acls.collect(), extends_to_shared: true, ..Role::new("role") });
    Policy::from_records(
        edits.iter().enumerate().filter_map(|(at, edit)| user(at, *edit)).chain([role]),
    )
    .unwrap()
}

fn login<'a>(packet: Connect<'a>, username: &'a str) -> Connect<'a> {
    Connect { user_name: Some(username), password: Some(crate::codec::Sensitive(b"old")), ..packet }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_preview_predicts_the_disconnections_dormant_subscriptions_and_denied_publishers(
        edits in prop::collection::vec(0..7_u8, 3),
        rules in prop::collection::vec((select(&FILTERS[..]), any::<bool>(), prop::option::of(0..2_u8)), 0..4),
        sessions in prop::collection::vec((0..3_usize, any::<[bool; 3]>(), select(&[AtMostOnce, AtLeastOnce][..])), 1..6),
    ) {
        let (current, candidate) = (policy_of(&[0; 3], &[("#", true, None)]), policy_of(&edits, &rules));
        let mut rig = Rig::with(EngineConfig::default(), current.clone());
        let mut clients = Vec::new();
        for (at, (user, [is_persistent, is_online, is_kept], qos)) in sessions.into_iter().enumerate() {
            let (id, user) = (format!("{}-{at}", if is_kept { "kept" } else { "other" }), format!("u{user}"));
            let connection = rig.connect(login(if is_persistent { returning(&id) } else { connect(&id) }, &user));
            SUBSCRIPTIONS.iter().for_each(|filter| rig.subscribe(connection, filter, qos));
            // This fills the connection's permission cache, which must not hide later messages.
            rig.send(connection, &Packet::Publish(publish("a/z/z", AtMostOnce, 0, "x")));
            if !is_online {
                rig.lose(connection);
            }
            clients.push((id, is_online.then_some(connection)));
        }
        let online = || clients.iter().filter_map(|(id, connection)| Some((id.clone(), (*connection)?)));
        let is_denied = |rig: &mut Rig, connection, id| {
            rig.send(connection, &Packet::Publish(publish("a/z/z", AtLeastOnce, id, "x")));
            rig.received(connection).iter().any(|it| it.starts_with("PUBACK") && it.contains("0x87"))
        };
        let watch = Arc::new(PublishWatch::new(candidate.clone()));
        rig.engine.watch_publishers(&watch);
        prop_assert!(!online().any(|(_, connection)| is_denied(&mut rig, connection, 1)));
        let (mut copies, mut preview) = (Vec::new(), PolicyPreview::new(current, candidate.clone()));
        prop_assert_eq!(rig.engine.inspect().copy_sessions(0, &mut copies), None);
        preview.add_sessions(&copies);
        let (preview, publishers) = (preview.finish(), watch.finish().denied_publishers);

        rig.engine.set_policy(rig.now, Arc::new(candidate));
        rig.settle();
        let ids = |it: &broker_policy::preview::Affected| BTreeSet::from_iter(it.examples.iter().filter_map(|it| it.client_id.clone()));
        let closed = BTreeSet::from_iter(online().filter(|it| rig.is_closed(it.1)).map(|it| it.0));
        prop_assert_eq!(&ids(&preview.disconnected), &closed);
        let dormant = clients.iter().filter_map(|it| rig.engine.inspect().dormant_filters(&it.0));
        prop_assert_eq!(preview.dormant.count, dormant.flatten().count() as u64);
        let denied = online().filter(|it| !closed.contains(&it.0) && is_denied(&mut rig, it.1, 2));
        prop_assert_eq!(&ids(&publishers) - &closed, denied.map(|it| it.0).collect());
    }
}

#[test]
fn a_cached_permission_for_one_qos_does_not_admit_another() {
    let mut rig = Rig::with(EngineConfig::default(), policy_of(&[0], &[("#", true, Some(0))]));
    let client = rig.connect(login(connect("c"), "u0"));
    rig.subscribe(client, "t", AtMostOnce);
    for (qos, expected) in [
        (AtMostOnce, "PUBLISH"),
        (AtLeastOnce, "0x87"),
        (AtMostOnce, "PUBLISH"),
        (AtLeastOnce, "0x87"),
    ] {
        rig.send(client, &Packet::Publish(publish("t", qos, qos.as_u8().into(), "x")));
        let received = rig.received(client);
        assert!(received.len() == 1 && received[0].contains(expected), "{received:?}");
    }
}

#[test]
fn a_retained_message_is_withheld_if_a_condition_now_denies_it() {
    let everything = policy_of(&[0], &[("#", true, None)]);
    let mut rig =
        Rig::durable_with(EngineConfig::default().with(|it| it.retained.check_source = true));
    rig.engine.set_policy(rig.now, Arc::new(everything.clone()));
    let client = rig.connect(login(connect("c"), "u0"));
    for (topic, qos) in [("t/0", AtMostOnce), ("t/1", AtLeastOnce)] {
        let message = Publish { retain: true, ..publish(topic, qos, qos.as_u8().into(), "x") };
        rig.send(client, &Packet::Publish(message));
    }
    for (qos, retain, expected) in
        [(Some(1), None, 1), (None, Some(true), 0), (None, Some(false), 2)]
    {
        let mut role = everything.role("role").unwrap().clone();
        let conditions = Conditions::new(flags_matching(qos, retain), Share::Any);
        role.acls
            .insert(0, Acl { conditions, ..Acl::new(AclType::PublishClientSend, "t/#", false) });
        let change = everything.change(vec![Record::Role(role)], Vec::new()).unwrap();
        rig.engine.set_policy(rig.now, Arc::new(everything.apply(&change).unwrap()));
        rig.settle();
        let reader = rig.connect(login(connect("reader"), "u0"));
        rig.send(reader, &subscribe(1, "t/#", AtMostOnce));
        let count = rig.received(reader).iter().filter(|it| it.contains("retain")).count();
        assert_eq!(count, expected, "{qos:?} {retain:?}");
    }
}

#[test]
fn a_watch_reports_an_external_user_unless_its_provider_would_still_decide() {
    let policy = |topic| {
        let acls = vec![Acl::new(AclType::PublishClientSend, topic, true)];
        let roles = vec![RoleAssignment::new("role")];
        let group = Group { name: EVERYONE.into(), roles, ..Group::default() };
        let role = Role { acls, ..Role::new("role") };
        Policy::from_records([Record::Role(role), Record::Group(group)]).unwrap()
    };
    let mut rig = Rig::with(EngineConfig::default(), policy("a"));
    let bob = ExternalUser { source: "ldap".into(), ..ExternalUser::default() }.stored_name("bob");
    let [asked, by_group] =
        [enter(&mut rig, connect("ann")), enter_as(&mut rig, connect("bob"), bob)];
    let watch = Arc::new(PublishWatch::new(policy("other")));
    rig.engine.watch_publishers(&watch);
    for (client, topic) in [(by_group, "a"), (asked, "a"), (asked, "b")] {
        rig.send(client, &Packet::Publish(publish(topic, AtMostOnce, 0, "x")));
    }
    answer(&mut rig, Action::Publish, "b", true, 0);
    let expected = Example::new(Some("bob"), Some("bob"), Some("a"));
    assert_eq!(watch.finish().denied_publishers.examples, [expected].into());
}
