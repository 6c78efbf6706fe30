//! Tests `get`, `status` and `down` with and without a running operator.

use super::support::LocalFixture;

fn text(output: &std::process::Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

#[test]
fn get_prints_as_kubectl_does() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    let all = text(&env.run("get", &[]));
    assert!(all.contains("mqttcluster.mqtt.dunlin.io/fleet"), "{all}");
    assert!(all.contains("mqttacl.mqtt.dunlin.io/pumps"), "{all}");
    let users = text(&env.run("get", &["mqu"]));
    let heads: Vec<&str> = users.lines().next().unwrap().split_whitespace().collect();
    assert_eq!(heads, ["NAME", "CLUSTER", "READY", "REVISION", "SECRET", "AGE"]);
    assert!(users.lines().nth(2).unwrap().starts_with("pump-17 "), "{users}");
    let wide = text(&env.run("get", &["mqu", "-o", "wide"]));
    assert!(wide.contains("REASON"), "{wide}");
    let yaml = text(&env.run("get", &["mqttuser", "pump-17", "-o", "yaml"]));
    assert!(yaml.contains("kind: MqttUser") && yaml.contains("secretName: pump-17-mqtt"), "{yaml}");
    let names = text(&env.run("get", &["mqc,mqu", "-o", "name"]));
    assert_eq!(names.lines().count(), 3, "{names}");
    let secret = env.object("secret", "pump-17-mqtt");
    assert_eq!(secret["data"]["username"], "cHVtcC0xNw==");
    let list = env.run("get", &["mqu", "-o", "json"]);
    let list: serde_json::Value = serde_json::from_slice(&list.stdout).unwrap();
    assert_eq!((&list["kind"], list["items"].as_array().unwrap().len()), (&"List".into(), 2));
}

#[test]
fn a_nonexistent_object_is_reported() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let never = env.run("get", &[]);
    assert!(!never.status.success());
    assert!(text(&never).contains("local up -f DIR"), "{}", text(&never));
    env.up_until_ready();
    let kind = env.run("get", &["pods"]);
    assert!(!kind.status.success() && text(&kind).contains("mqttusers (mqu)"), "{}", text(&kind));
    let name = env.run("get", &["mqu", "nobody"]);
    assert!(!name.status.success() && text(&name).contains("not found"), "{}", text(&name));
}

#[test]
fn commands_printed_by_up_work_in_any_directory_and_errors_name_the_searched_path() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_with_relative_paths();
    env.is_ready_within("60s");
    env.until_printed("Ctrl-C stops the brokers");
    let printed = env.printed();
    let state = env.state("");
    let state = state.to_str().unwrap().trim_end_matches('/');
    for line in printed.lines().filter(|line| line.contains("state")) {
        let all = line.matches("state").count();
        assert_eq!(line.matches(state).count() + line.matches(", state ").count(), all, "{line}");
    }
    let elsewhere = tempfile::tempdir().unwrap();
    for what in ["get", "status", "down"] {
        let said = text(&env.run_in(elsewhere.path(), what));
        let looked = elsewhere.path().join(".dunlin");
        assert!(said.contains(looked.to_str().unwrap()), "{what}: {said}");
        assert!(said.contains("--state or DUNLIN_STATE"), "{what}: {said}");
    }
    env.is_ready_within("60s");
}

#[test]
fn status_without_an_operator_says_how_to_start_one() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let status = env.run("status", &["--wait", "1s"]);
    assert_eq!(status.status.code(), Some(1));
    assert!(text(&status).contains("local up -f DIR"), "{}", text(&status));
    env.up_until_ready();
    env.stop();
    assert_eq!(env.run("status", &[]).status.code(), Some(1), "what was Ready is not now");
}

#[test]
fn down_stops_running_processes_and_succeeds_if_there_are_none() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    let down = env.run("down", &[]);
    assert!(down.status.success() && text(&down).contains("stopped in"), "{}", text(&down));
    assert_eq!(env.ended(), Some(0));
    let again = env.run("down", &[]);
    assert!(
        again.status.success() && text(&again).contains("no operator is running"),
        "{}",
        text(&again)
    );
    let left = env.run("get", &["mqc"]);
    assert!(text(&left).contains("showing the last known status"), "{}", text(&left));
}

#[test]
fn a_second_operator_on_the_same_state_is_refused() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    let manifests = env.state("../m");
    let second = env.run("up", &["-f", &manifests.to_string_lossy()]);
    assert!(!second.status.success());
    let pid = env.operator_pid();
    assert!(text(&second).contains(&format!("in use by process {pid}")), "{}", text(&second));
}
