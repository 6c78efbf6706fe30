//! Property tests that compare the compiled evaluator with the naive one, and check their
//! invariants.

use mqtt_protocol::types::QoS;
use proptest::prelude::*;
use proptest::sample::select;

use super::naive::{Naive, SELECTORS};
use super::{Action, Because};
use crate::record::*;
use crate::snapshot::Policy;

const NAMES: &[&str] = &["a", "b", "a/b", "", "+", "#", "/", "//", "$a", "a+", "a/", "$SYS"];
const ROLES: &[&str] = &["r1", "r2", "r3", "missing"];
const GROUPS: &[&str] = &["g1", "g2", "missing"];

fn filter() -> impl Strategy<Value = String> {
    let level = select(&["a", "b", "", "+", "%u", "%c", "$a", "a%u", "%ca", "%u%c", "a%cb%u"][..]);
    let first = select(&["a", "b", "", "+", "%u", "%c", "$SYS", "$CONTROL", "$share", "$a"][..]);
    (first, prop::collection::vec(level, 0..4), any::<bool>(), 0..12).prop_map(
        |(first, rest, ends_open, only)| {
            if only == 0 || first.is_empty() && rest.is_empty() && !ends_open {
                return "#".to_owned();
            }
            let mut levels = vec![first];
            levels.extend(rest);
            if ends_open {
                levels.push("#");
            }
            levels.join("/")
        },
    )
}

/// Topic names and topic filters alike: an evaluator may be asked about both.
fn topic() -> impl Strategy<Value = String> {
    let level = select(
        &["a", "b", "", "aa", "ab", "ba", "+", "$a", "$SYS", "broker", "a+", "abba", "%c", "a%u"][..],
    );
    let first = select(&["a", "b", "", "+", "$SYS", "$CONTROL", "$share", "$a", "$CONTROLx"][..]);
    (first, prop::collection::vec(level, 0..5), 0..4).prop_map(|(first, rest, end)| {
        let mut levels = vec![first];
        levels.extend(rest);
        if end == 0 {
            levels.push("#");
        }
        levels.join("/")
    })
}

/// One in three has the prefix `$share/GROUP/`.
fn often_shared(topic: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    (select(&["", "", "$share/a/"][..]), topic).prop_map(|(group, topic)| format!("{group}{topic}"))
}

/// As in an MqttAcl, only rules for publishing and subscribing have conditions, and no group ACL does.
fn acl() -> impl Strategy<Value = Acl> {
    let shares = [
        Share::Any,
        Share::Shared,
        Share::Unshared,
        Share::Named("a".into()),
        Share::Named("b".into()),
    ];
    let when = prop::option::weighted(0.4, (1..=ANY_FLAGS, select(shares.to_vec())));
    (select(&AclType::ALL[..]), often_shared(filter()), -2..3, any::<bool>(), when).prop_map(
        |(acl_type, topic, priority, allow, when)| {
            let conditions = match (Action::of(acl_type), when) {
                _ if topic.starts_with("$share") => None,
                (Action::Publish, Some((flags, _))) => Conditions::new(flags, Share::Any),
                (Action::Subscribe, Some((flags, share))) => Conditions::new(flags, share),
                _ => None,
            };
            Acl { acl_type, topic, priority, allow, conditions }
        },
    )
}

fn role(name: &'static str) -> impl Strategy<Value = Record> {
    let acls = prop::collection::vec(acl(), 0..12);
    let names =
        select(&[Substitution::Nowhere, Substitution::WholeLevels, Substitution::Anywhere][..]);
    let parts = (acls, prop::bool::weighted(0.8), names, any::<bool>());
    parts.prop_map(move |(acls, allow_wildcard_subscriptions, substitution, extends_to_shared)| {
        Record::Role(Role {
            acls,
            allow_wildcard_subscriptions,
            substitution,
            extends_to_shared,
            ..Role::new(name)
        })
    })
}

fn assignments() -> impl Strategy<Value = Vec<RoleAssignment>> {
    let one = (select(ROLES), -2..3)
        .prop_map(|(name, priority)| RoleAssignment::with_priority(name, priority));
    prop::collection::vec(one, 0..3)
}

