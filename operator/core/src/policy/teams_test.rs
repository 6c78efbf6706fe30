//! Property tests over generated manifests: a team controls its own names and topics, and no others.

use std::sync::Arc;

use broker_policy::external_user::ExternalUser;
use broker_policy::{Action, Policy, service_account};
use operator_api::{AccessObject as _, MqttAcl, MqttUser};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Value, from_value, json};

use super::test_support::Objects;
use super::{CompiledPolicy, Compiler, ProblemReason, Teams};
use crate::cluster::fixture::cluster;

const ALLOWED: &str = "{name: a, topicPrefixes: [t/a/]}, {name: b, topicPrefixes: [t/b, x]}";
const NAMES: [&str; 2] = ["u", "v"];
const ACTIONS: [&str; 5] = ["Publish", "Receive", "Subscribe", "Unsubscribe", "Replay"];
/// Topics and filters, of which only those that start with `t/a/` or are `t/a` belong to team a.
const PROBES: [&str; 17] = [
    "t",
    "t/a",
    "t/a/x",
    "t/a/#",
    "t/ab",
    "t/b",
    "t/b/x",
    "t/#",
    "t/+/x",
    "#",
    "x",
    "a.u/a",
    "t/a.u",
    "$share/g/t/#",
    "$share/g/t/b",
    "$delayed/1/x",
    "$SYS/x",
];

fn manifest(namespace: &str, name: &str, mut spec: Value) -> Value {
    spec["clusterRef"] = json!({"name": "fleet", "namespace": "iot"});
    json!({"metadata": {"name": name, "namespace": namespace}, "spec": spec})
}

fn user(namespace: &'static str, name: &'static str) -> impl Strategy<Value = MqttUser> {
    let usernames =
        [None, None, Some("u"), Some("a.u"), Some("b.u"), Some("system:serviceaccount:b:u")];
    let groups = subsequence(vec!["g", "guests", "k8s:b:g", "b:g"], 0..3);
    let ids = subsequence(vec!["*", "a*", "a.*", "a.1", "b.*", "c"], 0..2);
    (select(usernames.to_vec()), groups, ids).prop_map(move |(username, groups, ids)| {
        let spec = json!({"username": username, "groups": groups, "clientIDs": ids});
        from_value(manifest(namespace, name, spec)).unwrap()
    })
}

fn subject() -> impl Strategy<Value = Value> {
    let subjects = vec![
        json!({"users": {}}),
        json!({"users": {}}),
        json!({}),
        json!({}),
        json!({"user": "u"}),
        json!({"group": "g"}),
        json!({"group": "guests"}),
        json!({"group": "$outside"}),
        json!({"serviceAccount": "u"}),
        json!({"anonymous": true}),
    ];
    let namespaces = vec![None, None, None, None, Some("iot"), Some("a"), Some("b")];
    (select(subjects), select(namespaces)).prop_map(|(mut subject, namespace)| {
        subject["namespace"] = json!(namespace);
        subject
    })
}

fn rule() -> impl Strategy<Value = Value> {
    let start = select(vec![
        "t/a",
        "t/a",
        "t/ab",
        "t/b",
        "t/+",
        "t",
        "+",
        "x",
        "%u",
        "t/%c",
        "t/${x}",
        "$delayed/+",
    ]);
    let topic =
        (start, select(vec!["", "/#", "/#", "/x", "/+"])).prop_map(|(a, b)| format!("{a}{b}"));
    let topics = prop::collection::vec(prop_oneof![8 => topic, 1 => Just("#".to_owned())], 1..3);
    (any::<bool>(), subsequence(ACTIONS.to_vec(), 1..=5), topics, 0..8).prop_map(|(allow, actions, topics, form)| {
        let effect = if allow { "Allow" } else { "Deny" };
        match form {
            0 => json!({"effect": effect, "actions": ["Subscribe"], "topics": topics, "match": "Literal"}),
            _ => json!({"effect": effect, "actions": actions, "topics": topics}),
        }
    })
}

