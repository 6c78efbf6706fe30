//! Tests for dynamic security merged with files, against Mosquitto 2.0.11's decisions.

use broker_policy::{Action, Policy};

use crate::{NamedText, PolicyTexts, policy_records};

const ACL: &str = "topic anon\npattern pat/%u\nuser new\ntopic file\ntopic denied\ntopic deny never\n\
                   user old\ntopic file\ntopic denied\n";

fn policy(default: bool, acl: Option<&str>) -> Policy {
    let document = format!(
        r#"{{"defaultACLAccess": {{"publishClientSend": {default}, "subscribe": {default}}},
        "anonymousGroup": "z",
        "clients": [{{"username": "new"}}, {{"username": "bare"}}],
        "groups": [{{"groupname": "z", "roles": [{{"rolename": "z", "priority": -100000}}],
                    "clients": [{{"username": "new", "priority": -100000}}]}}],
        "roles": [{{"rolename": "z", "acls": [
            {{"acltype": "publishClientSend", "topic": "level", "allow": true}},
            {{"acltype": "publishClientSend", "topic": "denied", "allow": false}}]}}]}}"#
    );
    let hash = format!("$7$101${}${}==", "A".repeat(16), "A".repeat(86));
    let named = |text| NamedText { path: "f", text };
    let passwords = format!("old:{hash}\nbare:{hash}\n");
    let read = policy_records(&PolicyTexts {
        document: Some(named(&document)),
        password_file: Some(named(&passwords)),
        acl_file: acl.map(named),
        admits_anonymous: true,
        ..PolicyTexts::default()
    });
    Policy::from_records(read.unwrap().records).unwrap()
}

#[test]
fn the_files_decide_when_the_plugin_defers() {
    let all = "level file never anon pat/new $other subscribe";
    for (default, acl, user, expected) in [
        (false, Some(ACL), Some("new"), "level file pat/new subscribe"),
        (false, Some(ACL), Some("old"), "denied file subscribe"),
        (false, Some(ACL), None, "level anon subscribe"),
        (true, Some(ACL), Some("new"), all),
        (true, Some(ACL), Some("old"), "denied file subscribe"),
        (true, Some(ACL), None, all),
        (false, None, Some("new"), "level"),
        (true, None, Some("new"), all),
        (true, None, Some("old"), ""),
    ] {
        let permissions = policy(default, acl).authorizer(user, "c");
        let topics = "level denied file never anon pat/new $other $CONTROL/x".split(' ');
        let mut allowed: Vec<_> =
            topics.filter(|it| permissions.allows(Action::Publish, it)).collect();
        allowed.extend(permissions.allows(Action::Subscribe, "q/#").then_some("subscribe"));
        assert_eq!(allowed.join(" "), expected, "{default} {} {user:?}", acl.is_some());
    }
}

#[test]
fn a_client_without_a_password_in_the_plugin_has_that_of_the_file() {
    let policy = policy(false, None);
    let has_password = |name| policy.client(name).unwrap().password.is_some();
    assert_eq!(["bare", "old", "new"].map(has_password), [true, true, false]);
}
