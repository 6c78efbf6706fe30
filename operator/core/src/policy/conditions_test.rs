//! Tests conditional MqttAcls against the reference evaluator, and the preview against all requests.

use broker_policy::external_user::ExternalUser;
use broker_policy::preview::{Example, PermissionChanges};
use broker_policy::{Action, Authorizer, Client, GroupMembership, Policy, Record};
use mqtt_protocol::topic::covers;
use mqtt_protocol::types::QoS;
use operator_api::MqttAcl;
use operator_api::acl::{AclConditions, RuleAction, Subject};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use super::property_test::{naive, objects, question};
use super::test_support::{Objects, facts};
use super::{Compiler, Teams};

/// Subjects, each with the users that it selects if the client ID is `c`. `-` is an anonymous client.
const SELECTORS: [(&str, &[&str]); 7] = [
    ("{clientID: c}", &["a", "b/c", "c", "-"]),
    ("{clientID: 'c*', usernamePattern: c$}", &["b/c", "c"]),
    ("{clientID: cc}", &[]),
    ("{clientIDPattern: '^[b-d]$'}", &["a", "b/c", "c", "-"]),
    ("{clientIDPattern: '^x', usernamePattern: a}", &[]),
    ("{usernamePattern: '^b/'}", &["b/c"]),
    ("{usernamePattern: '.*'}", &["a", "b/c", "c"]),
];
const CONDITIONS: [&str; 7] = [
    "{qos: [0]}",
    "{qos: [1, 2], retain: false}",
    "{retain: true}",
    "{shared: true}",
    "{shared: false, qos: [1]}",
    "{shareName: g}",
    "{shareName: h}",
];
const FLAGS: [(QoS, bool); 4] = [
    (QoS::AtMostOnce, false),
    (QoS::AtMostOnce, true),
    (QoS::AtLeastOnce, false),
    (QoS::AtLeastOnce, true),
];
const ACTIONS: [(RuleAction, Action); 5] = [
    (RuleAction::Publish, Action::Publish),
    (RuleAction::Receive, Action::Receive),
    (RuleAction::Subscribe, Action::Subscribe),
    (RuleAction::Unsubscribe, Action::Unsubscribe),
    (RuleAction::Replay, Action::Replay),
];

fn subject(text: &str) -> Subject {
    serde_yaml::from_str(text).unwrap()
}

fn conditional_objects() -> impl Strategy<Value = Objects> {
    let extra =
        (prop::option::of(select(&SELECTORS[..])), prop::option::of(select(&CONDITIONS[..])));
    (objects(), prop::collection::vec(extra, 5)).prop_map(|(mut objects, extras)| {
        for (acl, (selector, when)) in objects.acls.iter_mut().zip(extras) {
            acl.spec.subjects.extend(selector.map(|it| subject(it.0)));
            acl.spec.when = when.map(|it| serde_yaml::from_str(it).unwrap());
            if super::conditions::check_conditions(acl).is_some() {
                acl.spec.when = None;
            }
        }
        objects
    })
}

/// The MqttAcl without conditions that is equivalent for one client and packet, following the manual.
fn specialised(
    acl: &MqttAcl,
    who: Option<&str>,
    topic: &str,
    (qos, retain): (QoS, bool),
) -> MqttAcl {
    let mut acl = acl.clone();
    let selects = |it: &Subject| {
        SELECTORS
            .iter()
            .any(|(text, users)| subject(text) == *it && users.contains(&who.unwrap_or("-")))
    };
    if acl.spec.subjects.iter().any(selects) {
        acl.spec.subjects = vec![Subject::users(Default::default()), Subject::anonymous()];
    }
    let AclConditions { qos: levels, retain: flag, shared, share_name, .. } =
        acl.spec.when.take().unwrap_or_default();
    let has_qos = levels.is_none_or(|it| it.contains(&qos.as_u8()));
    let is_shared = topic.starts_with("$share/g/");
    let has_share = shared.is_none_or(|it| it == is_shared)
        && share_name.is_none_or(|it| is_shared && it == "g");
    for rule in &mut acl.spec.rules {
        rule.actions.retain(|action| match action {
            RuleAction::Publish => has_qos && flag.is_none_or(|it| it == retain),
            RuleAction::Subscribe => has_qos && has_share,
            _ => true,
        });
    }
    acl
}

/// Asks as the engine does: first by topic, then with the flags.
fn allows(client: &Authorizer, action: Action, topic: &str, (qos, retain): (QoS, bool)) -> bool {
    client.allows(action, topic) && client.allows_flags(action, topic, qos, retain)
}

