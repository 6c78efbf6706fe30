//! Tests that only a replay ACL permits stream replay.

use crate::external_user::{EVERYONE, ExternalUser};
use crate::{
    Acl, AclType, Action, Because, Client, DefaultAccess, Group, Policy, Record, Role,
    RoleAssignment, Settings,
};

/// `ann` and all external users have these ACLs, and default access allows everything.
fn policy(acls: impl IntoIterator<Item = (AclType, &'static str, bool)>) -> Policy {
    let open = DefaultAccess { publish_client_send: true, subscribe: true, ..Default::default() };
    let acls = acls.into_iter().map(|(acl_type, topic, allow)| Acl::new(acl_type, topic, allow));
    let roles = vec![RoleAssignment::new("r")];
    Policy::from_records([
        Record::Role(Role { acls: acls.collect(), allows_rest: Some(open), ..Role::new("r") }),
        Record::Group(Group { name: EVERYONE.into(), roles: roles.clone(), ..Group::default() }),
        Record::Client(Client { username: "ann".into(), roles, ..Client::default() }),
        Record::Settings(Settings { default_access: open, ..Settings::default() }),
    ])
    .unwrap()
}

/// A built-in user, an external superuser, and an external user authorised per topic.
fn users() -> [String; 3] {
    let outside = |is_superuser, is_asked| {
        let user =
            ExternalUser { source: "s".into(), is_superuser, is_asked, ..Default::default() };
        user.stored_name("bob").to_string()
    };
    ["ann".to_owned(), outside(true, false), outside(false, true)]
}

#[test]
fn no_default_other_permission_or_provider_allows_replay() {
    let others = AclType::ALL.into_iter().filter(|kind| *kind != AclType::Replay);
    let policy = policy(others.map(|kind| (kind, "#", true)));
    for user in users() {
        let permissions = policy.authorizer(Some(&user), "c");
        assert!(
            permissions.allows(Action::Subscribe, "a") && permissions.allows(Action::Receive, "a")
        );
        assert!(!permissions.allows(Action::Replay, "a"), "{user:?}");
        assert_eq!(permissions.explain(Action::Replay, "a").because, Because::NoReplayRule);
    }
}

#[test]
fn a_rule_about_replay_covers_filters_and_matches_names() {
    let policy = policy([(AclType::Replay, "+/key", false), (AclType::Replay, "%c/+", true)]);
    for user in users() {
        let permissions = policy.authorizer(Some(&user), "c");
        let mut topics = vec!["c/+", "c/rpm", "c/key", "c/#", "+/rpm", "d/rpm"];
        topics.retain(|topic| permissions.allows(Action::Replay, topic));
        assert_eq!(topics, ["c/+", "c/rpm"], "{user:?}");
    }
}