fn group(name: &'static str) -> impl Strategy<Value = Record> {
    assignments().prop_map(move |roles| {
        Record::Group(Group { name: name.into(), roles, ..Group::default() })
    })
}

fn client(username: &'static str) -> impl Strategy<Value = Record> {
    let membership = (select(GROUPS), -2..3)
        .prop_map(|(name, priority)| GroupMembership { name: name.into(), priority });
    (assignments(), prop::collection::vec(membership, 0..3)).prop_map(move |(roles, groups)| {
        let username = username.into();
        Record::Client(Client { username, roles, groups, ..Client::default() })
    })
}

fn settings() -> impl Strategy<Value = Record> {
    let group = || prop::option::of(select(GROUPS));
    (any::<[bool; 4]>(), group(), group()).prop_map(|(access, anonymous, guest)| {
        let mut default_access = DefaultAccess::default();
        for (kind, allow) in AccessKind::ALL.into_iter().zip(access) {
            default_access.set(kind, allow);
        }
        let (anonymous_group, guest_group) =
            (anonymous.map(str::to_owned), guest.map(str::to_owned));
        Record::Settings(Settings {
            default_access,
            anonymous_group,
            guest_group,
            ..Settings::default()
        })
    })
}

/// A policy with one client for each valid name.
fn records() -> impl Strategy<Value = Vec<Record>> {
    let clients = NAMES[..11].iter().filter(|name| !name.is_empty()).map(|name| client(name));
    let clients: Vec<_> = clients.collect();
    let roles = (role("r1"), role("r2"), role("r3"));
    (clients, roles, group("g1"), group("g2"), settings(), SELECTORS.map(|it| group(it.0)))
        .prop_map(|(mut records, (r1, r2, r3), g1, g2, settings, selectors)| {
            records.extend([r1, r2, r3, g1, g2, settings]);
            records.extend(selectors);
            records
        })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::with_cases(400)
    })]

    #[test]
    fn compiled_rules_decide_and_explain_as_the_naive_reading(
        records in records(),
        questions in prop::collection::vec(
            (prop::option::of(select(NAMES)), select(NAMES), select(&Action::ALL[..]), often_shared(topic())),
            1..60,
        ),
        qos in select(&[QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce][..]),
        retain in any::<bool>(),
    ) {
        let policy = Policy::from_records(records.clone()).unwrap();
        for (username, client_id, action, topic) in questions {
            let share_name = topic.strip_prefix("$share/").and_then(|it| Some(it.split_once('/')?.0));
            let naive = Naive { records: &records, username, client_id, qos: qos.as_u8(), retain, share_name };
            let expected = naive.explain(action, &topic);
            let authorizer = policy.authorizer(username, client_id);
            let found = authorizer.explain_for(action, &topic, flags(qos, retain));
            prop_assert_eq!(&found, &expected, "{:?} {:?} {}", username, action, topic);
            let is_allowed = authorizer.allows(action, &topic) && authorizer.allows_flags(action, &topic, qos, retain);
            prop_assert_eq!(is_allowed, expected.is_allowed);
        }
    }

    #[test]
    fn any_text_is_answered_without_a_panic(
        records in records(),
        username in ".{0,8}",
        client_id in ".{0,8}",
        topic in "[a$+#/%uü\u{0}]{0,12}",
    ) {
        let policy = Policy::from_records(records).unwrap();
        for name in [None, Some(username.as_str()), Some("a")] {
            for action in Action::ALL {
                policy.authorizer(name, &client_id).explain(action, &topic);
            }
        }
    }
}

fn policy_with(acls: Vec<Acl>, usernames: &[&str]) -> Policy {
    let role = Role { acls, ..Role::new("r") };
    let clients = usernames.iter().map(|name| {
        let roles = vec![RoleAssignment::new("r")];
        Record::Client(Client { username: (*name).into(), roles, ..Client::default() })
    });
    Policy::from_records(clients.chain([Record::Role(role)])).unwrap()
}

