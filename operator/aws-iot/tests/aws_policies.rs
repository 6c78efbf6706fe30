//! Tests access decisions of imported policies, using the records that brokers receive.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

use std::sync::Arc;

use broker_policy::Action::{self, Publish, Receive, Subscribe};
use broker_policy::Policy;
use broker_policy::external_user::ExternalUser;
use operator_api::admit::Admission;
use operator_api::cluster::PolicySettings;
use operator_api::{MqttAcl, MqttUser};
use operator_aws_iot::{Imported, PolicyFile, import, is_policy};
use operator_core::policy::{PolicyInput, UserCredential, UserInput, compile};
use operator_migration::Difference::{self, Gap, Note, Wider};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

const ARN: &str = "arn:aws:iot:eu-west-1:123456789012:";
const THING: &str = "${iot:Connection.Thing.ThingName}";

/// `actions` and `resources` are separated by spaces. `THING` stands for its variable.
fn statement(effect: &str, actions: &str, resources: &str) -> Value {
    let arn = |name: &str| match name {
        "*" => name.to_owned(),
        _ => format!("{ARN}{}", name.replace("THING", THING)),
    };
    let resources: Vec<String> = resources.split(' ').map(arn).collect();
    let actions: Vec<String> = actions.split(' ').map(|action| format!("iot:{action}")).collect();
    json!({"Effect": effect, "Action": actions, "Resource": resources})
}

fn document(statements: &[Value]) -> String {
    format!("{:#}", json!({"Version": "2012-10-17", "Statement": statements}))
}

fn of_file(content: &[u8]) -> Result<Imported, String> {
    import(&[PolicyFile { name: "in/Pumps.json", content }], None, "fleet")
        .map_err(|e| e.to_string())
}

/// The user `pump`, which has all imported policies.
struct Device {
    imported: Imported,
    policy: Policy,
    username: Arc<str>,
}

impl Device {
    fn with(policies: &[&[Value]]) -> Self {
        Self::listed(policies, &Value::Null)
    }

    /// With a device list, `pump` is an external user without groups.
    fn listed(policies: &[&[Value]], devices: &Value) -> Self {
        let named = ["one", "two"].into_iter().zip(policies);
        let texts: Vec<_> = named.map(|(name, statements)| (name, document(statements))).collect();
        let files = texts.iter().map(|(name, text)| PolicyFile { name, content: text.as_bytes() });
        let text = devices.to_string();
        let list =
            devices.is_array().then_some(PolicyFile { name: "list", content: text.as_bytes() });
        let mut imported = import(&files.collect::<Vec<_>>(), list.as_ref(), "fleet").unwrap();
        let spec = json!({"clusterRef": {"name": "fleet"}, "authentication": {"x509": {}},
            "groups": imported.groups});
        let mut user = MqttUser::new("pump", serde_json::from_value(spec).unwrap());
        user.metadata.namespace = Some("iot".into());
        imported.acls.iter_mut().for_each(|acl| acl.metadata.namespace = Some("iot".into()));
        let compiled = compile(&PolicyInput {
            namespace: "iot",
            cluster: "fleet",
            settings: &PolicySettings::default(),
            users: Vec::from_iter(
                list.is_none()
                    .then_some(UserInput { user: &user, credential: UserCredential::Certificate }),
            ),
            acls: imported.acls.iter().collect(),
        });
        assert!(compiled.acls.values().all(|facts| facts.problems.is_empty()));
        let outside = ExternalUser { source: "factory".into(), ..ExternalUser::default() };
        let username = if list.is_some() { outside.stored_name("pump") } else { "pump".into() };
        Self { policy: compiled.records.into(), imported, username }
    }

    fn may(&self, action: Action, topic: &str) -> bool {
        self.policy.authorizer(Some(&self.username), "id").allows(action, topic)
    }

    #[track_caller]
    fn decides(&self, action: Action, allowed: &str, denied: &str) {
        for (topics, expected) in [(allowed, true), (denied, false)] {
            for topic in topics.split_whitespace() {
                let acls = &self.imported.acls;
                assert_eq!(self.may(action, topic), expected, "{action:?} {topic}: {acls:#?}");
            }
        }
    }

    #[track_caller]
    fn says(&self, kind: Difference, parts: &[&str]) {
        let list = self.imported.report.bullets(kind, usize::MAX);
        for part in parts {
            assert!(list.contains(part), "{part:?} in\n{}", self.imported.report.render(99));
        }
    }
}

