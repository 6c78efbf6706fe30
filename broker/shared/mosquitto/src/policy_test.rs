//! Tests that each file type can grant replay, and that none does by default.

use broker_policy::{Action, Policy};

use super::{GoAuthPolicy, NamedText, PolicyTexts, policy_records};

fn file(text: &str) -> Option<NamedText<'_>> {
    Some(NamedText { path: "f", text })
}

/// The topics on which `ann` may do this.
fn allowed(texts: PolicyTexts<'_>, action: Action) -> String {
    let read = policy_records(&PolicyTexts { admits_guests: true, ..texts }).unwrap();
    let permissions = Policy::from_records(read.records).unwrap().authorizer(Some("ann"), "c");
    let mut topics = vec!["ann/+", "live", "past"];
    topics.retain(|topic| permissions.allows(action, topic));
    topics.join(" ")
}

#[test]
fn a_replay_line_grants_only_replay_and_no_other_line_grants_it() {
    let acl_file = file("pattern replay %u/#\nuser ann\ntopic readwrite live\ntopic replay past\n");
    let plain = PolicyTexts { acl_file, ..PolicyTexts::default() };
    let go_auth = PolicyTexts { go_auth: Some(GoAuthPolicy::default()), ..plain };
    for texts in [plain, go_auth] {
        assert_eq!(allowed(texts, Action::Replay), "ann/+ past");
        assert_eq!(allowed(texts, Action::Receive), "live");
    }
    assert_eq!(allowed(go_auth, Action::Subscribe), "live");
}

#[test]
fn a_document_gives_replay_by_an_acl_of_that_type() {
    let document = file(
        r#"{"clients": [{"username": "ann", "roles": [{"rolename": "r"}]}], "roles": [
        {"rolename": "r", "acls": [{"acltype": "replay", "topic": "past", "allow": true}]}]}"#,
    );
    assert_eq!(allowed(PolicyTexts { document, ..PolicyTexts::default() }, Action::Replay), "past");
}

#[test]
fn a_broker_without_permissions_allows_replay_only_by_its_setting() {
    assert_eq!(allowed(PolicyTexts::default(), Action::Replay), "");
    let open = PolicyTexts { allows_replay: true, ..PolicyTexts::default() };
    assert_eq!(allowed(open, Action::Replay), "ann/+ live past");
    let bound = PolicyTexts { acl_file: file("pattern #\n"), ..open };
    assert_eq!(allowed(bound, Action::Replay), "");
    assert!(policy_records(&bound).unwrap().warnings[0].message.contains("has no effect"));
}
