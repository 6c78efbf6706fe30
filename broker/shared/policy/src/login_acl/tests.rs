use mqtt_protocol::types::QoS;
use serde_json::{Value, json};

use super::*;
use crate::Action::{Publish, Receive, Replay, Subscribe};
use crate::external_user::EVERYONE;
use crate::preview::{Example, PermissionChanges};
use crate::{Authorizer, DecisionCache, Group, Policy, Record, RoleAssignment};

fn rule(permission: &str, action: &str, topic: &str) -> Value {
    json!({"permission": permission, "action": action, "topic": topic})
}

fn with(mut rule: Value, key: &str, value: Value) -> Value {
    rule[key] = value;
    rule
}

/// The cluster allows `open/#`, denies `closed/#`, and leaves the rest to default access.
fn policy() -> Policy {
    policy_with(&[("open/#", true), ("closed/#", false)])
}

fn policy_with(rules: &[(&str, bool)]) -> Policy {
    let acls =
        rules.iter().flat_map(|&(topic, allow)| AclType::ALL.map(|it| Acl::new(it, topic, allow)));
    let roles = vec![RoleAssignment::new("r")];
    let group = Group { name: EVERYONE.into(), roles, ..Group::default() };
    let role = Role { acls: acls.collect(), ..Role::new("r") };
    Policy::from_records([Record::Role(role), Record::Group(group)]).unwrap()
}

fn user(acl: &Value) -> ExternalUser {
    ExternalUser { source: "web".into(), acl: parse(acl).unwrap(), ..ExternalUser::default() }
}

fn client(acl: &Value, client_id: &str) -> Authorizer {
    policy().authorizer(Some(&user(acl).stored_name("ann")), client_id)
}

#[track_caller]
fn check(client: &Authorizer, action: Action, allowed: &str, denied: &str) {
    for (topics, expected) in [(allowed, true), (denied, false)] {
        for topic in topics.split_whitespace() {
            assert_eq!(client.allows(action, topic), expected, "{action:?} {topic}");
            assert_eq!(client.explain(action, topic).is_allowed, expected, "{action:?} {topic}");
        }
    }
}

#[test]
fn the_first_matching_rule_decides_and_the_cluster_policy_is_the_fallback() {
    let acl = json!([
        rule("allow", "publish", "open/a/own"),
        rule("deny", "all", "open/a/#"),
        rule("deny", "sub", "eq open/#"),
        rule("allow", "all", "more/+"),
    ]);
    let ann = client(&acl, "c");
    check(&ann, Publish, "open/a/own open/b more/x", "open/a open/a/b other");
    check(&ann, Subscribe, "open/+/b $share/g/more/+", "open/# open/a/own more/# $share/g/open/a");
    check(&ann, Receive, "open/b/b more/x", "open/a/b");
    let why = ann.explain(Publish, "open/a").to_string();
    assert!(why.contains("$source:web:acl: deny publishClientSend open/a/#"), "{why}");
    assert_eq!(policy().roles_of(&user(&acl).stored_name("ann"), "c")[0].acls.len(), 6);
}

#[test]
fn an_allow_rule_overrides_only_default_access() {
    let ann = client(&json!({"all": ["#", "$CONTROL/#", "$SYS/#"]}), "c");
    check(&ann, Publish, "other", "closed/a $CONTROL/a $SYS/a");
    check(&ann, Subscribe, "other", "closed/a $share/g/closed/a $CONTROL/a $share/g/$CONTROL/a");
    check(&ann, Replay, "open/a", "other");
}

#[test]
fn only_a_deny_rule_matches_dollar_topics_with_a_wildcard() {
    let topics = "$a/x $$a/x $/x";
    for filter in ["#", "+/x"] {
        let later = ["$a/#", "$$a/#", "$/#", "#"].map(|topic| rule("allow", "all", topic));
        let first = [rule("allow", "all", "$own/x"), rule("deny", "all", filter)];
        let denied = client(&json!([&first[..], &later].concat()), "c");
        let allowed = client(&json!([rule("allow", "all", filter)]), "c");
        for action in [Publish, Subscribe, Receive] {
            check(&denied, action, "$own/x", topics);
        }
        check(&allowed, Publish, "a/x", topics);
        check(&allowed, Subscribe, "a/x", topics);
    }
}

