//! File RBAC: passwords, and a property test against a model of its permissions.

use broker_policy::{Action, Policy};
use mqtt_protocol::types::QoS;
use operator_migration::Difference::{Different, Unsupported};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::*;

/// The password `pw`.
const HASH: &str = "c2FsdCBvZiBhIHB1bXA=:100:vZ0aLCevNisvcPdb4z7l+7xbfNpAAQ9aLCCLKcot8yvnqsIj1Zi6V8IBmuvFApBhMXN1YlsSubXb4ACj7RH5fQ==";
const USERS: [&str; 3] = ["a", "b", "a/b"];
/// Their MqttUsers must not share a group.
const ROLES: [&str; 2] = ["Role 1", "role-1"];
/// What an MqttAcl expresses exactly comes first.
const FILTERS: [&str; 14] = [
    "#",
    "+",
    "a",
    "a/#",
    "a/+",
    "+/b",
    "${{username}}/#",
    "a/${{clientid}}",
    "x-${{username}}/b",
    "x-${{clientid}}/#",
    "%u/b",
    "${username}/b",
    "$SYS/#",
    "$share/g/#",
];
const CONDITIONS: [&str; 5] = [
    "",
    "<qos>ZERO</qos>",
    "<retain>NOT_RETAINED</retain>",
    "<shared-subscription>NOT_SHARED</shared-subscription>",
    "<shared-group>other</shared-group>",
];
const TOPICS: [&str; 16] = [
    "a", "b", "a/a", "a/b", "b/b", "a/b/c", "x-a/b", "x-b/b", "%u/b", "$SYS/b", "#", "+", "a/#",
    "a/+", "+/b", "x-b/#",
];

