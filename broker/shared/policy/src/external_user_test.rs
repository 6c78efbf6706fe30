//! Tests of external users' permissions.

use std::sync::Arc;

use crate::external_user::{EVERYONE, ExternalUser, Grant, group_of_user, in_realm};
use crate::realm::{
    login_name, may_resume, move_into_realm, qualify_username, record_name, without_attributes,
};
use crate::record::GroupMembership;
use crate::records::Owner;
use crate::{
    Acl, AclType, Action, Client, Edit, Group, Policy, Record, RefusalReason, Role, RoleAssignment,
    Settings,
};

fn said(groups: &[&str]) -> ExternalUser {
    let groups = groups.iter().map(ToString::to_string).collect();
    ExternalUser { source: "staff".into(), groups, ..ExternalUser::default() }
}

/// A group with one rule about publishing.
fn group(name: &str, priority: i32, topic: &str, allow: bool) -> [Record; 2] {
    let acl = Acl::new(AclType::PublishClientSend, topic, allow);
    let roles = vec![RoleAssignment::with_priority(name, priority)];
    [
        Record::Role(Role { acls: vec![acl], ..Role::new(name) }),
        Record::Group(Group { name: name.into(), roles, ..Group::default() }),
    ]
}

fn may(policy: &Policy, user: &Arc<str>, topic: &str) -> bool {
    policy.authorizer(Some(user), "c").allows(Action::Publish, topic)
}

#[test]
fn a_stored_name_keeps_odd_groups_in_any_realm() {
    let user = said(&["a\0b", "\"],\"isSuperuser\":true", "CN=Ops,OU=+/#"]);
    for (realm, record) in
        [(None, "änn".into()), (Some("inner"), qualify_username("inner", Some("änn")))]
    {
        let stored = in_realm(realm, &user.stored_name("änn"));
        assert_eq!(ExternalUser::parse(&stored).as_ref(), Some(&user));
        assert_eq!((login_name(Some(&stored)), record_name(&stored)), (Some("änn"), &*record));
        assert_eq!(ExternalUser::parse(&record), None);
    }
}

#[test]
fn the_stored_format_stays_readable() {
    let stored = "\0\0ann\0staff\0{\"groups\":[\"a\"],\"ofLaterVersion\":1}";
    assert_eq!(ExternalUser::parse(stored), Some(said(&["a"])));
}

#[test]
fn priority_decides_across_all_groups() {
    let personal = group(&group_of_user("bob"), 200, "valve", true);
    let groups = [group("a", 0, "#", true), group("z", 100, "valve", false), personal];
    let policy = Policy::from_records(groups.concat()).unwrap();
    let user = said(&["a", "unknown", "z"]);
    assert!(may(&policy, &user.stored_name("ann"), "news"));
    assert!(!may(&policy, &user.stored_name("ann"), "valve"));
    assert!(may(&policy, &user.stored_name("bob"), "valve"));
}

#[test]
fn priority_decides_across_the_operators_groups_for_a_client_of_dynamic_security_too() {
    for (owner, membership, is_allowed) in
        [(Owner::Operator, 0, false), (Owner::Operator, 1, true), (Owner::Dynsec, 0, true)]
    {
        let upserts = [group("a", 0, "#", true), group("z", 100, "valve", false)].concat();
        let groups = [("a", membership), ("z", 0)]
            .map(|(name, priority)| GroupMembership { priority, ..GroupMembership::new(name) });
        let ann = Client { username: "ann".into(), groups: groups.into(), ..Client::default() };
        let policy = Policy::default().edited(&Edit { upserts, ..Edit::new(owner) }).unwrap();
        let policy = policy.edited(&Edit::new(Owner::Dynsec).put(Record::Client(ann))).unwrap();
        assert!(may(&policy, &"ann".into(), "news"));
        assert_eq!(may(&policy, &"ann".into(), "valve"), is_allowed, "{owner} {membership}");
    }
}

#[test]
fn an_odd_name_reaches_no_topic_of_another_user() {
    let policy = Policy::from_records(group(EVERYONE, 0, "home/%u/#", true)).unwrap();
    for (name, is_allowed) in [("ann", true), ("ann/door", false), ("+", false), ("#", false)] {
        assert_eq!(
            may(&policy, &said(&[]).stored_name(name), "home/ann/door"),
            is_allowed,
            "{name}"
        );
    }
}

