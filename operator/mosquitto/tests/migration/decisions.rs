//! Property test: random ACLs yield the same decisions after import and after re-export.

use broker_mosquitto::{NamedText, PolicyTexts, policy_records};
use broker_policy::{AclType, Action, Policy, Role};
use operator_mosquitto::{Difference, ExportOptions, Report, export};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use crate::{WITH_FILES, WITH_PLUGIN, imported, passwords, policy};

const USERS: [&str; 3] = ["a", "b", "C/d"];
/// Topics that every kind of rule can express.
const PLAIN: &[&str] = &["#", "a", "a/#", "a/b", "a/+", "+/b", "b/#", "+", "$x/#"];
const NAMED: &[&str] = &["%u/#", "a/%u", "%c/b", "x-%u/#", "x-%c/b", "$SYS/#", "$share/g/a"];
const TOPICS: &[&str] = &[
    "a", "b", "a/a", "a/b", "b/b", "a/b/c", "C/d", "a/C/d", "x-a/b", "x-b/b", "x-C/d/b", "%u/b",
    "a/%u", "x-%c/b", "$x/a", "$SYS/b",
];
const FILTERS: &[&str] =
    &["#", "+", "a/#", "a/+", "+/b", "b/#", "$SYS/#", "$share/g/a", "$share/g/a/#"];

fn topic(is_plain: bool) -> impl Strategy<Value = &'static str> {
    select(if is_plain { PLAIN.to_vec() } else { [PLAIN, NAMED].concat() })
}

fn acl_file(is_plain: bool) -> impl Strategy<Value = String> {
    let rule = (
        select(vec!["topic", "pattern"]),
        select(vec!["read", "write", "readwrite", "deny"]),
        topic(is_plain),
    );
    let line = prop_oneof![
        4 => rule.prop_map(|(word, access, topic)| format!("{word} {access} {topic}\n")),
        1 => select(USERS.to_vec()).prop_map(|user| format!("user {user}\n")),
    ];
    vec(line, 0..16).prop_map(|lines| lines.concat())
}

fn references(key: &'static str, names: [&'static str; 3]) -> impl Strategy<Value = Vec<Value>> {
    vec(
        (select(names.to_vec()), -1..2)
            .prop_map(move |(name, priority)| json!({key: name, "priority": priority})),
        0..4,
    )
}

fn document(is_plain: bool) -> impl Strategy<Value = String> {
    const ROLES: [&str; 3] = ["r", "R", "r-2"];
    let acl = (select(AclType::ALL.to_vec()), topic(is_plain), -1..2, any::<bool>()).prop_map(|(kind, topic, priority, allow)| {
        json!({"acltype": kind, "topic": topic, "priority": priority, "allow": allow})
    });
    let parts = (
        vec(vec(acl, 0..16), 3),
        vec(references("rolename", ROLES), 5),
        vec(references("username", USERS), 2),
        any::<[bool; 4]>(),
    );
    parts.prop_map(|(acls, held, members, access)| {
        let roles = [0, 1, 2].map(|at| json!({"rolename": ROLES[at], "acls": acls[at]}));
        let clients = [0, 1, 2].map(|at| json!({"username": USERS[at], "roles": held[at]}));
        let groups = [(0, "g"), (1, "anonymous")].map(
            |(at, name)| json!({"groupname": name, "roles": held[3 + at], "clients": members[at]}),
        );
        let defaults = json!({"publishClientSend": access[0], "publishClientReceive": access[1],
            "subscribe": access[2], "unsubscribe": access[3]});
        json!({"defaultACLAccess": defaults, "roles": roles, "clients": clients, "groups": groups,
            "anonymousGroup": "g"})
        .to_string()
    })
}

