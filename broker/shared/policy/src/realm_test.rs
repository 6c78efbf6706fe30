//! Tests of isolation between realms.

use crate::realm::{RealmUser, login_name, may_resume, move_into_realm, qualify_username, split};
use crate::record::DefaultAccess;
use crate::{
    Acl, AclType, Action, AuthDecision, Client, Credential, Group, Policy, Record, RefusalReason,
    Role, RoleAssignment, Settings,
};

/// A policy in which `bob` may publish to one topic, and other clients' group may not.
fn records(topic: &str, has_guests: bool) -> Vec<Record> {
    let acl = Acl::new(AclType::PublishClientSend, topic, true);
    let roles = vec![RoleAssignment::new("own")];
    let group = has_guests.then(|| "all".to_owned());
    vec![
        Record::Role(Role { acls: vec![acl], ..Role::new("own") }),
        Record::Group(Group { name: "all".to_owned(), ..Group::default() }),
        Record::Client(Client { username: "bob".to_owned(), roles, ..Client::default() }),
        Record::Settings(Settings {
            default_access: DefaultAccess { publish_client_send: has_guests, ..Default::default() },
            anonymous_group: group.clone(),
            guest_group: group,
            ..Settings::default()
        }),
    ]
}

fn policy() -> Policy {
    let mut all = records("outside", false);
    let (inner, settings) = move_into_realm("inner", records("inside", true));
    all.extend(inner);
    for record in &mut all {
        if let Record::Settings(base) = record {
            base.realms.insert("inner".to_owned(), settings.clone());
        }
    }
    Policy::from_records(all).unwrap()
}

#[test]
fn a_realm_qualified_name_round_trips() {
    for name in [Some("bob"), Some(""), None] {
        let user = qualify_username("inner", name);
        assert_eq!(split(Some(&user)), RealmUser { realm: Some("inner"), name, provider: None });
        assert!(may_resume(Some(&user), name) && login_name(Some(&user)) == name);
        assert_eq!(split(name), RealmUser { realm: None, name, provider: None });
    }
    assert!(!may_resume(Some(&qualify_username("inner", None)), Some("inner")));
}

#[test]
fn a_user_has_the_permissions_of_its_login_realm() {
    let policy = policy();
    let allows = |username: Option<&str>, topic| {
        policy.authorizer(username, "c").allows(Action::Publish, topic)
    };
    let inner = |name| qualify_username("inner", name);
    assert!(allows(Some("bob"), "outside") && !allows(Some("bob"), "inside"));
    let bob = inner(Some("bob"));
    assert!(allows(Some(&bob), "inside") && allows(Some(&bob), "elsewhere"), "the realm's default");
    assert!(!allows(Some("bob"), "elsewhere"));
    assert!(allows(Some(&inner(None)), "elsewhere"));
    assert!(!allows(Some(&qualify_username("gone", Some("bob"))), "outside"));
}

#[test]
fn each_realm_authenticates_independently() {
    let policy = policy();
    let refusal = |username: Option<&str>| policy.admits(username, "c").err();
    assert_eq!(refusal(None), Some(RefusalReason::AnonymousRefused));
    assert_eq!(refusal(Some(&qualify_username("inner", None))), None);
    assert_eq!(refusal(Some("eve")), Some(RefusalReason::UnknownUser));
    assert_eq!(refusal(Some(&qualify_username("inner", Some("eve")))), None);
    let gone = |name| refusal(Some(&qualify_username("gone", name)));
    assert_eq!(gone(None), Some(RefusalReason::AnonymousRefused));
    assert_eq!(gone(Some("bob")), Some(RefusalReason::UnknownUser));
    let nobody = qualify_username("inner", None);
    let decision = policy.authenticate(Some(&nobody), "c", Credential::None);
    assert_eq!(decision, AuthDecision::Accepted, "it has no name to prove");
}

#[test]
fn percent_u_stands_for_the_name_without_its_realm() {
    let (mut all, settings) = move_into_realm("inner", records("home/%u", true));
    let base = Settings { realms: [("inner".to_owned(), settings)].into(), ..Default::default() };
    all.push(Record::Settings(Settings {
        realms: base
            .realms
            .into_iter()
            .map(|(name, own)| {
                (
                    name,
                    crate::realm::RealmSettings { default_access: DefaultAccess::default(), ..own },
                )
            })
            .collect(),
        ..Settings::default()
    }));
    let policy = Policy::from_records(all).unwrap();
    let bob = qualify_username("inner", Some("bob"));
    let authorizer = policy.authorizer(Some(&bob), "c");
    assert!(authorizer.allows(Action::Publish, "home/bob"));
    assert!(!authorizer.allows(Action::Publish, "home/eve"));
}