#[test]
fn using_the_name_of_a_built_in_user_grants_no_login_or_permission() {
    let own = Record::Client(Client { username: "ann".into(), ..Client::default() });
    let policy = Policy::from_records(group("a", 0, "#", true).into_iter().chain([own])).unwrap();
    let ann = said(&["a"]).stored_name("ann");
    assert_eq!(policy.admits(Some(&ann), "c"), Err(RefusalReason::NameTaken));
    assert!(!may(&policy, &ann, "news"));
}

#[test]
fn a_user_is_identified_by_name_and_provider_regardless_of_groups() {
    let (ann, promoted) = (said(&[]).stored_name("ann"), said(&["a"]).stored_name("ann"));
    let namesake = ExternalUser { source: "guests".into(), ..said(&[]) }.stored_name("ann");
    for (user, is_same) in [(promoted, true), (namesake, false), ("ann".into(), false)] {
        assert_eq!(may_resume(Some(&ann), Some(&user)), is_same, "{user:?}");
        assert_eq!(without_attributes(&ann) == without_attributes(&user), is_same, "{user:?}");
    }
    assert!(may_resume(Some("ann"), Some(&ann)), "a session of mosquitto.db");
    assert!(!may_resume(Some(&qualify_username("inner", Some("ann"))), Some(&ann)));
}

#[test]
fn a_realms_groups_hold_only_in_that_realm() {
    let (mut records, realm) = move_into_realm("inner", group("a", 0, "#", true).to_vec());
    records.push(Record::Settings(Settings {
        realms: [("inner".into(), realm)].into(),
        ..Settings::default()
    }));
    let policy = Policy::from_records(records).unwrap();
    let ann = said(&["a", "inner/a"]).stored_name("ann");
    assert!(may(&policy, &in_realm(Some("inner"), &ann), "news"));
    assert!(!may(&policy, &ann, "news"));
}

#[test]
fn grants_allow_their_topics_and_a_superuser_all_but_control() {
    let policy = Policy::default();
    let grants = vec![Grant { acl_type: AclType::PublishClientSend, topic: "dev-%u/#".into() }];
    let ann = ExternalUser { grants, ..said(&[]) }.stored_name("ann");
    assert!(may(&policy, &ann, "dev-ann/a") && !may(&policy, &ann, "dev-bob/a"));
    let root = ExternalUser { is_superuser: true, ..said(&[]) }.stored_name("root");
    assert!(
        may(&policy, &root, "dev-bob/a") && !may(&policy, &root, "$CONTROL/dynamic-security/v1")
    );
}

#[test]
fn the_last_plus_of_a_grant_covers_a_hash_in_its_place_and_nothing_deeper() {
    let grant = |topic: &str| Grant { acl_type: AclType::SubscribePattern, topic: topic.into() };
    let grants = vec![grant("a/+/b/+"), grant("c/+/#")];
    let ann = ExternalUser { grants, ..said(&[]) }.stored_name("ann");
    let permissions = Policy::default().authorizer(Some(&ann), "c");
    let allowed = ["a/7/b/#", "c/#", "a/#", "a/7/b", "a/7/b/x/y", "a/7/b/x/#"]
        .map(|filter| permissions.allows(Action::Subscribe, filter));
    assert_eq!(allowed, [true, true, false, false, false, false]);
}

#[test]
fn a_stored_name_holds_a_thousand_topics() {
    let actions = [AclType::PublishClientSend, AclType::SubscribePattern];
    let grant = |n: usize| Grant { acl_type: actions[n % 2], topic: format!("{:040}", n / 2) };
    let mut user = ExternalUser { grants: (1..2_000).map(grant).collect(), ..said(&["a"]) };
    user.grants.sort_unstable();
    let stored = user.stored_name("ann");
    assert!(stored.len() <= crate::external_user::STORED_BYTES_MAX);
    assert_eq!(ExternalUser::parse(&stored), Some(user));
}