/// A filter, an activity and a condition.
type Permission = (&'static str, &'static str, &'static str);

fn credentials(password: &str, held: &[Vec<usize>], roles: &[Vec<Permission>]) -> String {
    let users = USERS.iter().zip(held).map(|(name, held)| {
        let ids = String::from_iter(held.iter().map(|at| format!("<id>{}</id>", ROLES[*at])));
        format!(
            "<user><name>{name}</name><password>{password}</password><roles>{ids}</roles></user>\n"
        )
    });
    let roles = ROLES.iter().zip(roles).map(|(id, permissions)| {
        let all = String::from_iter(permissions.iter().map(|(topic, activity, condition)| {
            format!("<permission><topic>{topic}</topic><activity>{activity}</activity>{condition}</permission>\n")
        }));
        format!("<role><id>{id}</id><permissions>{all}</permissions></role>")
    });
    format!(
        "<file-rbac><users>{}</users><roles>{}</roles></file-rbac>",
        String::from_iter(users),
        String::from_iter(roles)
    )
}

fn policy(there: &Imported) -> Policy {
    there.manifests.compile().records.into()
}

#[test]
fn hashed_and_plain_passwords_keep_working() {
    let plain =
        "<extension-configuration><password-type>PLAIN</password-type></extension-configuration>";
    let hashed = imported(&[("credentials.xml", &credentials(HASH, &[vec![]], &[]))]);
    let unhashed = imported(&[
        ("credentials.xml", &credentials("pw", &[vec![]], &[])),
        ("extension-config.xml", plain),
    ]);
    for there in [&hashed, &unhashed] {
        let hash = policy(there).client("a").unwrap().password.clone().unwrap();
        assert!(hash.verify(b"pw") && !hash.verify(HASH.as_bytes()));
    }
    assert_says(&hashed, Different, "is weak");
    let unknown = imported(&[("credentials.xml", &credentials("pw", &[vec![]], &[]))]);
    assert_says(&unknown, Unsupported, "add extension-config.xml");
}

#[test]
fn the_whitespace_around_a_name_password_or_topic_is_part_of_it() {
    let plain =
        "<extension-configuration><password-type>PLAIN</password-type></extension-configuration>";
    let import = |users: &str| {
        policy(&imported(&[("credentials.xml", users), ("extension-config.xml", plain)]))
    };
    let users = credentials("pw ", &[vec![0]], &[vec![("t ", "ALL", "")]]);
    let policy = import(&users);
    let hash = policy.client("a").unwrap().password.clone().unwrap();
    assert!(hash.verify(b"pw ") && !hash.verify(b"pw"));
    assert!(!policy.authorizer(Some("a"), "c").allows(Action::Publish, "t"));
    assert!(import(&users.replace(">a<", ">a <")).client("a").is_none());
    for password in [" $PASSWORD ", "pw\n"] {
        assert!(import(&users.replace("pw ", password)).client("a").is_none(), "{password}");
    }
    let shared =
        credentials("pw", &[vec![0]], &[vec![("t", "ALL", "<shared-group># </shared-group>")]]);
    assert!(!import(&shared).authorizer(Some("a"), "c").allows(Action::Subscribe, "$share/g/t"));
}

#[test]
fn the_members_of_a_role_with_an_invalid_permission_cannot_connect() {
    for (topic, condition) in [
        ("b", "<shared-group>g/h</shared-group>"),
        ("b", "<shared-group>+</shared-group>"),
        ("b", "<shared-group>g#</shared-group>"),
        ("b/#/c", ""),
        ("$share/g/b", ""),
    ] {
        let roles = [vec![("a", "ALL", "")], vec![(topic, "PUBLISH", condition)]];
        let there =
            imported(&[("credentials.xml", &credentials(HASH, &[vec![0, 1], vec![0]], &roles))]);
        let exists = ["a", "b"].map(|name| policy(&there).client(name).is_some());
        assert_eq!(exists, [false, true], "{topic} {condition}");
        assert_says(&there, Unsupported, "invalid topic or shared-group");
    }
}

#[test]
fn a_permission_for_a_dollar_topic_allows_only_subscriptions() {
    let text = credentials(HASH, &[vec![0]], &[vec![("$thing/#", "ALL", "")]]);
    let client = policy(&imported(&[("credentials.xml", &text)])).authorizer(Some("a"), "c");
    let allowed = [Action::Publish, Action::Subscribe].map(|it| client.allows(it, "$thing/a"));
    assert_eq!(allowed, [false, true]);
}

#[test]
fn two_roles_with_one_id_are_not_merged() {
    let text = credentials(HASH, &[vec![0]], &[vec![("a", "ALL", "")], vec![("#", "ALL", "")]]);
    assert_says(&imported(&[("credentials.xml", &text)]), Different, "Check its log");
    let error = error(&[("credentials.xml", &text.replace(ROLES[1], ROLES[0]))]);
    assert!(error.contains("credentials.xml:3") && error.contains("remove one"), "{error}");
}

#[test]
fn a_byte_order_mark_and_crlf_change_no_user_or_permission() {
    let text = credentials(HASH, &[vec![0]], &[vec![("a/#", "PUBLISH", "")]]);
    let saved = format!("\u{FEFF}{}", text.replace('\n', "\r\n"));
    let [plain, saved] = [text, saved].map(|it| policy(&imported(&[("credentials.xml", &it)])));
    assert!(saved.authorizer(Some("a"), "c").allows(Action::Publish, "a/b"));
    assert_eq!(saved.revision(), plain.revision());
}

#[test]
fn a_username_within_a_level_covers_the_imported_users_and_says_so() {
    let text = credentials(HASH, &[vec![0]], &[vec![("x-${{username}}", "ALL", "")]]);
    let there = imported(&[("credentials.xml", &text)]);
    assert!(policy(&there).authorizer(Some("a"), "c").allows(Action::Publish, "x-a"));
    assert_says(&there, Different, "Add new users");
}

#[test]
fn a_permission_keeps_its_conditions() {
    // Publish, retain, publish and subscribe at QoS 1, subscribe, and in the groups g and other.
    for (condition, expected) in [
        (CONDITIONS[1], "yynnyyy"),
        (CONDITIONS[2], "ynyyyyy"),
        (CONDITIONS[3], "yyyyynn"),
        (CONDITIONS[4], "yyyyyny"),
        ("<shared-subscription>SHARED</shared-subscription><qos>ONE_TWO</qos>", "nnynnnn"),
    ] {
        let there = imported(&[(
            "credentials.xml",
            &credentials(HASH, &[vec![0]], &[vec![("a", "ALL", condition)]]),
        )]);
        let client = policy(&there).authorizer(Some("a"), "c");
        let (publish, subscribe, zero, one) =
            (Action::Publish, Action::Subscribe, QoS::AtMostOnce, QoS::AtLeastOnce);
        let attempts = [
            (publish, "a", zero, false),
            (publish, "a", zero, true),
            (publish, "a", one, false),
            (subscribe, "a", one, false),
            (subscribe, "a", zero, false),
            (subscribe, "$share/g/a", zero, false),
            (subscribe, "$share/other/a", zero, false),
        ];
        let got = attempts.map(
            |(action, topic, qos, retain)| {
                if client.denies(action, topic, qos, retain) { 'n' } else { 'y' }
            },
        );
        assert_eq!(String::from_iter(got), expected, "{condition}");
    }
}

/// Whether the filter matches every topic that `topic` does.
fn covers(filter: &[&str], topic: &[&str]) -> bool {
    match (filter, topic) {
        (["#"], _) | ([], []) => true,
        ([own, filter @ ..], [level, topic @ ..]) => {
            (own == level || *own == "+" && *level != "#") && covers(filter, topic)
        }
        _ => false,
    }
}

/// Whether HiveMQ allows the action at QoS 1, with RETAIN, and with or without the share name `g`.
fn allows(
    (filter, activity, condition): Permission,
    [name, id]: [&str; 2],
    action: Action,
    (topic, is_shared): (&str, bool),
) -> bool {
    let filter = filter.replace("${{username}}", name).replace("${{clientid}}", id);
    let (own, ignored) =
        if action == Action::Publish { ("PUBLISH", "<shared") } else { ("SUBSCRIBE", "<retain") };
    [own, "ALL"].contains(&activity)
        && (condition.is_empty()
            || condition.starts_with(ignored)
            || !is_shared && condition.starts_with("<shared"))
        && covers(&Vec::from_iter(filter.split('/')), &Vec::from_iter(topic.split('/')))
}

fn permission() -> impl Strategy<Value = Permission> {
    let condition = prop_oneof![Just(""), select(CONDITIONS.to_vec())];
    (select(FILTERS.to_vec()), select(vec!["PUBLISH", "SUBSCRIBE", "ALL"]), condition)
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(49), failure_persistence: None, max_shrink_iters: 200,
        ..ProptestConfig::with_cases(std::env::var("PROPTEST_CASES").map_or(96, |cases| cases.parse().unwrap()))
    })]

    #[test]
    fn the_result_never_allows_more_and_keeps_ordinary_permissions(
        held in vec(vec(0..2_usize, 0..3), 3),
        roles in vec(vec(permission(), 0..4), 2),
    ) {
        let policy = policy(&imported(&[("credentials.xml", &credentials(HASH, &held, &roles))]));
        for ((name, held), id) in USERS.iter().zip(&held).flat_map(|user| ["b", "b/c"].map(|id| (user, id))) {
            let client = policy.authorizer(Some(name), id);
            let questions = TOPICS[..10].iter().map(|it| (Action::Publish, *it));
            for (action, topic) in questions.chain(TOPICS.map(|it| (Action::Subscribe, it))) {
                for share in ["", "$share/g/"].into_iter().filter(|it| it.is_empty() || action == Action::Subscribe) {
                    let own = held.iter().flat_map(|at| &roles[*at]);
                    let connects = own.clone().all(|it| !it.0.starts_with("$share/"));
                    let granting = Vec::from_iter(own.filter(|it| connects && allows(**it, [name, id], action, (topic, !share.is_empty()))));
                    let here = !client.denies(action, &format!("{share}{topic}"), QoS::AtLeastOnce, true);
                    prop_assert!(!granting.is_empty() || !here, "{name} {id} {action:?} {share}{topic}");
                    let is_ordinary = !format!("{name}{id}").contains('/') && !topic.starts_with('$')
                        && granting.iter().any(|it| FILTERS[..9].contains(&it.0));
                    prop_assert!(here || !is_ordinary, "{name} {id} {action:?} {share}{topic}");
                }
            }
        }
    }
}

#[test]
fn a_second_credentials_file_is_an_error_unless_it_is_an_example() {
    let credentials = |name| {
        let user = format!("<user><name>{name}</name><password>{HASH}</password></user>");
        format!("<file-rbac><users>{user}</users></file-rbac>")
    };
    let (old, dev) = (credentials("old"), credentials("dev"));
    let files = |name| {
        [(name, &*old), ("extensions/hivemq-file-rbac-extension/conf/credentials.xml", &dev)]
    };
    let users = imported(&files("credentials.example.xml")).manifests.users;
    assert_eq!(Vec::from_iter(users.iter().map(|it| it.metadata.name.as_deref())), [Some("dev")]);
    assert!(error(&files("credentials.xml")).contains("could be meant as well"));
}