#[test]
fn a_username_with_slashes_expands_to_several_levels() {
    let acl = Acl::new(AclType::PublishClientSend, "fleet/%u/telemetry/#", true);
    let policy = policy_with(vec![acl], &["pump/17", "pump"]);
    let pump = policy.authorizer(Some("pump/17"), "c");
    assert!(pump.allows(Action::Publish, "fleet/pump/17/telemetry/x"));
    assert!(!pump.allows(Action::Publish, "fleet/pump/18/telemetry/x"));
    assert!(!pump.allows(Action::Publish, "fleet/pump/17x/telemetry/x"));
    assert!(
        !policy.authorizer(Some("pump"), "c").allows(Action::Publish, "fleet/pump/17/telemetry")
    );
}

#[test]
fn a_wildcard_in_a_name_matches_nothing() {
    let acls = vec![
        Acl::new(AclType::SubscribePattern, "fleet/%u", true),
        Acl::new(AclType::PublishClientSend, "fleet/%c", true),
    ];
    let policy = policy_with(acls, &["+", "#", "/"]);
    for name in ["+", "#", "/"] {
        let authorizer = policy.authorizer(Some(name), name);
        for topic in ["fleet/+", "fleet/#", "fleet//", "fleet/x"] {
            assert!(!authorizer.allows(Action::Subscribe, topic), "{name} {topic}");
            assert!(!authorizer.allows(Action::Publish, topic), "{name} {topic}");
        }
    }
}

#[test]
fn a_shared_subscription_needs_an_acl_of_its_own() {
    let policy = policy_with(vec![Acl::new(AclType::SubscribePattern, "#", true)], &["a"]);
    let authorizer = policy.authorizer(Some("a"), "c");
    assert!(authorizer.allows(Action::Subscribe, "x/#"));
    assert!(!authorizer.allows(Action::Subscribe, "$share/g/x"));
}

#[test]
fn a_group_acl_opens_a_denied_or_dollar_filter_only_by_naming_it() {
    // In evaluation order; `!` denies.
    for (acls, filter, expected) in [
        ("$share/#", "a", true),
        ("$share/#", "$aws/#", false),
        ("$share/+/+/a", "$aws/a", false),
        ("$share/#", "$CONTROL/#", false),
        ("$share/# $aws/#", "$aws/#", true),
        ("$share/# $share/+/$aws/#", "$aws/#", true),
        ("!$share/# $share/+/$aws/#", "$aws/#", false),
        ("$share/# !secret/#", "secret/a", false),
        ("$share/g/jobs/# !#", "jobs/a", true),
        ("!jobs/# $share/g/jobs/#", "jobs/a", true),
        ("!jobs/# $share/+/jobs/#", "jobs/a", false),
        ("!# $share/g/jobs/#", "jobs/a", false),
    ] {
        let acl = |(at, text): (i32, &str)| Acl {
            priority: -at,
            ..Acl::new(
                AclType::SubscribePattern,
                text.trim_start_matches('!'),
                !text.starts_with('!'),
            )
        };
        let policy = policy_with((0..).zip(acls.split(' ')).map(acl).collect(), &["a"]);
        let shared = format!("$share/g/{filter}");
        let found = policy.authorizer(Some("a"), "c").allows(Action::Subscribe, &shared);
        assert_eq!(found, expected, "{acls}: {shared}");
    }
}

#[test]
fn equal_roles_share_one_rule_set_and_a_change_elsewhere_keeps_it() {
    let acl = Acl::new(AclType::PublishClientSend, "a", true);
    let policy = policy_with(vec![acl], &["a", "b"]);
    let (a, b) = (policy.authorizer(Some("a"), "c"), policy.authorizer(Some("b"), "c"));
    assert!(std::sync::Arc::ptr_eq(&a.rules, &b.rules));
    let other = Record::Role(Role::new("other"));
    let next = policy.apply(&policy.change(vec![other], vec![]).unwrap()).unwrap();
    let again = next.authorizer(Some("a"), "c");
    assert!(std::sync::Arc::ptr_eq(&a.rules, &again.rules));
    assert!(a.has_same_permissions(&again));
    let opened =
        Role { acls: vec![Acl::new(AclType::PublishClientSend, "b", true)], ..Role::new("r") };
    let next = next.apply(&next.change(vec![Record::Role(opened)], vec![]).unwrap()).unwrap();
    assert!(!next.authorizer(Some("a"), "c").has_same_permissions(&a));
    assert!(!a.allows(Action::Publish, "b"));
    assert!(next.authorizer(Some("a"), "c").allows(Action::Publish, "b"));
}

