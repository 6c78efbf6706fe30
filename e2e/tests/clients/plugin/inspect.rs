//! Tests `status`, `why`, `can`, `logs`, `report` and shell completion.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use e2e::subprocess::run;

use super::check;
use crate::cluster::plugin_in;

#[test]
fn the_status_and_why_commands_describe_a_healthy_cluster() -> Result<()> {
    check(async |ctl, _| {
        let screen =
            ctl.soon_says("status", 0, &["default/fleet is Healthy", "Leader", "fleet-2"]).await?;
        ensure!(screen.lines().count() <= 24, "{screen}");
        ensure!(ctl.soon_json("status fleet").await?["brokers"][2]["status"]["ready"] == true);
        ensure!(ctl.soon_json("status -A").await?["items"][0]["health"] == "Healthy");
        for object in ["fleet", "pod/fleet-1", "mqu pump-17", "mqttacls.mqtt.dunlin.io/pumps"] {
            ctl.soon_says(&format!("why {object}"), 0, &["is not waiting for anything"]).await?;
        }
        ctl.says("why control-room", 2, &["user/control-room or acl/control-room"])?;
        ctl.says("why deploy/x", 2, &["unknown kind"])?;
        ctl.says("status flet", 2, &["no MqttCluster flet, only fleet"])?;
        ctl.says("status --state nowhere", 2, &["local up"])?;
        ctl.says("status --kubeconfig nowhere", 2, &["kubeconfig"]).map(drop)
    })
}

#[test]
fn the_can_command_names_the_deciding_acl_and_rule() -> Result<()> {
    check(async |ctl, _| {
        for (question, code, because) in [
            ("pump-17 publish fleet/pump-17/telemetry/a", 0, "MqttAcl pumps, spec.rules[0] allows"),
            ("pump-17 subscribe $share/g/fleet/pump-17/commands/+", 0, "pumps, spec.rules[1]"),
            ("pump-17 publish fleet/pump-18/telemetry/a", 1, "defaultAccess.publish denies"),
            ("../nobody publish a", 1, "no such user"),
            (" publish a", 1, "anonymous clients are refused"),
            ("pump-17 publish fleet/#", 2, "the topic is invalid"),
        ] {
            ctl.says(&format!("can {question}"), code, &[because])?;
        }
        let answer = ctl.json("can control-room receive fleet/a")?;
        ensure!(answer["decided_by"]["rule"]["topics"][0] == "fleet/#", "{answer}");
        Ok(())
    })
}

#[test]
fn logs_are_merged_by_time_and_followed() -> Result<()> {
    check(async |ctl, _| {
        let merged = ctl.says("logs --tail -1", 0, &["fleet-0 ", "fleet-1 ", "fleet-2 "])?;
        ensure!(merged.lines().map(|line| line.split(' ').nth(1)).is_sorted(), "{merged}");
        ensure!(ctl.json("logs fleet-1 --tail 1")?["pod"] == "fleet-1");
        let following = ctl.start("logs -f --tail 1")?;
        following.prints("fleet-2 ").await?;
        ctl.logs_denial("fleet-2", "followed/topic").await?;
        following.prints("followed/topic").await?;
        let found = ctl.says("logs --since 1h --grep followed/topic", 0, &["fleet-2 "])?;
        ensure!(found.lines().all(|line| line.contains("followed/topic")), "{found}");
        ctl.says("logs fleet-5", 2, &["there is no broker fleet-5"]).map(drop)
    })
}

#[test]
fn a_report_holds_no_secret_of_the_cluster() -> Result<()> {
    check(async |ctl, up| {
        // A careless device gets its password into a broker's log.
        let password = up.password("pump-17")?;
        ctl.logs_denial("fleet-1", &format!("leak/{password}")).await?;
        let written = ctl.json("report")?;
        let name = written["file"].as_str().context("a file")?;
        ctl.says(&format!("report -f {name}"), 2, &["exists"])?;
        let text = run("tar", &["-xzOf", &ctl.dir().join(name).to_string_lossy()])?;
        for part in ["leak/[redacted]", "default/fleet is", "mqtt_broker_", "fleet/%u/", "[admin]"]
        {
            ensure!(text.contains(part), "the report lacks {part}");
        }
        let mut checked = 0;
        for secret in std::fs::read_dir(up.state.join("secrets"))? {
            for entry in std::fs::read_dir(secret?.path())? {
                let path = entry?.path();
                let value = std::fs::read_to_string(&path)?;
                if value.contains("PRIVATE KEY") || path.to_string_lossy().contains("/password") {
                    let encoded = base64::engine::general_purpose::STANDARD.encode(&value);
                    let mut parts = value.lines().filter(|line| line.len() > 8).chain([&*encoded]);
                    ensure!(parts.all(|part| !text.contains(part)), "{path:?} is in the report");
                    checked += 1;
                }
            }
        }
        ensure!(checked >= 9, "only {checked} secrets were looked for");
        Ok(())
    })
}

#[test]
fn kubectl_gets_commands_flags_and_names_completed() -> Result<()> {
    check(async |ctl, up| {
        let link = ctl.dir().join("kubectl_complete-mqtt");
        std::os::unix::fs::symlink(plugin_in(ctl.dir())?, &link)?;
        let state = format!("--state={}", up.state.display());
        for (line, expected) in [
            ("d", "diff devices disconnect drain dead-letters :4"),
            ("drain ", "fleet-0 fleet-1 fleet-2 :4"),
            ("-n other drain ", ":4"),
            ("can -ojson pump-17 su", "subscribe :4"),
            ("publish --user=pu", "pump-17 :4"),
            ("why acl/pu", "acl/pumps :4"),
            ("clients --of", "--offline :4"),
            ("restore -f ", ":0"),
        ] {
            let words: Vec<&str> = [&*state].into_iter().chain(line.split(' ')).collect();
            let printed = run(&link.to_string_lossy(), &words)?;
            let words: Vec<_> =
                printed.lines().filter_map(|line| line.split('\t').next()).collect();
            ensure!(words.join(" ") == expected, "{line}: {printed}");
        }
        let script = ctl.says("completion kubectl", 0, &[])?;
        let script = format!("PATH={}\n{script}", ctl.dir().display());
        ensure!(run("sh", &["-c", &script, "sh", "sta"])?.starts_with("status\t"));
        for shell in ["bash", "zsh", "fish"] {
            ctl.says(&format!("completion {shell}"), 0, &["by-queue"])?;
            let plugin = ctl.dir().join("kubectl-mqtt");
            ensure!(run(&plugin.to_string_lossy(), &["completion", shell])?.contains("by-queue"));
        }
        Ok(())
    })
}