#[test]
fn a_thing_gets_its_own_topics_and_no_others() {
    let device = Device::with(&[&[
        statement("Allow", "Connect", "client/THING"),
        statement("Allow", "Publish", "topic/up/THING/* topic/$aws/things/THING/shadow/get"),
        statement("Allow", "Subscribe Receive", "topicfilter/down/THING/* topic/down/THING/a"),
        statement("Allow", "Publish", "topic/cn/${iot:Certificate.Subject.CommonName}"),
    ]]);
    let own = "up/pump/a up/pump/a/b up/pump/ cn/pump $aws/things/pump/shadow/get";
    device.decides(Publish, own, "up/pump up/id/a up/other/a cn/id down/pump/a");
    device.decides(Subscribe, "down/pump/# down/pump/+ down/pump/a", "down/pump down/+/a #");
    device.decides(Receive, "down/pump/a", "down/pump/b down/other/a $aws/x");
    device.says(Wider, &["any client ID", "common name", "also retain", "$share"]);
    device.says(Gap, &["no shadow"]);
    let admission = Admission::of::<MqttAcl>();
    for acl in &device.imported.acls {
        admission.admit::<MqttAcl>(&json!(acl), None).unwrap();
    }
}

#[test]
fn a_policy_that_acl_rules_can_express_is_imported_without_findings() {
    let device = Device::with(&[&[json!({"Effect": "Allow", "Action": "IOT:*", "Resource": "*"})]]);
    for action in [Publish, Subscribe, Receive] {
        device.decides(action, "a a/b $aws/a", "");
    }
    let report = &device.imported.report;
    assert_eq!([Wider, Gap, Note].map(|kind| report.bullets(kind, 9)).concat(), "");
}

#[test]
fn plus_and_hash_are_plain_characters() {
    let device = Device::with(&[&[
        statement("Allow", "Publish", "topic/a/+ topic/b/# topic/c/*"),
        statement("Deny", "Publish", "topic/c/#"),
        statement("Allow", "Subscribe", "topicfilter/a/+ topicfilter/THING/# topic/d"),
    ]]);
    device.decides(Publish, "c/x", "a/x b b/x");
    device.decides(Subscribe, "a/+", "a/x a/# pump/x d");
    device.says(Gap, &["iot:Publish a/+", "narrower filters"]);
    device.says(Note, &["Publish c/#", "topic/d"]);
}

#[test]
fn a_star_spans_levels_so_an_allow_is_narrowed_and_a_deny_widened() {
    let device = Device::with(&[&[
        statement("Allow", "Pub*", "topic/a/*/z topic/b/* topic/c/x?y topic/THING* topic/e/${*}"),
        statement("Deny", "Publish", "topic/b/x/*/secret"),
    ]]);
    let denied = "a/x/y/z b/x/1/secret b/x/1/2/secret c/xay pump2 e/x";
    device.decides(Publish, "a/x/z b/y/1 b/x pump pump/a e/*", denied);
    device.says(Gap, &["Allows less", "a/*/z", "Omitted", "c/x?y", "Denies more", "b/x/*/secret"]);
}

#[test]
fn a_deny_of_any_policy_wins_and_the_allows_of_all_add_up() {
    let device = Device::with(&[
        &[statement("Allow", "Publish Receive", "topic/a/*")],
        &[statement("Allow", "Receive", "topic/b"), statement("Deny", "*", "topic/a/secret")],
    ]);
    device.decides(Publish, "a/x", "a/secret b");
    device.decides(Receive, "a/x b", "a/secret c");
}

#[test]
fn the_client_identifier_variable_allows_no_topic_that_the_connect_statement_ruled_out() {
    let with = |clients: &str| {
        let publish = statement("Allow", "Publish", "topic/a/${iot:ClientId}");
        Device::with(&[&[statement("Allow", "Connect", clients), publish]])
    };
    with("client/*").decides(Publish, "a/id", "a/pump");
    with("client/THING").decides(Publish, "a/pump", "a/id");
    let limited = with("client/sensor-*");
    limited.decides(Publish, "", "a/id a/pump");
    limited.says(Wider, &["client/sensor-*"]);
    limited.says(Gap, &["limits client IDs"]);
}

