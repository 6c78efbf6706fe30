//! Tests the `stream` commands and MqttStream with real brokers.

use anyhow::{Result, ensure};
use serde_json::json;
use test_servers::manifest;

use super::{Ctl, check};

const TOPIC: &str = "fleet/pump-17/telemetry/kept";

fn manifests(with_rule: bool) -> String {
    let (fleet, filter) = (json!({"name": "fleet"}), format!("{TOPIC}/#"));
    let stream = json!({"clusterRef": fleet, "topics": [filter], "retention": {"bytes": "1Mi"},
        "groups": [{"name": "billing"}]});
    let acl = json!({"clusterRef": fleet, "subjects": [{"user": "control-room"}],
        "rules": [{"effect": "Allow", "actions": ["Replay"], "topics": [filter]}]});
    let rule = json!({"clusterRef": fleet, "sql": format!("SELECT payload FROM \"{TOPIC}/a\""),
        "stream": {"name": "kept"},
        "actions": [{"republish": {"topic": "fleet/filled", "payload": "was ${payload}"}}]});
    let all = [("MqttStream", stream), ("MqttAcl", acl)].into_iter();
    let all = all.chain(with_rule.then_some(("MqttRule", rule)));
    all.map(|(kind, spec)| format!("---\n{}\n", manifest(kind, "kept", spec))).collect()
}

async fn read(ctl: &Ctl) -> Result<()> {
    let follower = ctl.start("stream read kept --follow")?;
    for message in ["a one", "b two", "a three"] {
        ctl.says(&format!("publish -u pump-17 {TOPIC}/{message}"), 0, &[])?;
        follower.prints(message).await?;
    }
    ensure!(follower.process.printed().matches(TOPIC).count() == 3, "a message came twice");
    let first = &ctl.json("stream read kept -C 1")?["id"];
    for (options, payloads) in [
        ("--start -1h".to_owned(), "one two three"),
        (format!("{TOPIC}/a"), "one three"),
        (format!("--start @{first} -C 1"), "two"),
        (format!("--end {first}"), "one"),
        ("--start new".to_owned(), ""),
    ] {
        let printed = ctl.says(&format!("stream read kept {options}"), 0, &[])?;
        let found = Vec::from_iter(printed.lines().filter_map(|line| line.rsplit(' ').next()));
        ensure!(found.join(" ") == payloads, "{options}: {printed}");
    }
    Ok(())
}

#[test]
fn a_stream_is_read_backfills_a_later_rule_and_has_its_groups_moved() -> Result<()> {
    check(async |ctl, up| {
        let file = up.manifests.join("stream.yaml");
        std::fs::write(&file, manifests(false))?;
        ctl.soon_says("why stream/kept", 0, &[]).await?;
        read(ctl).await?;
        ctl.says(&format!("subscribe -u control-room -C 3 --timeout 60s $share/own/$stream/kept/@first/{TOPIC}/#"), 0, &[])?;
        for (line, code, part) in [
            ("list", 0, "own"),
            ("rewind kept billing --to new", 0, "lag of 0"),
            ("rewind kept billing --to first", 0, "lag of 3"),
            ("rewind kept billing --to yesterday", 2, "start at first, new"),
            ("rewind kept billing --to 2999-01-01T00:00:00Z", 2, "future"),
            ("rewind kept other --to first", 2, "no group \"other\""),
            ("read kept other/#", 0, "no message from first to now matches"),
            ("read other", 2, "stream \"other\" not found"),
            ("delete-group kept billing", 2, "billing"),
            ("delete-group kept own", 0, "deleted"),
        ] {
            ctl.says(&format!("stream {line}"), code, &[part])?;
        }
        ensure!(!ctl.says("rule list", 0, &[])?.contains("kept"));

        let filled = ctl.start("subscribe -u control-room fleet/filled")?;
        filled.prints("subscribed").await?;
        std::fs::write(&file, manifests(true))?;
        filled.prints("was one").await?;
        filled.prints("was three").await?;
        std::fs::write(&file, "")?;
        ctl.soon_says("orphans list", 0, &["stream/kept", "rule/kept"]).await?;
        std::fs::write(&file, manifests(false))?;
        ctl.soon_says("stream read kept", 0, &["a one", "a three"]).await?;
        ctl.says("orphans purge rule/kept", 0, &["purged"])?;
        ctl.soon_says("audit", 0, &["purged the orphan rule/kept"]).await?;
        ctl.soon_says("orphans list", 0, &["no orphans"]).await?;
        ctl.says("orphans purge stream/kept", 2, &["not orphaned"])?;
        std::fs::remove_file(&file)?;
        ctl.soon_says("stream list", 0, &["no stream"]).await.map(drop)
    })
}
