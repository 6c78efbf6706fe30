//! Tests the `rule` and `dead-letters` commands.

use anyhow::Result;
use serde_json::json;

use super::{Ctl, check};

/// A rule for the quick start's cluster.
pub(crate) const RULE: &str = r#"apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttRule
metadata: {name: hot}
spec:
  clusterRef: {name: fleet}
  sql: SELECT payload.t AS t, username FROM "fleet/+/telemetry/heat" WHERE t > 50
  actions:
  - republish: {topic: "fleet/alerts/${username}", payload: "is ${t}"}
"#;
const SQL: &str = r#"payload.t AS t, username FROM "fleet/+/telemetry/heat" WHERE t > 50"#;

const RULES_TOML: &str = r#"[[rule]]
name = "store"
sql = 'SELECT payload FROM "t"'
actions = [{sink = {name = "db", statement = "INSERT INTO t VALUES (${payload})"}}]
[[sink]]
name = "db"
postgresql = {address = "localhost", database = "d", username = "u"}
"#;

#[test]
fn a_rule_is_tried_without_a_cluster_and_each_failure_says_why() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ctl = Ctl(dir.path().join("no-state"));
    for (name, text) in [
        ("one.yaml", format!("\u{feff}---\nkind: Secret\n---\n{RULE}---\n").replace('\n', "\r\n")),
        ("two.yaml", format!("{RULE}---\n{}", RULE.replace("hot", "warm").replace("50", "20"))),
        ("typo.yaml", RULE.replace("payload:", "paylod:")),
        ("name.yaml", RULE.replace("${t}", "${heat}")),
        ("rules.toml", RULES_TOML.to_owned()),
        ("broker.toml", format!("data_dir = 'data'\nlisteners = []\n{RULES_TOML}")),
    ] {
        std::fs::write(dir.path().join(name), text)?;
    }
    let event = "--sql SELECT\tclientid,reason\tFROM\t\"$events/client/disconnected\"";
    let cases: [(&str, i32, &[&str]); 18] = [
        (r#"-f one.yaml -u ada -m {"t":51}"#, 0, &[r#"{"t":51,"#, "fleet/alerts/ada", "is 51"]),
        (r#"-f one.yaml -m {"t":50}"#, 1, &["WHERE"]),
        (r#"-f one.yaml -u # -m {"t":51}"#, 1, &["republish", "dead letter"]),
        ("-f one.yaml -m hot", 1, &["dead letter", "JSON"]),
        ("-f one.yaml -t other", 1, &["FROM does not match"]),
        ("-f one.yaml -t fleet/#", 2, &["wildcard"]),
        ("-f two.yaml", 2, &["hot, warm"]),
        (r#"warm -f two.yaml -m {"t":21}"#, 0, &["is 21"]),
        ("-f typo.yaml", 2, &["typo.yaml", "paylod"]),
        ("-f name.yaml", 2, &["heat"]),
        ("-f absent.yaml", 2, &["cannot read absent.yaml"]),
        ("-f broker.toml -m ');DROP", 0, &["sink db", "VALUES ($1)", ");DROP"]),
        ("--sql SELECT\n\tnope(1)\tFROM\t\"t\"", 2, &["line 2, column 2"]),
        (&format!(r#"{event} -i c -m {{"reason":"x"}}"#), 0, &[r#"{"clientid":"c","reason":"x"}"#]),
        (&format!("{event} -m kicked"), 2, &["JSON object"]),
        (event, 0, &[r#""reason":"normal""#]),
        ("-f rules.toml", 0, &["sink db"]),
        ("-m 1", 2, &["--sql"]),
    ];
    for (line, code, parts) in cases {
        ctl.says(&format!("rule test {line}"), code, parts)?;
    }
    let answer = ctl.json(r#"rule test -f one.yaml -m {"t":51}"#)?;
    assert_eq!(answer["rows"][0]["fields"], json!({"t": 51, "username": "test"}));
    Ok(())
}

#[test]
fn dead_letters_are_replayed_to_the_corrected_rule_and_events_reach_it() -> Result<()> {
    check(async |ctl, up| {
        let file = up.manifests.join("rule.yaml");
        let apply = async |sql: &str, generation: u8| {
            std::fs::write(&file, RULE.replace(SQL, sql))?;
            let seen = format!(r#""observedGeneration": {generation}"#);
            ctl.soon_says("why mqr/hot -o json", 0, &[&seen]).await
        };
        apply(SQL, 1).await?;
        ctl.says(r#"rule test hot -m {"t":51}"#, 0, &["is 51"])?;
        for payload in ["warm", "boiling"] {
            ctl.says(
                &format!("publish -u pump-17 fleet/pump-17/telemetry/heat {payload}"),
                0,
                &[],
            )?;
            ctl.soon_says("dead-letters list hot", 0, &[payload, "JSON"]).await?;
        }
        let warning =
            ["Warning: mqttrule/hot: it has dead letters: 2", "dead-letters list rule/hot"];
        ctl.soon_says("status", 0, &warning).await?;
        ctl.says("rule list", 0, &["rule/hot", "Running"])?;
        ctl.says("dead-letters list cold", 2, &["rule or bridge \"cold\" not found"])?;
        ctl.says("dead-letters discard hot", 2, &["--all"])?;
        ctl.says("dead-letters discard rule/hot --limit 1", 0, &["discarded 1"])?;

        let alerts = ctl.start("subscribe -u control-room fleet/alerts/#")?;
        alerts.prints("subscribed").await?;
        apply(r#"payload AS t, username FROM "fleet/+/telemetry/heat""#, 2).await?;
        ctl.says("dead-letters replay hot", 0, &["replayed 1"])?;
        alerts.prints("is boiling").await?;
        ctl.soon_says("dead-letters list hot", 0, &["0 of 0"]).await?;

        apply(r#"peerhost AS t, username FROM "$events/client_disconnected""#, 3).await?;
        ctl.says("publish -u pump-17 fleet/pump-17/telemetry/heat 1", 0, &[])?;
        alerts.prints("is 127.0.0.1").await?;
        std::fs::remove_file(&file)?;
        ctl.soon_says("rule list", 0, &["no rule"]).await.map(drop)
    })
}