#[test]
fn the_client_identifier_variable_expands_to_each_listed_id_that_may_connect() {
    let device = Device::with(&[
        &[
            statement("Allow", "Connect", "client/north client/south client/lost"),
            statement("Allow", "Publish", "topic/a/${iot:ClientId}/*"),
            statement("Allow", "Subscribe", "topicfilter/b-${iot:ClientId}/#"),
        ],
        &[
            statement("Deny", "Connect", "client/lo*"),
            statement("Deny", "Publish", "topic/a/${iot:ClientId}/secret"),
        ],
    ]);
    device.decides(Publish, "a/north/x a/south/x", "a/id/x a/pump/x a/lost/x a/south/secret");
    device.decides(Subscribe, "b-north/#", "b-id/# b-north/x");
    device.says(Wider, &["all listed client IDs"]);
}

fn pump(more: Value) -> Value {
    let mut pump = json!({"name": "pump", "policies": ["one"], "certificateId": "0af3",
        "thing": {"thingName": "p7", "thingTypeName": "Pump", "thingId": "1",
            "attributes": {"hall": "north", "odd": "*"}}});
    pump.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    pump
}

#[test]
fn a_listed_device_gets_the_topics_of_its_certificate_and_thing() {
    let hall = |name: &str| {
        let mut statement = statement("Allow", "Publish", &format!("topic/only-{name}"));
        statement["Condition"] = json!({"StringEquals": {"iot:Connection.Thing.Attributes[hall]": name},
            "Bool": {"iot:Connection.Thing.IsAttached": "true"}});
        statement
    };
    let of_thing = "topic/${iot:Connection.Thing.ThingTypeName}/THING topic/id/${iot:ClientId} \
        topic/hall/${iot:Connection.Thing.Attributes[hall]} topic/odd/${iot:Connection.Thing.Attributes[odd]} \
        topic/none/${iot:Connection.Thing.Attributes[none]}";
    let policies: [&[Value]; 2] = [
        &[
            statement("Allow", "Connect", "client/p?"),
            statement("Allow", "Publish", "topic/${iot:CertificateId}/*"),
            statement("Deny", "Publish", "topic/${iot:CertificateId}/secret"),
            statement("Allow", "Publish", of_thing),
            hall("north"),
            hall("south"),
        ],
        &[statement("Allow", "Publish", "topic/other-policy")],
    ];
    let other = json!({"name": "Pump", "policies": ["one", "two"], "certificateId": "bb", "clientId": "p8"});
    let with = |more| Device::listed(&policies, &json!([other, pump(more)]));
    let device = with(json!({}));
    let denied = "0af3/secret bb/x Pump/pump id/id hall/south odd/x none/ only-south other-policy";
    device.decides(Publish, "0af3/x Pump/p7 id/p7 hall/north odd/* only-north", denied);
    device.decides(Receive, "", "0af3/x");
    device.says(Gap, &["no value for a variable", "Attributes[none]"]);
    let admission = Admission::of::<MqttAcl>();
    let mut names = std::collections::BTreeSet::new();
    for acl in &device.imported.acls {
        admission.admit::<MqttAcl>(&json!(acl), None).unwrap();
        assert!(names.insert(&acl.metadata.name));
    }
    // AWS finds a thing by the client identifier, unless the certificate has only that thing.
    with(json!({"clientId": "p9"})).decides(
        Publish,
        "0af3/x id/p9",
        "hall/north only-north Pump/p7",
    );
    with(json!({"clientId": "p9", "exclusive": true})).decides(
        Publish,
        "id/p9 hall/north",
        "id/p7",
    );
    let locked_out = with(json!({"clientId": "stranger"}));
    locked_out.decides(Publish, "", "0af3/x id/stranger");
    locked_out.says(Gap, &["none of the device's client IDs"]);
}

#[test]
fn a_listed_device_connects_with_the_identifier_of_its_certificate() {
    let policy = [
        statement("Allow", "Connect", "client/${iot:CertificateId}"),
        statement("Allow", "Subscribe", "topicfilter/${iot:ClientId}/#"),
    ];
    Device::listed(&[&policy], &json!([pump(json!({}))])).decides(Subscribe, "0af3/#", "p7/# id/#");
}