/// The manifests of one namespace.
fn namespace(namespace: &'static str) -> impl Strategy<Value = Objects> {
    let acl = |name: &'static str| {
        let subjects = prop::collection::vec(subject(), 1..3);
        let parts = (subjects, select(vec![-1000, 0, 1000]), prop::collection::vec(rule(), 1..4));
        parts.prop_map(move |(subjects, priority, rules)| {
            let spec = json!({"subjects": subjects, "priority": priority, "rules": rules});
            from_value::<MqttAcl>(manifest(namespace, name, spec)).unwrap()
        })
    };
    (NAMES.map(|name| user(namespace, name)), NAMES.map(acl)).prop_map(|(users, acls)| Objects {
        users: users.into(),
        acls: acls.into(),
        ..Objects::default()
    })
}

fn teams(allowed: &str) -> Teams {
    Teams::of(&cluster(&format!("{{version: 0.3.0, allowedNamespaces: [{allowed}]}}")))
}

fn compile(allowed: &str, parts: &[&Objects]) -> CompiledPolicy {
    let mut all = Objects::default();
    all.settings.anonymous = "guests".into();
    all.users.extend(parts.iter().flat_map(|part| part.users.clone()));
    all.acls.extend(parts.iter().flat_map(|part| part.acls.clone()));
    let mut compiler = Compiler {
        teams: teams(allowed),
        has_providers: true,
        has_service_accounts: true,
        ..Compiler::default()
    };
    all.compile_with(&mut compiler)
}

fn external(source: &str, name: &str) -> String {
    let user =
        ExternalUser { source: source.into(), groups: vec!["g".into()], ..ExternalUser::default() };
    user.stored_name(name).to_string()
}

fn account(namespace: &str) -> String {
    external(service_account::PROVIDER, &format!("system:serviceaccount:{namespace}:u"))
}

/// The usernames that a namespace's objects hold, and its ServiceAccount.
fn members(compiled: &CompiledPolicy, objects: &Objects, namespace: &str) -> Vec<String> {
    let held = objects.users.iter().filter(|user| compiled.users[&*user.key()].has_record);
    held.map(MqttUser::username).chain([account(namespace)]).collect()
}