#[test]
fn the_legacy_object_denies_all_that_it_does_not_list() {
    let ann = client(&json!({"pub": ["p/%u"], "sub": ["eq s/#"], "all": ["a/%c"]}), "c");
    check(&ann, Publish, "p/ann a/c", "p/bob s/x open/a");
    check(&ann, Subscribe, "s/# a/c", "s/x p/ann open/a");
    check(&ann, Receive, "s/x a/c", "p/ann $aws/a");
    check(&client(&json!({}), "c"), Publish, "", "open/a");
    check(&client(&json!([]), "c"), Publish, "open/a", "");
}

#[test]
fn a_deny_rule_binds_superusers_and_services_but_no_other_client() {
    let (denied, policy) = (user(&json!([rule("deny", "all", "open/a")])), policy());
    let mut cache = DecisionCache::default();
    for (is_superuser, is_asked) in [(false, false), (true, false), (false, true)] {
        let ann = ExternalUser { is_superuser, is_asked, ..denied.clone() };
        let bob = ExternalUser { acl: Vec::new(), ..ann.clone() };
        let [ann, bob] = [ann, bob].map(|it| policy.authorizer(Some(&it.stored_name("u")), "c"));
        assert!(cache.allows(&bob, Publish, "open/a") && !cache.allows(&ann, Publish, "open/a"));
        check(&ann.with_rules_of(&bob), Receive, "open/b", "open/a");
    }
    let asked = ExternalUser { is_asked: true, ..user(&json!({"pub": ["a"]})) };
    let asked = policy.authorizer(Some(&asked.stored_name("u")), "c");
    assert!(asked.is_deferred(Publish, "a") && !asked.is_deferred(Publish, "b"));
}

#[test]
fn no_client_identifier_widens_access_through_a_placeholder() {
    let acl = json!([
        rule("deny", "pub", "open/${username}-${clientid}/x"),
        rule("allow", "pub", "${clientid}/y")
    ]);
    let long = "c".repeat(300);
    for (client_id, allowed, denied) in [
        ("c", "c/y open/ann-d/x", "d/y open/ann-c/x"),
        ("+", "open/a", "d/y open/ann-d/x"),
        ("c/d", "open/a", "c/d/y open/ann-c/d/x"),
        ("$aws", "open/a", "$aws/y open/ann-$aws/x"),
        ("${username}", "open/ann-ann/x", "ann/y"),
        (&long, "", &format!("{long}/y open/ann-{long}/x")),
    ] {
        check(&client(&acl, client_id), Publish, allowed, denied);
    }
}

#[test]
fn qos_and_retain_narrow_a_rule_and_no_wider_filter_evades_them() {
    let acl = json!([
        with(rule("deny", "pub", "open/r"), "retain", json!(true)),
        with(rule("deny", "all", "open/q/a"), "qos", json!([1, "2"])),
        with(rule("allow", "all", "more"), "qos", json!("0,2")),
        with(rule("allow", "sub", "open/s/a"), "qos", json!(1)),
        rule("deny", "sub", "open/s/a"),
        rule("deny", "sub", "open/t/a"),
    ]);
    let ann = client(&acl, "c");
    assert!(!ann.explain_flags("open/r", QoS::AtMostOnce, true).is_allowed);
    for (action, topic, retain, expected) in [
        (Publish, "open/r", false, &[0, 1, 2][..]),
        (Publish, "open/r", true, &[]),
        (Publish, "open/q/a", true, &[0]),
        (Publish, "more", false, &[0, 2]),
        (Subscribe, "$share/g/more", false, &[0, 2]),
        (Subscribe, "open/q/+", false, &[0]),
        (Subscribe, "open/s/#", false, &[1]),
        (Subscribe, "open/t/#", false, &[0, 1, 2]),
    ] {
        let passes =
            |qos: &u8| ann.allows_flags(action, topic, QoS::from_u8(*qos).unwrap(), retain);
        assert!(ann.allows(action, topic), "{action:?} {topic}");
        assert_eq!(Vec::from_iter((0..3).filter(passes)), expected, "{action:?} {topic}");
    }
}