#[test]
fn an_invalid_device_list_is_rejected_by_name() {
    let policy = document(&[statement("Allow", "Connect", "*")]);
    let files = [PolicyFile { name: "one", content: policy.as_bytes() }];
    for (list, part) in [
        (json!({}), "provide a JSON array"),
        (json!([pump(json!({"policy": []}))]), "unknown field `policy`"),
        (json!([pump(json!({"policies": ["one", "strict"]}))]), "\"strict\": import that too"),
        (json!([pump(json!({"name": ""}))]), "the name must have"),
        (json!([pump(json!({})), pump(json!({}))]), "twice"),
    ] {
        let text = list.to_string();
        let list = PolicyFile { name: "list", content: text.as_bytes() };
        let error = import(&files, Some(&list), "fleet").unwrap_err().to_string();
        assert!(error.starts_with("list: ") && error.contains(part), "{error}");
    }
}

#[test]
fn conditions_and_exceptions_never_allow_more() {
    let when = |mut statement: Value, condition: Value| {
        statement["Condition"] = condition;
        statement
    };
    let near = || json!({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}});
    let attached = json!({"Bool": {"iot:Connection.Thing.IsAttached": ["true"]}});
    let device = Device::with(&[&[
        when(statement("Allow", "Publish", "topic/near"), near()),
        when(statement("Allow", "Publish", "topic/a/*"), attached),
        when(statement("Deny", "Publish", "topic/a/near"), near()),
        statement("Deny", "RetainPublish", "topic/a/kept"),
        statement("Allow", "RetainPublish GetThingShadow", "topic/retained"),
        json!({"Effect": "Allow", "Action": "iot:Publish", "NotResource": format!("{ARN}topic/x")}),
        json!({"Effect": "Allow", "NotAction": "iot:*Publish", "Resource": "*"}),
        json!({"Effect": "Deny", "Action": "iot:Receive", "NotResource": format!("{ARN}topic/x")}),
    ]]);
    device.decides(Publish, "a/b", "near a/near a/kept retained x y");
    device.decides(Subscribe, "#", "");
    device.decides(Receive, "", "y");
    let named = ["1: Condition", "3: Condition", "a/kept", "GetThingShadow", "6: Not", "8: Not"];
    device.says(Gap, &named);
}