/// Every decision about a client.
fn decisions(policy: &Policy, who: Option<&str>, id: &str, probes: &[&str]) -> Vec<bool> {
    let authorizer = policy.authorizer(who, id);
    let all = Action::ALL
        .iter()
        .flat_map(|action| probes.iter().map(|it| authorizer.allows(*action, it)));
    all.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_team_changes_nothing_for_anyone_else(owner in namespace("iot"), a in namespace("a"), b in namespace("b")) {
        let (without, with) = (compile(ALLOWED, &[&owner, &b]), compile(ALLOWED, &[&a, &owner, &b]));
        prop_assert!(with.problems.is_empty());
        let mut others = [members(&without, &owner, "iot"), members(&without, &b, "b")].concat();
        others.push(external("staff", "ann"));
        let (before, after) = (Policy::from(without.records), Policy::from(with.records));
        for who in others.iter().map(|name| Some(&**name)).chain([None]) {
            prop_assert_eq!(who.map(|it| before.client(it)), who.map(|it| after.client(it)));
            for id in ["c", "b.1", "iot.1"] {
                prop_assert_eq!(before.admits(who, id), after.admits(who, id));
                prop_assert_eq!(decisions(&before, who, id, &PROBES), decisions(&after, who, id, &PROBES), "{:?}", who);
            }
        }
    }

    #[test]
    fn a_team_decides_only_below_its_prefixes_and_connects_only_with_its_client_ids(
        owner in namespace("iot"),
        a in namespace("a"),
    ) {
        // The subjects remain, because they admit the ServiceAccount to what the owner grants.
        let mut users = a.clone();
        users.acls.iter_mut().for_each(|acl| acl.spec.rules.clear());
        let (without, with) = (compile(ALLOWED, &[&owner, &users]), compile(ALLOWED, &[&owner, &a]));
        let own = members(&with, &a, "a");
        let (before, after) = (Policy::from(without.records), Policy::from(with.records));
        let outside = Vec::from_iter(PROBES.into_iter().filter(|it| !format!("{it}/").starts_with("t/a/")));
        for who in own.iter().map(|name| Some(&**name)) {
            prop_assert_eq!(decisions(&before, who, "a.1", &outside), decisions(&after, who, "a.1", &outside), "{:?}", who);
            for id in ["a", "ab.1", "b.1", "c", ""] {
                prop_assert!(after.admits(who, id).is_err(), "{:?} as {}", who, id);
            }
            for name in ["g", "a", "b.g"].into_iter().filter(|_| after.admits(who, "a.1").is_ok()) {
                let client = after.authorizer(who, "a.1");
                let foreign = format!("$share/{name}/t/a/x");
                prop_assert!(!client.allows(Action::Subscribe, &foreign));
                prop_assert!(client.stream_denial("s", Some(name), true).is_some());
                let own = ["$share/a.g/t/a/x", "t/a/x"].map(|it| client.allows(Action::Subscribe, it));
                prop_assert_eq!(own[0], own[1]);
                prop_assert!(client.stream_denial("s", Some("a.g"), true).is_none());
            }
            // What the owner's rules decide, the team's can't change.
            let [before, after] = [&before, &after].map(|policy| policy.authorizer(who, "a.1"));
            let default = [(Action::Publish, false), (Action::Subscribe, false), (Action::Receive, true)];
            for (action, default) in default.into_iter().filter(|(it, default)| before.allows(*it, "t/a/x") != *default) {
                prop_assert_eq!(after.allows(action, "t/a/x"), !default);
            }
            prop_assert_eq!(before.allows(Action::Replay, "t/a/x"), after.allows(Action::Replay, "t/a/x"));
        }
    }

    #[test]
    fn a_namespace_that_is_not_admitted_leaves_no_trace(owner in namespace("iot"), a in namespace("a")) {
        let (without, with) = (compile("{name: b}", &[&owner]), compile("{name: b}", &[&a, &owner]));
        let (before, after) = (Policy::from(without.records), Policy::from(with.records));
        prop_assert!(after.admits(Some(&account("a")), "a.1").is_err());
        prop_assert_eq!(before.clients().count(), after.clients().count());
        prop_assert!(before.clients().all(|it| after.client(&it.username) == Some(it)));
        prop_assert!(before.groups().count() == after.groups().count());
        prop_assert_eq!(with.acls["a/u"].problems[0].reason, ProblemReason::NamespaceNotAllowed);
    }
}

fn pump() -> Objects {
    let rule = |effect, topic| json!({"effect": effect, "actions": ["Publish"], "topics": [topic]});
    let rules = [rule("Allow", "t/a/#"), rule("Allow", "t/b"), rule("Deny", "+/+/secret")];
    let acl = json!({"subjects": [{"group": "g"}, {"serviceAccount": "u"}], "rules": rules});
    Objects {
        users: vec![from_value(manifest("a", "u", json!({"groups": ["g"]}))).unwrap()],
        acls: vec![from_value(manifest("a", "pumps", acl)).unwrap()],
        ..Objects::default()
    }
}

#[test]
fn a_teams_rules_apply_below_its_prefix_and_the_rest_is_reported() {
    let compiled = compile(ALLOWED, &[&pump()]);
    let [problem] = &compiled.acls["a/pumps"].problems[..] else { panic!() };
    assert_eq!(problem.reason, ProblemReason::TopicNotAllowed);
    let policy = Policy::from(compiled.records);
    for who in ["a.u".to_owned(), account("a")] {
        assert_eq!(policy.admits(Some(&who), "a.1"), Ok(()));
        let is_reserved = |who: &str, holder: Option<&str>| {
            policy.is_reserved_client_id(Some(who), "a.1", || holder.map(Arc::from))
        };
        assert!(!is_reserved(&who, None) && !is_reserved(&who, Some("a.u")));
        assert!(is_reserved(&who, Some("")) && is_reserved(&external("staff", "a.1"), None));
        let allows = |topic| policy.authorizer(Some(&who), "a.1").allows(Action::Publish, topic);
        assert_eq!(["t/a/x", "t/a/secret", "t/b"].map(allows), [true, false, false]);
    }
    assert!(policy.admits(Some(&account("b")), "b.1").is_err(), "no MqttAcl names it");
}