#[test]
fn offline_sessions_with_equal_roles_share_one_compilation() {
    let policy = policy_with(vec![Acl::new(AclType::PublishClientSend, "a", true)], &["a", "b"]);
    let rules_of = |user: &str| {
        std::sync::Arc::downgrade(&policy.authorizer_of(Some(user.into()), "c".into()).rules)
    };
    assert!(rules_of("a").ptr_eq(&rules_of("b")));
}

#[test]
fn unused_rule_sets_are_forgotten() {
    let mut policy = policy_with(Vec::new(), &["a"]);
    for number in 0..300 {
        let acl = Acl::new(AclType::PublishClientSend, format!("t/{number}"), true);
        let role = Record::Role(Role { acls: vec![acl], ..Role::new("r") });
        policy = policy.apply(&policy.change(vec![role], vec![]).unwrap()).unwrap();
        assert!(policy.authorizer(Some("a"), "c").allows(Action::Publish, &format!("t/{number}")));
    }
    assert!(policy.compiled_count() <= 65);
}

#[test]
fn an_explanation_reads_as_a_sentence() {
    let policy = policy_with(vec![Acl::new(AclType::PublishClientSend, "a/#", false)], &["a"]);
    let explain = |user, topic| policy.authorizer(user, "c").explain(Action::Publish, topic);
    assert_eq!(
        explain(Some("a"), "a/b").to_string(),
        "denied by role r: deny publishClientSend a/# (priority 0)"
    );
    assert_eq!(
        explain(Some("a"), "b").to_string(),
        "denied by default: no publishClientSend ACL matches this topic"
    );
    assert_eq!(explain(None, "b").because, Because::AnonymousRefused);
    assert_eq!(explain(Some("x"), "b").because, Because::UnknownUser);
}

#[test]
fn a_stored_deny_with_a_mistaken_placeholder_is_enforced_but_not_by_a_log_below_level_9() {
    for (denial, topic) in
        [("f/${username}", "f/a"), ("f/%C", "f/x"), ("dev-%c/caf%c3", "dev-c/caf%c3")]
    {
        let acls = [(denial, false), ("#", true)]
            .map(|(topic, allow)| Acl::new(AclType::PublishClientSend, topic, allow));
        let mut client = policy_with(acls.into(), &["a"]).authorizer(Some("a"), "c");
        assert!(!client.allows(Action::Publish, topic), "{denial}");
        assert!(client.allows(Action::Publish, "dev-d/caf%c3"), "{denial}");
        client.emulate_below_level_9();
        assert!(client.allows(Action::Publish, topic), "{denial}");
    }
}

#[test]
fn a_deny_on_a_prefix_closes_only_the_streams_and_groups_that_it_matches() {
    use AclType::{PublishClientReceive, Replay, SubscribePattern};
    // A live reader, a replay, and a member of the group `g`.
    for (acl_type, topic, expected) in [
        (SubscribePattern, "$stream/#", [true; 3]),
        (PublishClientReceive, "$stream/s/@first/a", [true; 3]),
        (Replay, "$stream/+/#", [false, true, true]),
        (SubscribePattern, "$share/g/#", [false, false, true]),
        (SubscribePattern, "$share/+/$stream/s", [false, false, true]),
        (SubscribePattern, "$share/h/#", [false; 3]),
        (SubscribePattern, "$stream/t/#", [false; 3]),
        (SubscribePattern, "#", [false; 3]),
    ] {
        let acls =
            vec![Acl::new(acl_type, "$stream/open/#", true), Acl::new(acl_type, topic, false)];
        let client = policy_with(acls, &["a"]).authorizer(Some("a"), "c");
        let is_denied = |(group, is_replay)| client.stream_denial("s", group, is_replay).is_some();
        assert_eq!(
            [(None, false), (None, true), (Some("g"), true)].map(is_denied),
            expected,
            "{topic}"
        );
        assert_eq!(client.stream_denial("open", None, true), None);
    }
}