/// Every topic of up to four levels that the generated rules can tell apart.
fn all_topics() -> Vec<String> {
    let (mut all, mut last) = (Vec::new(), vec![String::new()]);
    for _ in 0..4 {
        last = last
            .iter()
            .flat_map(|start| ["a", "b", "c", "x", "+"].map(|level| format!("{start}/{level}")))
            .collect();
        all.extend(last.iter().map(|it| it[1..].to_owned()));
    }
    all
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn conditions_decide_as_the_manual_says_and_an_export_never_allows_more(
        objects in conditional_objects(),
        questions in prop::collection::vec((question(), select(&FLAGS[..])), 1..40),
    ) {
        let compiled = objects.compile();
        prop_assert!(compiled.acls.values().all(|facts| facts.problems.is_empty()));
        let held_back = objects.compile_with(&mut Compiler::without_conditions()).records;
        prop_assert!(!held_back.records().any(|it| matches!(&**it, Record::Role(role) if role.has_conditions())));
        let [policy, older] = [compiled.records, held_back].map(Policy::from);
        for ((who, action, topic), flags) in questions {
            let acls = objects.acls.iter().map(|acl| specialised(acl, who, &topic, flags)).collect();
            let expected = naive(&Objects { acls, ..objects.clone() }, who, action, &topic);
            let action = ACTIONS.into_iter().find(|it| it.0 == action).unwrap().1;
            let [found, by_older] = [&policy, &older].map(|it| allows(&it.authorizer(who, "c"), action, &topic, flags));
            prop_assert_eq!(found, expected, "{:?} {:?} {} {:?}", who, action, topic, flags);
            prop_assert!(expected || !by_older, "{:?} {:?} {} {:?}", who, action, topic, flags);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_preview_names_exactly_the_permissions_that_change(before in conditional_objects(), other in conditional_objects()) {
        let mut after = before.clone();
        after.acls.retain(|acl| other.acls.iter().take(2).all(|it| it.metadata.name != acl.metadata.name));
        after.acls.extend(other.acls.into_iter().take(1));
        let clients = [before, after].map(|it| it.policy().authorizer(Some("a"), "c"));
        let mut changes = PermissionChanges::default();
        changes.add([Some(&clients[0]), Some(&clients[1])], &Example::new(None, None, None));
        let reported = Vec::from_iter(changes.finish().permissions.into_iter().map(|it| it.permission));
        let mut is_confirmed = vec![false; reported.len()];
        for (topic, (_, action)) in all_topics().iter().flat_map(|topic| ACTIONS.map(|it| (topic, it))) {
            let is_filter = !matches!(action, Action::Publish | Action::Receive);
            let filters = [topic.clone(), format!("{topic}/#")].into_iter().take(1 + usize::from(is_filter));
            let shares = &["", "$share/g/", "$share/h/", "$share/i/"][..if action == Action::Subscribe { 4 } else { 1 }];
            let flags = &FLAGS[..if matches!(action, Action::Publish | Action::Subscribe) { 4 } else { 1 }];
            for filter in filters.filter(|it| is_filter || !it.contains('+')) {
                for (share, &(qos, retain)) in shares.iter().flat_map(|it| flags.iter().map(move |flags| (it, flags))) {
                    let [old, new] = clients.each_ref().map(|it| !it.denies(action, &format!("{share}{filter}"), qos, retain));
                    let naming = reported.iter().zip(&mut is_confirmed).filter(|(it, _)| {
                        old != new && it.gained == new && it.action == format!("{action:?}")
                            && covers(&it.topic.replace("%u", "a").replace("%c", "c"), &filter)
                    });
                    let count = naming.map(|(_, is_confirmed)| *is_confirmed = true).count();
                    prop_assert!(old == new || count > 0, "{:?} {}{} {:?}: {:#?}", action, share, filter, qos, reported);
                }
            }
        }
        prop_assert!(is_confirmed.iter().all(|it| *it), "{:?} {:#?}", is_confirmed, reported);
    }
}

const SELECTING: &str = "
kind: MqttUser
metadata: {name: app-1, namespace: iot}
spec: {clusterRef: {name: fleet}}
---
kind: MqttUser
metadata: {name: app-1, namespace: paint}
spec: {clusterRef: {name: fleet, namespace: iot}}
---
kind: MqttAcl
metadata: {name: owner, namespace: iot}
spec: {clusterRef: {name: fleet}, subjects: [{usernamePattern: app-}], rules: [{effect: Allow, actions: [Publish], topics: [plant]}]}
---
kind: MqttAcl
metadata: {name: team, namespace: paint}
spec: {clusterRef: {name: fleet, namespace: iot}, subjects: [{clientID: '*'}], rules: [{effect: Allow, actions: [Publish], topics: [paint]}]}";

#[test]
fn a_selector_covers_external_users_but_never_those_of_another_namespace() {
    let cluster = "{metadata: {name: fleet, namespace: iot}, spec: {version: 0.4.0, allowedNamespaces: [{name: paint, topicPrefixes: [paint]}]}}";
    let mut compiler = Compiler {
        teams: Teams::of(&serde_yaml::from_str(cluster).unwrap()),
        ..Compiler::default()
    };
    let policy = Policy::from(Objects::from_yaml(SELECTING).compile_with(&mut compiler).records);
    let external =
        |name| ExternalUser { source: "web".into(), ..ExternalUser::default() }.stored_name(name);
    let may = |name: &str| {
        ["plant", "paint"]
            .map(|it| policy.authorizer(Some(name), "paint.1").allows(Action::Publish, it))
    };
    assert_eq!(may("app-1"), [true, false]);
    assert_eq!(may("paint.app-1"), [false, true]);
    assert_eq!(may(&external("paint.app-2")), [true, false]);
    assert_eq!(may(&external("pump")), [false, false]);
}

#[test]
fn a_held_back_deny_overrides_what_an_mqtt_acl_allows_a_dynamic_security_client() {
    let acl = |name, subject, effect| {
        format!(
            "{{kind: MqttAcl, metadata: {{name: {name}}}, spec: {{clusterRef: {{name: fleet}}, subjects: [{subject}], rules: [{{effect: {effect}, actions: [Publish], topics: [t]}}]}}}}\n"
        )
    };
    let acls = [acl("a", "{clientID: c}", "Deny"), acl("b", "{group: g}", "Allow")];
    let mut objects = Objects::from_yaml(&acls.join("---\n"));
    objects.settings =
        serde_yaml::from_str("{dynamicSecurityAdministrators: [{user: x}]}").unwrap();
    let groups = vec![GroupMembership::new("g")];
    let member = Record::Client(Client { username: "d".into(), groups, ..Client::default() });
    for (mut compiler, is_exact) in
        [(Compiler::without_conditions(), false), (Compiler::default(), true)]
    {
        let records = objects.compile_with(&mut compiler).records;
        let policy = Policy::from(records.with_changes(vec![member.clone()], Vec::new()).unwrap());
        let may =
            ["c", "other"].map(|id| policy.authorizer(Some("d"), id).allows(Action::Publish, "t"));
        assert_eq!(may, [false, is_exact]);
    }
}

#[test]
fn the_preview_shows_the_changes_for_a_selector_that_matches_nobody_now() {
    let policy = |effect: &str| {
        match effect {
        "" => Objects::default().policy(),
        _ => Objects::from_yaml(&format!("{{kind: MqttAcl, metadata: {{name: a}}, spec: {{clusterRef: {{name: fleet}}, subjects: [{{clientID: dev-*}}], when: {{qos: [1], retain: true}}, rules: [{{effect: {effect}, actions: [Publish], topics: [dev]}}]}}}}")).policy(),
    }
    };
    for (before, after, gained) in
        [("Allow", "", false), ("", "Deny", false), ("Allow", "Deny", false), ("Deny", "", true)]
    {
        let mut changes = PermissionChanges::default();
        changes.add_users(&policy(before), &policy(after));
        let found = changes.finish().permissions;
        let found = Vec::from_iter(found.iter().map(|it| (&it.permission, it.users.count)));
        let conditions = json!({"qos": [1], "retain": true});
        let expected = json!({"gained": gained, "action": "Publish", "topic": "dev", "conditions": conditions});
        assert_eq!(json!(found), json!([[expected, 1]]), "{before} to {after}");
    }
}

#[test]
fn a_mistake_in_a_condition_or_topic_is_reported_with_its_remedy() {
    for (subject, topic, when, expected) in [
        (
            "{usernamePattern: 'app-('}",
            "a",
            "null",
            "is not a valid regular expression: unclosed group",
        ),
        ("{usernamePattern: 'pump-*'}", "a", "null", r#"for a prefix, write "^pump-""#),
        (
            "{usernamePattern: ^nobody}",
            "a",
            "null",
            "no MqttUser of the cluster has a username that matches",
        ),
        ("{clientID: a, user: b}", "a", "null", "can be combined only with each other"),
        ("{clientID: a}", "telemetry/*", "null", "* is not a wildcard"),
        ("{clientID: a}", "$SYS/up", "null", "never applies"),
        ("{clientID: a}", "a", "{shareName: g}", "restrict only Subscribe"),
        ("{clientID: a}", "$delayed/#", "{qos: [0]}", "without the prefix"),
    ] {
        let rules = format!("[{{effect: Allow, actions: [Publish], topics: ['{topic}']}}]");
        let acl = format!(
            "{{kind: MqttAcl, metadata: {{name: a}}, spec: {{clusterRef: {{name: fleet}}, subjects: [{subject}], when: {when}, rules: {rules}}}}}"
        );
        let said = facts(&Objects::from_yaml(&acl).compile());
        assert!(said.contains(expected), "{said}");
    }
}