#[test]
fn an_unenforceable_acl_is_an_error_with_its_position() {
    let changed = |key, value| json!([with(rule("deny", "all", "a"), key, value)]);
    for (acl, expected) in [
        (json!(true), "list of rules"),
        (json!({"deny": ["a"]}), "list of rules"),
        (json!({"pub": "a"}), "list of rules"),
        (json!({"sub": ["a", 1]}), "acl.sub[1]: a topic must be"),
        (json!({"sub": vec!["a"; 513]}), "more than 512"),
        (json!(["a"]), "acl[0]: a rule must be"),
        (changed("permission", json!("Deny")), "permission must"),
        (changed("action", Value::Null), "action must"),
        (changed("ipaddr", json!("127.0.0.1")), "only permission"),
        (changed("qos", json!([3])), "qos must"),
        (changed("qos", json!([])), "qos must"),
        (changed("retain", json!("never")), "retain must"),
        (changed("topics", json!(["b"])), "either topic"),
        (changed("topic", json!("a#")), "valid topic filter"),
        (changed("topic", json!("eq $share/g/a")), "without $share"),
        (changed("topic", json!("a/${client_attrs.site}")), "placeholders"),
        (changed("topic", json!("a/${{clientid}}")), "placeholders"),
        (changed("topic", json!("dev-%u")), "placeholders"),
    ] {
        let error = parse(&acl).unwrap_err().to_string();
        assert!(error.contains(expected), "{acl}: {error}");
    }
}

#[test]
fn the_stored_form_of_a_rule_stays_readable() {
    let json = r#"{"acl":[{"allow":true,"pub":63,"sub":0,"on":{"filter":"a"}},
        {"allow":true,"pub":63,"sub":0,"on":{"eq":"b"}},{"allow":false,"pub":63,"sub":63,"on":"all"}]}"#;
    let stored = ExternalUser::parse(&format!("\0\0ann\0web\0{json}"));
    assert_eq!(stored, Some(user(&json!({"pub": ["a", "eq b"]}))));
}

#[test]
fn rules_apply_with_or_without_the_mount_point() {
    for (mount, written) in [("open/", ""), ("open/", "open/"), ("open/t-", "")] {
        let acl = [("allow", "a/${username}"), ("deny", "a/#"), ("deny", "+/b")]
            .map(|(permission, topic)| rule(permission, "all", &format!("{written}{topic}")));
        let name =
            crate::external_user::mounted(&user(&json!(acl)).stored_name("ann"), Some(mount));
        let ann = policy().authorizer(name.as_deref(), "c");
        check(&ann, Publish, &format!("{mount}a/ann {mount}c"), &format!("{mount}a/x {mount}c/b"));
    }
}

#[test]
fn a_preview_takes_the_logins_own_rules_into_account() {
    let acl = json!([
        with(rule("allow", "publish", "own/${clientid}"), "qos", json!([1])),
        rule("deny", "publish", "open/#"),
        rule("allow", "publish", "granted/#"),
    ]);
    let name = user(&acl).stored_name("ann");
    let clients = [&[("open/#", true), ("granted/#", true)][..], &[("own/#", false)]]
        .map(|rules| policy_with(rules).authorizer(Some(&name), "c"));
    let mut changes = PermissionChanges::default();
    changes.add(clients.each_ref().map(Some), &Example::new(None, None, None));
    let found = changes.finish().permissions.into_iter().map(|it| it.permission);
    let found = found.filter(|it| it.action == "Publish");
    let found = found.map(|it| (it.gained, format!("{}{}", it.topic, it.conditions)));
    assert_eq!(Vec::from_iter(found), [(false, "own/# (only QoS 1)".to_owned())]);
}