#[test]
fn a_file_is_read_in_any_encoding_and_either_shape() {
    let text = document(&[statement("Allow", "Publish", "topic/grüße")]);
    let expected = of_file(text.as_bytes()).unwrap();
    assert_eq!(expected.groups, ["aws-pumps"]);
    let single = json!({"Statement": {"Effect": "Allow", "Action": "iot:Publish",
        "Resource": format!("{ARN}topic/grüße")}});
    let printed = json!({"policyName": "PUMPS", "policyDocument": text, "defaultVersionId": "1"});
    let windows = format!("\u{FEFF}{}", text.replace('\n', "\r\n"));
    for content in [
        single.to_string().into_bytes(),
        printed.to_string().into_bytes(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into_bytes(),
    ] {
        assert!(is_policy(&content));
        assert_eq!(of_file(&content).unwrap().acls, expected.acls);
    }
    assert!(!is_policy(br#"{"clients": [{"username": "Statement"}]}"#));
}

#[test]
fn a_file_that_is_not_a_valid_policy_is_rejected_by_name() {
    let one = |statement: &str| format!(r#"{{"Version": "2012-10-17", "Statement": {statement}}}"#);
    let denying = |resource: &str| {
        document(&[json!({"Sid": "S", "Effect": "Deny", "Action": "*", "Resource": resource})])
    };
    let many: Vec<String> = (0..2100).map(|number| format!("topic/{number}")).collect();
    for (text, part) in [
        (String::new(), "not a JSON object"),
        ("{\"Statement\": [".to_owned(), "line 1"),
        ("{}".to_owned(), "missing field `Statement`"),
        (one("7"), "one value or a list"),
        (one(r#"{"Effect": "allow"}"#), "expected `Allow` or `Deny`"),
        (one(r#"{"Effect": "Deny", "Effect": "Allow"}"#), "duplicate field `Effect`"),
        (one(r#"{"Effect": "Allow", "Conditon": {}}"#), "unknown field `Conditon`"),
        (one(r#"{"Effect": "Deny", "Action": "*"}"#), "statement 1: specify either Resource"),
        (one("[]").replace("2012", "2008"), "Version must be"),
        (denying("topic/a"), r#"statement 1 "S": "topic/a" is not an ARN"#),
        (denying("arn:aws:iot:${AWS::Region}:${AWS::AccountId}:topic/a"), "placeholders"),
        (denying(&format!("{ARN}topicfilter/$share/*")), "no rule can deny"),
        (document(&[statement("Allow", "Publish", &many.join(" "))]), "split the policy"),
    ] {
        let error = of_file(text.as_bytes()).unwrap_err();
        assert!(error.starts_with("in/Pumps.json: ") && error.contains(part), "{error}");
    }
    let content = one("[]");
    let files = ["a_b", "A-b"].map(|name| PolicyFile { name, content: content.as_bytes() });
    assert!(import(&files, None, "fleet").unwrap_err().to_string().contains("rename one"));
}

/// How AWS IoT Core compares a resource with a name.
fn matches(glob: &[u8], name: &[u8]) -> bool {
    match (glob, name) {
        ([b'*', rest @ ..], _) => (0..=name.len()).any(|skip| matches(rest, &name[skip..])),
        ([wanted, glob @ ..], [found, name @ ..]) => {
            (*wanted == b'?' || wanted == found) && matches(glob, name)
        }
        _ => glob.is_empty() && name.is_empty(),
    }
}

/// Every name of up to three of these levels.
fn names(levels: &[&str]) -> Vec<String> {
    let longer = |names: &[String]| -> Vec<String> {
        let each = |name| levels.iter().map(move |level| format!("{name}/{level}"));
        names.iter().filter(|name| !name.ends_with('#')).flat_map(each).collect()
    };
    let one: Vec<String> = levels.iter().chain(&["$aws"]).map(|&level| level.to_owned()).collect();
    let two = longer(&one);
    [longer(&two), two, one].concat()
}

fn policies() -> impl Strategy<Value = Vec<Vec<(bool, String)>>> {
    let levels = ["a", "a", "b", "*", "*", "a*", "?", "+", "THING", "THING*", "${iot:ClientId}"];
    let start = select(vec!["", "", "", "$aws/"]);
    let name = (start, vec(select(levels.to_vec()), 1..4))
        .prop_map(|(start, levels)| format!("{start}{}", levels.join("/")));
    vec(vec((prop::bool::weighted(0.75), name), 1..5), 1..3)
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(18), failure_persistence: None, ..ProptestConfig::with_cases(200)
    })]

    #[test]
    fn random_policies_never_allow_more_and_less_only_where_reported(policies in policies()) {
        let written = policies.iter().map(|policy| {
            let statements = policy.iter().map(|(allows, name)| {
                let effect = if *allows { "Allow" } else { "Deny" };
                let resources = format!("topic/{name} topicfilter/{name}");
                statement(effect, "Publish Subscribe Receive", &resources)
            });
            statements.chain([statement("Allow", "Connect", "*")]).collect::<Vec<_>>()
        });
        let written: Vec<_> = written.collect();
        let device = Device::with(&written.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let gaps = device.imported.report.bullets(Gap, 99);
        let is_exact = ["Omitted", "Allows less", "Denies"].iter().all(|gap| !gaps.contains(gap));
        let any = |effect: bool, name: &str| {
            policies.iter().flatten().any(|(allows, glob)| {
                let glob = glob.replace("THING", "pump").replace("${iot:ClientId}", "id");
                *allows == effect && matches(glob.as_bytes(), name.as_bytes())
            })
        };
        let topics = names(&["a", "b", "ab", "pump", "id"]);
        let filters = names(&["a", "b", "pump", "id", "+", "#"]);
        for (action, names) in [(Publish, &topics), (Receive, &topics), (Subscribe, &filters)] {
            for name in names {
                let (was, is) = (any(true, name) && !any(false, name), device.may(action, name));
                prop_assert!(was || !is, "{:?} {} is allowed", action, name);
                let may_differ = !is_exact || policies.len() > 1 && action == Subscribe;
                prop_assert!(was == is || may_differ, "{:?} {} is denied", action, name);
            }
        }
    }
}

#[test]
fn a_repeated_key_cannot_hide_a_condition() {
    for condition in [r#"{"Bool": {"a": true}, "Bool": {}}"#, r#"{"Bool": {"a": 1, "a": 2}}"#] {
        let text = document(&[statement("Allow", "Publish", "*")]);
        let text = text.replace(r#""Effect""#, &format!(r#""Condition": {condition}, "Effect""#));
        assert!(of_file(text.as_bytes()).unwrap_err().contains("duplicate key"));
    }
}