#[test]
fn a_provider_is_queried_for_access_that_no_rule_allows_and_for_the_will_topic() {
    let policy = Policy::default();
    let ann = ExternalUser { is_asked: true, ..said(&[]) }.stored_name("ann");
    let permissions = policy
        .authorizer(Some(&crate::external_user::with_will(&ann, "gone", Some(true)).unwrap()), "c");
    for (action, topic, is_asked, is_allowed) in [
        (Action::Publish, "a", true, false),
        (Action::Publish, "gone", true, true),
        (Action::Receive, "a", true, true),
        (Action::Subscribe, "$SYS/#", true, true),
        (Action::Publish, "$SYS/a", false, false),
        (Action::Subscribe, "$CONTROL/a", false, false),
    ] {
        let found = (permissions.is_deferred(action, topic), permissions.allows(action, topic));
        assert_eq!(found, (is_asked, is_allowed), "{action:?} {topic}");
    }
    assert!(!permissions.explain(Action::Receive, "a").is_allowed);
    assert_eq!(crate::external_user::with_will(&ann, "gone/%u", Some(true)), None);
}

#[test]
fn neither_default_access_nor_a_missing_acl_file_overrides_a_provider() {
    let mut open = Settings::default();
    open.default_access.publish_client_send = true;
    let all = Acl::new(AclType::PublishClientSend, "#", true);
    let role = Role { acls: vec![all], ..Role::new(crate::external_user::EVERYTHING_ROLE) };
    let roles = vec![RoleAssignment::new(&*role.name)];
    let group = Group { name: EVERYONE.into(), roles, ..Group::default() };
    let ann = ExternalUser { is_asked: true, ..said(&[]) }.stored_name("ann");
    for records in [vec![Record::Settings(open)], vec![Record::Role(role), Record::Group(group)]] {
        let policy = Policy::from_records(records).unwrap();
        assert!(may(&policy, &said(&[]).stored_name("bob"), "a"));
        let permissions = policy.authorizer(Some(&ann), "c");
        assert!(
            permissions.is_deferred(Action::Publish, "a")
                && !permissions.allows(Action::Publish, "a")
        );
    }
}

#[test]
fn a_username_with_a_slash_is_denied_its_topics_but_not_granted_them() {
    let groups = [
        group("deny", 1, "open/%u", false),
        group("open", 0, "open/#", true),
        group("own", 0, "own/%u", true),
    ];
    let policy = Policy::from_records(groups.concat()).unwrap();
    let user = said(&["deny", "open", "own"]).stored_name("a/b");
    let found = ["open/a/b", "open/a/c", "own/a/b"].map(|topic| may(&policy, &user, topic));
    assert_eq!(found, [false, true, false]);
    let mut older = policy.authorizer(Some(&user), "c");
    older.emulate_below_level_9();
    assert!(older.allows(Action::Publish, "open/a/b") && !older.allows(Action::Publish, "own/a/b"));
}

#[test]
fn a_condition_holds_for_the_will_and_the_listed_grants_of_a_provider() {
    use mqtt_protocol::types::QoS::AtMostOnce;

    use crate::record::{Conditions, Share, flags, flags_matching};
    let policy = {
        let mut records = group(EVERYONE, 0, "t", true);
        let Record::Role(role) = &mut records[0] else { unreachable!() };
        role.acls[0].conditions = Conditions::new(flags_matching([], Some(true)), Share::Any);
        Policy::from_records(records).unwrap()
    };
    let ann = ExternalUser { is_asked: true, ..said(&[]) }.stored_name("ann");
    let (client, grants) = (policy.authorizer(Some(&ann), "c"), crate::Grants::of(&said(&[])));
    for retain in [false, true] {
        assert_eq!(grants.allow(&client, Action::Publish, "t", flags(AtMostOnce, retain)), retain);
    }
    let service = crate::external_user::AuthorizationService {
        is_first: true,
        will: Some(("t".into(), false)),
    };
    let bob = ExternalUser { service: Some(service), ..said(&[]) }.stored_name("bob");
    let client = policy.authorizer(Some(&bob), "c");
    for retain in [false, true] {
        assert_eq!(client.allows_flags(Action::Publish, "t", AtMostOnce, retain), retain);
    }
}
