use std::sync::Arc;

use broker_admin_api::{RightsKind, RightsQuery};
use broker_control::State;
use broker_policy::{Client, ClientIdPattern, Edit, Policy, Record, RecordKey};
use broker_records::Owner;
use serde_json::{Value, from_value, json};

use super::change::{Change, DesiredRecord};
use super::record_snapshot::View;

fn view(owner: Owner, records: Value) -> View {
    let edit = Edit { upserts: from_value(records).unwrap(), ..Edit::new(owner) };
    let policy = Arc::new(Policy::default().edited(&edit).unwrap());
    View { policy, cluster: Some("fleet".to_owned()), ..View::default() }
}

fn plan(view: &View, desired: DesiredRecord) -> Result<Edit, String> {
    view.plan_edit(&Change { desired, version: None }, &view.policy, None)
        .map_err(|it| it.into_message())
}

#[test]
fn pages_follow_their_cursor_and_are_bounded_in_bytes() {
    let user =
        |number| json!({"client": {"username": format!("{number:02}{}", "x".repeat(60_000))}});
    let view = view(Owner::Operator, (0..20).map(user).collect());
    let page = |search: &str, after| {
        let query =
            RightsQuery { kind: RightsKind::User, search: search.into(), after, limit: None };
        view.list(&query).unwrap()
    };
    let first = page("", None);
    assert_eq!((first.rows.len(), first.more, first.total), (18, true, 20));
    let second = page("", Some(first.rows[17].name.clone()));
    assert_eq!((&second.rows[0].name[..2], second.rows.len(), second.more), ("18", 2, false));
    assert_eq!(page("7x", None).rows.len(), 2);
}

#[test]
fn saving_an_unchanged_user_preserves_its_owner_and_hidden_fields() {
    let user = json!({"username": "u", "certificate": true, "quotas": {"connections": 3},
        "clientIds": [{"literal": "a*"}], "roles": [{"name": "deleted"}]});
    let view = view(Owner::Dynsec, json!([{"client": user}]));
    let read = view.read(&RecordKey::client("u")).unwrap().user.unwrap();
    let edit = plan(&view, DesiredRecord::User(read, None)).unwrap();
    let stored: Client = from_value(user).unwrap();
    assert_eq!(stored.client_ids, [ClientIdPattern::Literal("a*".to_owned())]);
    assert_eq!((edit.owner, &edit.upserts[0]), (Owner::Dynsec, &Record::Client(stored)));
    assert_eq!(State::from_policy(&view.policy.edited(&edit).unwrap()).change_index, 1);
}

#[test]
fn invalid_input_is_refused_with_a_remedy() {
    let records =
        json!([{"role": {"name": "r"}}, {"group": {"name": "g", "roles": [{"name": "r"}]}}]);
    let view = view(Owner::Console, records);
    let user = |user| DesiredRecord::User(from_value(user).unwrap(), None);
    let acl = |topic, allow| json!({"action": "publish", "topic": topic, "allow": allow});
    let role = |acls| DesiredRecord::Role(from_value(json!({"name": "r", "acls": acls})).unwrap());
    for (wish, words) in [
        (user(json!({"name": ""})), "username must not be empty"),
        (user(json!({"name": "\0realm\0u"})), "control character"),
        (user(json!({"name": "u", "groups": [{"name": "typo"}]})), "no group \"typo\""),
        (role(json!([acl("a/#/b", true)])), "a/#/b"),
        (role(json!([acl("a", true), acl("a", false)])), "two ACLs"),
        (
            DesiredRecord::Removal(RecordKey::role("r")),
            "the group \"g\" still references the role \"r\"",
        ),
        (DesiredRecord::Removal(RecordKey::client("nobody")), "there is no user \"nobody\""),
    ] {
        let message = plan(&view, wish).unwrap_err();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn a_manifest_preserves_acl_order_and_string_types() {
    let acl =
        |topic, allow| json!({"aclType": "publishClientSend", "topic": topic, "allow": allow});
    let acls = [acl("a/\"b\"", true), acl("a/#", false), acl("#", true)];
    let user = json!({"username": "Pump\u{2028}1", "roles": [{"name": "r"}]});
    let view =
        view(Owner::Console, json!([{"role": {"name": "r", "acls": acls}}, {"client": user}]));
    let manifest = |key| view.read(&key).unwrap().manifest;
    let (role, user) =
        (manifest(RecordKey::role("r")), manifest(RecordKey::client("Pump\u{2028}1")));
    let rules = r##"  rules:
    - {effect: Allow, actions: [Publish], topics: ["a/\"b\""], priority: 2}
    - {effect: Deny, actions: [Publish], topics: ["a/#"], priority: 1}
    - {effect: Allow, actions: [Publish], topics: ["#"]}
"##;
    assert!(role.ends_with(rules) && role.contains("subjects: [{user: \"pump-1-"), "{role}");
    assert!(user.contains("{name: \"pump-1-") && user.contains(r#""Pump\U000020281""#), "{user}");
}