/// The policy of a broker that runs with these files.
fn of_mosquitto(acl: Option<&str>, document: Option<&str>) -> Policy {
    let users = passwords(&USERS);
    let named = |text| NamedText { path: "file", text };
    let texts = PolicyTexts {
        password_file: Some(named(&users)),
        acl_file: acl.map(named),
        document: document.map(named),
        admits_anonymous: true,
        ..PolicyTexts::default()
    };
    Policy::from_records(policy_records(&texts).unwrap().records).unwrap()
}

/// A decision may differ only if the report says so, and may allow more only below `$SYS` and `$share`.
fn compare(before: &Policy, after: &Policy, report: &Report) {
    let (wider, gaps) =
        (report.bullets(Difference::Wider, 99), report.bullets(Difference::Gap, 99));
    let messages =
        TOPICS.iter().flat_map(|topic| [(Action::Publish, topic), (Action::Receive, topic)]);
    let filters = TOPICS.iter().chain(FILTERS).map(|filter| (Action::Subscribe, filter));
    let questions: Vec<_> =
        messages.chain(filters).chain(PLAIN.iter().map(|own| (Action::Unsubscribe, own))).collect();
    for user in USERS.map(Some).into_iter().chain([None]) {
        let (old, new) = (before.authorizer(user, "b"), after.authorizer(user, "b"));
        for &(action, topic) in &questions {
            let is_said = match (old.allows(action, topic), new.allows(action, topic)) {
                (was, is) if was == is => true,
                (_, is) if topic.starts_with("$SYS") => {
                    if is { &wider } else { &gaps }.contains(": $SYS")
                }
                (_, is) if topic.starts_with("$share") => {
                    if is { &wider } else { &gaps }.contains("share")
                }
                (_, is) => !is && gaps.contains("%c"),
            };
            assert!(
                is_said,
                "{user:?} {action:?} {topic}: {:?}, then {:?}\n{wider}{gaps}",
                old.explain(action, topic),
                new.explain(action, topic)
            );
        }
    }
}

fn there_and_back(before: &Policy, conf: &str, file: (&str, &str)) -> bool {
    let conf = format!("{conf}allow_anonymous true\n");
    let there = imported(&[("conf", &conf), ("passwords", &passwords(&USERS)), file]);
    let cluster = policy(&there.manifests);
    compare(before, &cluster, &there.report);
    let back = export(&there.manifests, &ExportOptions::default()).unwrap();
    let text = |name| back.files.get(name).map(|bytes| std::str::from_utf8(bytes).unwrap());
    for topic in ["a", "a/b", "b/#"] {
        let replays =
            |policy: &Policy| policy.authorizer(Some("a"), "b").allows(Action::Replay, topic);
        let is_cut = !replays(&cluster) && there.report.bullets(Difference::Gap, 99).contains("%c");
        assert!(is_cut || replays(&cluster) == replays(before), "{topic}");
    }
    let mut files = text("acl").into_iter().chain(text("dynamic-security.json"));
    assert!(files.all(|file| !file.contains("replay")), "Mosquitto doesn't know it");
    let is_told = back.report.bullets(Difference::Gap, 99).contains("lose Replay");
    assert_eq!(is_told, cluster.roles().any(Role::has_replay_acl));
    compare(&cluster, &of_mosquitto(text("acl"), text("dynamic-security.json")), &back.report);
    text("acl").is_some()
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(15), failure_persistence: None, max_shrink_iters: 50,
        ..ProptestConfig::with_cases(std::env::var("PROPTEST_CASES").map_or(32, |cases| cases.parse().unwrap()))
    })]

    #[test]
    fn an_acl_file_decides_the_same(acl in any::<bool>().prop_flat_map(acl_file)) {
        let is_acl_file = there_and_back(&of_mosquitto(Some(&acl), None), WITH_FILES, ("acl", &acl));
        prop_assert!(is_acl_file || acl.contains("x-%u"));
    }

    #[test]
    fn dynamic_security_decides_the_same(json in any::<bool>().prop_flat_map(document)) {
        there_and_back(&of_mosquitto(None, Some(&json)), WITH_PLUGIN, ("json", &json));
    }
}
