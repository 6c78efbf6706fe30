//! Any edit can be undone. A cluster has clients of every kind, while edits from the CRDs' schemas
//! are applied and reverted. See "Edits and their reversal" in docs/develop/testing.md.

mod client;
mod edits;
mod model;
mod scenario;

use scenario::Scenario;

use super::support::LocalFixture;

/// What reverting a final edit does not bring back. Everything else is still checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    Sessions,
    StreamMessages,
    /// The backlog of a client that connects while it may subscribe but not receive.
    DeniedMessages,
    /// The generated credential of a user whose authentication method has changed.
    Credential,
    /// Something that these clients do not depend on.
    Other,
}

/// The edits that are meant to be final, by kind and field.
const FINAL: &[(&str, &str, Loss)] = &[
    ("MqttUser", "spec.authentication", Loss::Credential),
    ("MqttAcl", "spec.rules", Loss::DeniedMessages),
    ("MqttStream", "spec.retention", Loss::StreamMessages),
    ("MqttCluster", "spec.policy.defaultAccess.receive", Loss::DeniedMessages),
    ("MqttCluster", "spec.sessions.expiryMax", Loss::Sessions),
    ("MqttCluster", "spec.durability", Loss::Sessions),
    ("MqttCluster", "spec.brokerConfig.limits.orphan_retention_seconds", Loss::Other),
    ("MqttCluster", "spec.tls.authority", Loss::Other),
    ("MqttCluster", "spec.storage.size", Loss::Other),
    ("MqttCluster", "spec.version", Loss::Other),
];

/// By default, each seed takes its first edit whose name contains each of these.
const SAMPLE: &str =
    "MqttAcl/subscribers spec.rules.0.topics,MqttUser/generated deleted,MqttStream";

fn setting(name: &str, default: &str) -> String {
    std::env::var(format!("DUNLIN_UNDO_{name}")).unwrap_or_else(|_| default.to_owned())
}

#[test]
fn an_edit_is_enforced_while_it_stands_and_its_reversal_restores_every_client() {
    let (only, count) = (setting("ONLY", SAMPLE), setting("EDITS", "1").parse().unwrap());
    let mut failures = Vec::new();
    for seed in setting("SEEDS", "1,2,3").split(',').map(|seed| seed.parse().unwrap()) {
        let (edits, mut running) = (edits::all(seed), None);
        let chosen = only.split(',').flat_map(|part| {
            let matching = edits.iter().filter(move |edit| edit.name.contains(part));
            assert!(matching.clone().count() > 0, "no edit's name contains {part:?}");
            matching.take(count)
        });
        for edit in chosen {
            let new = || Some(Scenario::new(LocalFixture::with_brokers()?, seed));
            let Some(mut scenario) = running.take().or_else(new) else { return };
            match scenario.run(edit) {
                Ok(is_reusable) => running = is_reusable.then_some(scenario),
                Err(error) => {
                    let failure = format!(
                        "{error:#}\nreplay: DUNLIN_UNDO_SEEDS={seed} DUNLIN_UNDO_ONLY='{}' \
                         make test CRATE=operator ONLY=undo::",
                        edit.name
                    );
                    eprintln!("{}\nfailed: {failure}", scenario.env.printed());
                    failures.push(failure);
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn the_manual_lists_the_same_irreversible_edits() {
    let manual = include_str!("../../../../docs/guides/undo.md");
    let section = manual.split("\n## ").find(|it| it.starts_with("Final edits")).unwrap();
    let rows = section.lines().filter(|line| line.starts_with("| Mqtt")).map(|line| {
        let cells = Vec::from_iter(line.split('|').map(|cell| cell.trim_matches([' ', '`'])));
        (cells[1], cells[2])
    });
    assert_eq!(Vec::from_iter(rows), Vec::from_iter(FINAL.iter().map(|it| (it.0, it.1))));
}
