//! Command-line usage errors, help and version output.

use test_servers::Pki;

use crate::support::client::Client;
use crate::support::process::{config, program, write_config};
use crate::support::standalone::Standalone;

fn run(arguments: &[&str]) -> (Option<i32>, String, String) {
    let output = program().args(arguments).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn the_version_is_printed() {
    let (code, out, _) = run(&["--version"]);
    assert_eq!((code, out.trim()), (Some(0), concat!("mqtt-broker ", env!("CARGO_PKG_VERSION"))));
}

#[test]
fn help_says_how_to_start() {
    let (code, out, _) = run(&["--help"]);
    assert_eq!(code, Some(0));
    let words = ["check", "run", "DUNLIN_METRICS_ADDRESS", "MQTT 3.1, 3.1.1 and 5.0"];
    for expected in ["mqtt-operator local up", "/v1/cluster/bootstrap"].into_iter().chain(words) {
        assert!(out.contains(expected), "{expected} is missing in:\n{out}");
    }
}

#[test]
fn check_accepts_a_valid_file_and_reports_the_errors_of_an_invalid_one() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(dir.path(), 1);
    let mut raw = config(&pki);
    let path = write_config(&pki, &raw, "broker");
    let path = path.to_str().unwrap();
    let (code, out, _) = run(&["check", "--config", path]);
    assert_eq!(code, Some(0));
    assert!(out.contains("is valid"), "{out}");
    raw.listeners[0].acknowledge_plaintext = false;
    write_config(&pki, &raw, "broker");
    let (code, _, err) = run(&["check", "--config", path]);
    assert_eq!(code, Some(1));
    assert!(err.contains("acknowledge_plaintext") && err.contains(path), "{err}");
    assert_eq!(err.matches("acknowledge_plaintext").count(), 1, "said once: {err}");
}

#[test]
fn a_broker_that_cannot_start_says_why_and_exits_1() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(dir.path(), 1);
    let path = write_config(&pki, &config(&pki), "broker");
    let path = path.to_str().unwrap();
    let (code, _, err) = run(&["run", "--config", path, "--name", "fleet"]);
    assert_eq!(code, Some(1));
    assert!(err.contains("{ordinal}") && err.contains("fleet-0"), "{err}");
    std::fs::remove_file(dir.path().join("tls.key")).unwrap();
    let (code, _, err) = run(&["run", "--config", path, "--name", "fleet-0"]);
    assert_eq!(code, Some(1));
    assert!(err.contains("tls.key") && err.contains("No such file"), "{err}");
}

#[test]
fn a_config_that_mosquitto_rejects_exits_with_mosquittos_exit_code() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("mosquitto.conf");
    let conf = path.to_str().unwrap();
    let (code, _, err) = run(&["-c", conf]);
    assert_eq!(code, Some(3));
    assert!(err.contains(&format!("\nError: Unable to open config file '{conf}'.\n")), "{err}");
    std::fs::write(&path, "allow_anonymous falst\n").unwrap();
    let (code, _, err) = run(&["-c", "the-last-one-counts.conf", "-c", conf]);
    let words = "\nError: Invalid allow_anonymous value (falst).\nError found at ";
    assert!(code == Some(3) && err.contains(words), "{err}");
    assert_eq!(run(&["-c", conf, "--test-config"]).0, Some(3));
    // Under the name `mosquitto`, the binary accepts Mosquitto's command line.
    let name = dir.path().join("mosquitto");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_mqtt-broker"), &name).unwrap();
    let code = |name: &std::path::Path, argument| {
        std::process::Command::new(name).arg(argument).output().unwrap().status.code()
    };
    assert_eq!(code(&name, "--unknown"), Some(3));
    assert_eq!(code(&name, "-h"), Some(0));
    assert_eq!(code(env!("CARGO_BIN_EXE_mqtt-broker").as_ref(), "--unknown"), Some(2));
}

#[test]
fn every_attempt_to_admit_anonymous_clients_leads_to_the_setting_that_does() {
    let mut broker = Standalone::new("");
    let open = std::fs::read_to_string(&broker.config).unwrap();
    let closed = open.replace("anonymous = true\n", "");
    let check = |text: &str| {
        std::fs::write(&broker.config, text).unwrap();
        run(&["check", "--config", broker.config.to_str().unwrap()]).2
    };
    for attempt in [
        closed.replace("[policy]\n", ""),
        closed.replace("[policy]\n", "[policy]\nallow_anonymous = true\n"),
        closed.replace("[policy]\n", "[policy]\ntrust_anonymous = true\n"),
        closed.clone() + "allow_anonymous = true\n",
        closed.clone() + "authentication = ['anonymous']\n",
    ] {
        let hint = check(&attempt);
        assert!(hint.contains("set anonymous = true in"), "{attempt}\n{hint}");
    }
    assert_eq!(check(&closed), "");
    assert_eq!(check(&open.replace("[policy]\n", "[policy]\ntrust_anonymous = true\n")), "");
    broker.listen(&["run", "--config", "broker.toml"]).unwrap();
    assert_eq!(Client::plain(broker.address).connect("pump", None, b""), 0);
}

#[test]
fn a_misplaced_broker_toml_gets_one_line_with_the_right_command() {
    let broker = Standalone::new("");
    let path = broker.config.to_str().unwrap();
    for arguments in [&["--config", path][..], &["--config-file", path], &["run", "-c", path]] {
        let (code, _, err) = run(arguments);
        assert_ne!(code, Some(0));
        assert!(err.contains("mqtt-broker run --config ") && err.lines().count() == 1, "{err}");
    }
}
