//! Tests of the examples in README.md and docs/: manifests are valid, configuration has no unknown
//! keys, and ACL decisions match the tables in docs/start/access-control.md.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

use std::path::{Path, PathBuf};

use broker_config::{Config, ParseError};
use broker_policy::{Action, Policy};
use operator_api::admit::Admission;
use operator_api::kinds::Kind;
use operator_api::{MqttAcl, MqttCluster, MqttUser};
use operator_core::cluster::{ClusterFacts, validate};
use operator_core::policy::{PolicyInput, UserCredential, UserInput, compile};
use serde::Deserialize as _;
use serde_json::Value;

const USERS: &str = include_str!("../../../examples/quickstart/users.yaml");

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// README.md and the pages in the subdirectories of docs/, each with its text.
fn pages() -> Vec<(PathBuf, String)> {
    let entries = |dir| std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let docs = entries(root().join("docs")).filter(|path| path.is_dir()).flat_map(entries);
    let pages = docs.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).unwrap();
        (path, text)
    };
    pages.chain([root().join("README.md")]).map(read).collect()
}

/// The code blocks of one language, each with the text up to the next one.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<(&'a str, &'a str)> {
    let fence = format!("\n```{language}\n");
    page.split(&*fence).skip(1).filter_map(|block| block.split_once("\n```\n")).collect()
}

/// The Dunlin manifests in a block.
fn manifests(yaml: &str) -> Vec<Value> {
    let documents = serde_yaml::Deserializer::from_str(yaml);
    let all = documents.map(|document| Value::deserialize(document).unwrap());
    all.filter(|manifest| {
        let version = manifest["apiVersion"].as_str().unwrap_or_default();
        version.starts_with("mqtt.dunlin.io/")
    })
    .collect()
}

/// Why the API server, or the operator after it, would refuse a manifest.
fn refusal(manifest: &Value) -> Option<String> {
    let kind = Kind::named(manifest["kind"].as_str().unwrap()).unwrap();
    let admitted = match kind.name() {
        "MqttCluster" => kind.admission.admit::<MqttCluster>(manifest, None).map(Some),
        _ => kind.admission.admit::<Value>(manifest, None).map(|_| None),
    };
    let facts = ClusterFacts {
        cluster_id: "01KABCDEF".into(),
        has_authority_secret: true,
        ..ClusterFacts::default()
    };
    match admitted {
        Err(refusals) => Some(format!("{refusals:?}")),
        Ok(cluster) => validate(&cluster?, &facts).err().map(|problems| format!("{problems:?}")),
    }
}

#[test]
fn every_manifest_in_the_documentation_is_admitted() {
    let mut count = 0;
    for (path, text) in pages() {
        for manifest in blocks(&text, "yaml").into_iter().flat_map(|(yaml, _)| manifests(yaml)) {
            let refusal = refusal(&manifest);
            assert_eq!(refusal, None, "{}: {manifest}", path.display());
            count += 1;
        }
    }
    assert!(count > 10, "{count} manifests");
}

#[test]
fn every_key_of_broker_toml_in_the_documentation_is_known() {
    let mut count = 0;
    for (path, text) in pages() {
        for (toml, _) in blocks(&text, "toml") {
            let is_whole = toml.contains("data_dir");
            let prefix = if is_whole { "" } else { "data_dir = \"/d\"\n" };
            let is_right = match Config::parse(&format!("{prefix}{toml}\n")) {
                Ok(_) => true,
                Err(ParseError::UnknownKey { .. }) => false,
                // A fragment may omit required keys, but those present must be valid.
                Err(ParseError::Syntax { message, .. }) => {
                    !is_whole && message.contains("missing field")
                }
                Err(_) => !is_whole,
            };
            assert!(is_right, "{}: {toml}", path.display());
            count += 1;
        }
    }
    assert!(count > 5, "{count} parts of broker.toml");
}

/// The policy of the quickstart's users and these rules.
fn policy(acls: &[MqttAcl]) -> Policy {
    let users: Vec<MqttUser> = manifests(USERS)
        .iter()
        .map(|user| Admission::of::<MqttUser>().admit(user, None).unwrap())
        .collect();
    let users = users.iter().map(|user| UserInput { user, credential: UserCredential::Missing });
    let compiled = compile(&PolicyInput {
        namespace: "iot",
        cluster: "fleet",
        settings: &Default::default(),
        users: users.collect(),
        acls: acls.iter().collect(),
    });
    Policy::from(compiled.records)
}

#[test]
fn permissions_are_decided_as_the_documentation_says() {
    let page = std::fs::read_to_string(root().join("docs/start/access-control.md")).unwrap();
    let mut count = 0;
    for (yaml, after) in blocks(&page, "yaml") {
        let acls = manifests(yaml).into_iter().filter(|manifest| manifest["kind"] == "MqttAcl");
        let acls = acls.map(|acl| Admission::of::<MqttAcl>().admit(&acl, None).unwrap());
        let policy = policy(&acls.collect::<Vec<_>>());
        for line in after.lines() {
            let cells: Vec<&str> =
                line.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
            let [_, user, action, topic, result @ ("allowed" | "denied"), ..] = cells[..] else {
                continue;
            };
            let action = Action::ALL.into_iter().find(|known| format!("{known:?}") == action);
            let allows = policy.authorizer(Some(user), "c").allows(action.unwrap(), topic);
            assert_eq!(allows, result == "allowed", "{line}");
            count += 1;
        }
    }
    assert!(count > 10, "{count} rows");
}