#[test]
fn the_owners_deny_for_a_namespace_covers_its_service_accounts_and_admits_none() {
    let rule = json!({"effect": "Deny", "actions": ["Publish"], "topics": ["t/a/safety"]});
    let acl = json!({"subjects": [{"namespace": "a"}, {"namespace": "b"}], "rules": [rule]});
    let acls = vec![from_value(manifest("iot", "safety", acl)).unwrap()];
    let policy =
        Policy::from(compile(ALLOWED, &[&Objects { acls, ..Objects::default() }, &pump()]).records);
    for who in ["a.u".to_owned(), account("a")] {
        let allows = |topic| policy.authorizer(Some(&who), "a.1").allows(Action::Publish, topic);
        assert_eq!(["t/a/x", "t/a/safety"].map(allows), [true, false], "{who}");
    }
    assert!(policy.admits(Some(&account("b")), "b.1").is_err());
}

#[test]
fn teams_cannot_connect_while_the_default_access_is_open() {
    let mut objects = pump();
    objects.settings.default_access.subscribe = operator_api::cluster::Access::Allow;
    let compiled =
        objects.compile_with(&mut Compiler { teams: teams(ALLOWED), ..Compiler::default() });
    let policy = Policy::from(compiled.records);
    for who in ["a.u".to_owned(), account("a")] {
        assert!(policy.admits(Some(&who), "a.1").is_err());
    }
}

#[test]
fn an_owners_user_with_a_teams_prefix_keeps_its_sessions_but_has_no_login_and_no_permission() {
    let rule = json!({"effect": "Allow", "actions": ["Publish"], "topics": ["x"]});
    let acl = json!({"subjects": [{"users": {}}, {"namespace": "a"}], "rules": [rule]});
    let owner = Objects {
        users: vec![from_value(manifest("iot", "old", json!({"username": "a.old"}))).unwrap()],
        acls: vec![from_value(manifest("iot", "all", acl)).unwrap()],
        ..Objects::default()
    };
    let compiled = compile(ALLOWED, &[&owner, &pump()]);
    assert_eq!(compiled.users["old"].problems[0].reason, ProblemReason::UsernameTaken);
    let policy = Policy::from(compiled.records);
    let locked = broker_policy::Client { username: "a.old".into(), ..Default::default() };
    assert_eq!(policy.client("a.old"), Some(&locked));
    assert!(policy.authorizer(Some("a.u"), "a.1").allows(Action::Publish, "x"));
}

#[test]
fn a_teams_user_with_the_username_of_an_owners_is_rejected_before_it_gets_credentials() {
    let owners = from_value(manifest("iot", "late", json!({"username": "a.u"}))).unwrap();
    let mut users = Vec::from_iter(pump().users.into_iter().chain([owners]).map(Arc::new));
    let rejected = teams(ALLOWED).retain_admitted(&mut users, &mut Vec::new());
    assert_eq!((users.len(), &*users[0].key()), (1, "late"));
    assert_eq!(rejected.users[0].1.reason, ProblemReason::UsernameTaken);
}

#[test]
fn a_quota_reaches_the_brokers() {
    let allowed = "{name: a, quotaPercent: 25}, {name: b}";
    let policy = Policy::from(compile(allowed, &[&pump()]).records);
    let percent = |id| policy.team_quotas().percent(broker_policy::team::TeamId::of_name(id));
    assert_eq!(["a.1", "b.1"].map(percent), [Some(25), None]);
}
