use broker_policy::{Action, Policy, Record};

use crate::{NamedText, ParsedPolicy, PolicyTexts, policy_records};

fn read(text: &str, admits_anonymous: bool) -> Result<ParsedPolicy, String> {
    policy_records(&PolicyTexts {
        document: Some(NamedText { path: "ds.json", text }),
        admits_anonymous,
        ..PolicyTexts::default()
    })
    .map_err(|faults| faults.to_string())
}

/// Expects Mosquitto 2.0.11's decisions for the same document, with default access denied.
#[test]
fn a_subscribe_acl_wildcard_covers_sys_topics() {
    let document = |topic: &str, more: &str| {
        format!(
            r#"{{"clients": [{{"username": "u", "roles": [{{"rolename": "r"}}]}}],
                "roles": [{{"rolename": "r", "acls": [
                    {more} {{"acltype": "subscribePattern", "topic": "{topic}", "allow": true}}]}}]}}"#
        )
    };
    let denied = r#"{"acltype": "subscribePattern", "topic": "$SYS/#", "allow": false},"#;
    for (topic, more, filter, expected) in [
        ("#", "", "$SYS/#", true),
        ("#", "", "$SYS/broker/version", true),
        ("#", "", "$SYS", true),
        ("#", "", "$share/g/x", true),
        ("#", "", "x/+", true),
        ("+/broker/#", "", "$SYS/broker/version", true),
        ("+/broker/#", "", "$SYS/#", false),
        ("x/#", "", "$SYS/#", false),
        ("#", denied, "$SYS/#", false),
    ] {
        let records = read(&document(topic, more), false).unwrap().records;
        let authorizer = Policy::from_records(records).unwrap().authorizer(Some("u"), "c");
        assert_eq!(authorizer.allows(Action::Subscribe, filter), expected, "{topic} {filter}");
        assert!(!authorizer.allows(Action::Receive, "$SYS/broker/version"), "that is asked apart");
    }
}

#[test]
fn an_error_in_the_document_has_its_line() {
    let error =
        read("{\n \"clients\": [\n  {\"username\": \"a\"}\n  {}\n ]\n}", false).unwrap_err();
    assert_eq!(
        error,
        "ds.json:4: the document is not valid JSON: expected `,` or `]`, at character 3"
    );
    assert!(read("[]", false).unwrap_err().starts_with("ds.json:1: "));
}

#[test]
fn an_invalid_entry_is_skipped_and_reported_with_its_line() {
    let text = "{\n\"clients\": [\n{\"username\": \"a\"},\n{\"user\": \"b\"},\n\
                {\"username\": \"c\",\n\"roles\": [\n{\"rolename\": \"gone\"}]}]}";
    let read = read(text, false).unwrap();
    let clients = read.records.iter().filter(|record| matches!(record, Record::Client(_)));
    assert_eq!(clients.count(), 2);
    let warnings: Vec<_> = read.warnings.iter().map(ToString::to_string).collect();
    assert_eq!(
        warnings,
        [
            "ds.json:4: clients[1]: its username is missing or empty; the entry is ignored",
            "ds.json:7: client \"c\": the role \"gone\" does not exist; the entry is ignored",
        ]
    );
}

#[test]
fn the_listener_not_the_document_decides_whether_anonymous_clients_may_connect() {
    let document = r#"{"defaultACLAccess": {"publishClientSend": true}}"#;
    let policy = |admits| Policy::from_records(read(document, admits).unwrap().records).unwrap();
    assert!(policy(false).admits(None, "c").is_err());
    assert!(policy(true).admits(None, "c").is_ok());
    assert!(policy(true).authorizer(None, "c").allows(Action::Publish, "t"));
}

#[test]
fn a_denial_with_another_brokers_placeholder_is_reported_and_holds_in_either_file() {
    let document = r#"{"defaultACLAccess": {"publishClientSend": true}, "roles": [{"rolename": "r",
        "acls": [{"acltype": "publishClientSend", "topic": "f/${username}", "allow": false}]}],
        "clients": [{"username": "u", "roles": [{"rolename": "r"}]}]}"#;
    let acl_file = |text| {
        let acl_file = Some(NamedText { path: "acl", text });
        policy_records(&PolicyTexts { acl_file, admits_guests: true, ..PolicyTexts::default() })
            .unwrap()
    };
    for read in [
        read(document, false).unwrap(),
        acl_file("pattern #\npattern deny f/${username}"),
        acl_file("user u\ntopic deny f/{username}\ntopic #"),
    ] {
        let warning = read.warnings[0].to_string();
        assert!(warning.contains(":2") && warning.contains("{username}"), "{warning}");
        let user = Policy::from_records(read.records).unwrap().authorizer(Some("u"), "c");
        assert!(user.allows(Action::Publish, "g/u") && !user.allows(Action::Publish, "f/u"));
    }
    assert!(acl_file("user u\ntopic deny f/%u").warnings[0].message.contains("plain text"));
}
