//! Tests `get`, `status` and `down` with and without a running operator.

use test_kit::printed;

use super::support::LocalFixture;

#[test]
fn get_prints_as_kubectl_does() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    let all = printed(&env.run("get", &[]));
    assert!(all.contains("mqttcluster.mqtt.dunlin.io/fleet"), "{all}");
    assert!(all.contains("mqttacl.mqtt.dunlin.io/pumps"), "{all}");
    let users = printed(&env.run("get", &["mqu"]));
    let heads: Vec<&str> = users.lines().next().unwrap().split_whitespace().collect();
    assert_eq!(heads, ["NAME", "CLUSTER", "READY", "REVISION", "SECRET", "AGE"]);
    assert!(users.lines().nth(2).unwrap().starts_with("pump-17 "), "{users}");
    let wide = printed(&env.run("get", &["mqu", "-o", "wide"]));
    assert!(wide.contains("REASON"), "{wide}");
    let yaml = printed(&env.run("get", &["mqttuser", "pump-17", "-o", "yaml"]));
    assert!(yaml.contains("kind: MqttUser") && yaml.contains("secretName: pump-17-mqtt"), "{yaml}");
    let names = printed(&env.run("get", &["mqc,mqu", "-o", "name"]));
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
    assert!(printed(&never).contains("local up -f DIR"), "{}", printed(&never));
    env.up_until_ready();
    let kind = env.run("get", &["pods"]);
    assert!(
        !kind.status.success() && printed(&kind).contains("mqttusers (mqu)"),
        "{}",
        printed(&kind)
    );
    let name = env.run("get", &["mqu", "nobody"]);
    assert!(!name.status.success() && printed(&name).contains("not found"), "{}", printed(&name));
}

#[test]
fn commands_printed_by_up_work_in_any_directory_and_errors_name_the_searched_path() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_with_relative_paths();
    env.is_ready_within("60s");
    env.until_printed("Ctrl-C stops the brokers");
    let output = env.printed();
    let state = env.state("");
    let state = state.to_str().unwrap().trim_end_matches('/');
    for line in output.lines().filter(|line| line.contains("state")) {
        let all = line.matches("state").count();
        assert_eq!(line.matches(state).count() + line.matches(", state ").count(), all, "{line}");
    }
    let elsewhere = tempfile::tempdir().unwrap();
    for what in ["get", "status", "down"] {
        let said = printed(&env.run_in(elsewhere.path(), what));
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
    assert!(printed(&status).contains("local up -f DIR"), "{}", printed(&status));
    env.up_until_ready();
    env.stop();
    assert_eq!(env.run("status", &[]).status.code(), Some(1), "what was Ready is not now");
}

#[test]
fn down_stops_running_processes_and_succeeds_if_there_are_none() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    let down = env.run("down", &[]);
    assert!(down.status.success() && printed(&down).contains("stopped in"), "{}", printed(&down));
    assert_eq!(env.ended(), Some(0));
    let again = env.run("down", &[]);
    assert!(
        again.status.success() && printed(&again).contains("no operator is running"),
        "{}",
        printed(&again)
    );
    let left = env.run("get", &["mqc"]);
    assert!(printed(&left).contains("showing the last known status"), "{}", printed(&left));
}

#[test]
fn a_second_operator_on_the_same_state_is_refused() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    let manifests = env.state("../m");
    let second = env.run("up", &["-f", &manifests.to_string_lossy()]);
    assert!(!second.status.success());
    let pid = env.operator_pid();
    assert!(printed(&second).contains(&format!("in use by process {pid}")), "{}", printed(&second));
}
