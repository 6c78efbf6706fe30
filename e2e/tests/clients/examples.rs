//! Runs the single-command examples.

use std::process::Command;

use anyhow::{Result, ensure};
use e2e::console_client::Browser;
use test_kit::http::{Http, connect_tcp};
use test_kit::{DEADLINE, Launcher, Process, within};

use crate::cluster::{binaries, root, turn};

/// The example prints these texts in this order, and leaves no file behind.
fn assert_prints(example: &str, programs: &[&str], texts: &[&str]) {
    if !test_kit::has(programs) {
        return;
    }
    let _turn = turn();
    let dir = tempfile::tempdir().expect("folder");
    let script = root().join(format!("examples/{example}/run.sh"));
    let output =
        Command::new(script).arg(binaries()).env("TMPDIR", dir.path()).output().expect("bash");
    let [printed, errors] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let found = texts.iter().try_fold(&*printed, |rest, text| Some(rest.split_once(text)?.1));
    assert!(output.status.success() && found.is_some(), "{printed}\n{errors}");
    assert_eq!(dir.path().read_dir().expect("folder").count(), 0);
}

#[test]
fn the_pipeline_shows_its_rows_after_an_outage_of_postgresql() {
    assert_prints("pipeline", &["initdb", "psql"], &["starts again", "63.5 |", "71.5 |", "88.5 |"]);
}

#[test]
fn the_bridge_carries_both_ways_and_through_an_outage_of_mosquitto() {
    assert_prints(
        "bridge",
        &["mosquitto", "mosquitto_pub"],
        &[
            "headquarters receives plant-7/telemetry/pump-1 21.5",
            "plant receives commands/pump-1 stop",
            "headquarters receives plant-7/telemetry/pump-2 63.5",
        ],
    );
}

#[test]
fn the_migration_keeps_the_passwords_and_the_acls_of_emqx() {
    let texts = [
        "dashboard logs in with its old password",
        "A wrong password is rejected",
        "dashboard receives plant/pump-1/pressure 4.2",
        "and the denied one did not",
    ];
    assert_prints("migration", &["mosquitto_pub", "mosquitto_sub"], &texts);
}

#[test]
fn the_schemas_refuse_bad_messages_turn_protobuf_into_json_and_refuse_a_breaking_version() {
    assert_prints(
        "schemas",
        &[],
        &[
            "schema telemetry: temperature",
            r#"receives devices/pump-1/telemetry {"temperature": 21.5}"#,
            "schema flow: ",
            r#""litres":42"#,
            "version 2 is not backward compatible with version 1",
        ],
    );
}

#[test]
fn the_stream_example_accepts_http_publishes_replays_and_rewinds_its_group() {
    let all = "line/1/temp 21.5\nline/1/count 7\nline/2/temp 63.5\n";
    let replay = "line/1/temp 21.5\nline/2/temp 63.5\n";
    let texts = ["63.5: 200", replay, "error: ", all, "#\nline/2/count 8\n", "lag of 4", all];
    assert_prints("stream", &["curl"], &texts);
}

#[test]
fn the_standalone_stream_example_replays_http_publishes() -> Result<()> {
    if !test_kit::has(&["mosquitto_sub"]) {
        return Ok(());
    }
    let mut broker = Launcher::new(binaries().join("mqtt-broker"));
    let (port, web) = (broker.address.port(), test_kit::free_address());
    let text = std::fs::read_to_string(root().join("examples/stream/broker.toml"))?
        .replace("= 1883", &format!("= {port}"))
        .replace("= 8080", &format!("= {}", web.port()));
    broker.write("broker.toml", &text);
    broker.listen(&["run", "--config", "broker.toml"])?.until(
        within(DEADLINE),
        "it takes a message",
        |_| {
            let http = Http::over(connect_tcp(web, DEADLINE)?);
            let answer = http.call("POST", "/topics/line/1/temp?qos=1", "21.5")?;
            ensure!(answer.0 == 200, "{answer:?}");
            Ok(())
        },
    )?;
    let line = format!("-h 127.0.0.1 -p {port} -C 1 -W 30 -v -t $stream/plant/@first/#");
    let printed = e2e::subprocess::run("mosquitto_sub", &Vec::from_iter(line.split(' ')))?;
    ensure!(printed.trim() == "line/1/temp 21.5", "{printed}");
    Ok(())
}

#[test]
fn the_extension_turns_frames_into_json_refuses_a_damaged_one_and_takes_a_new_setting() {
    let texts = [
        r#"receives plant/sensor-7/values {"celsius":21.5,"humidity":40,"millivolts":3300}"#,
        "extension frames: the checksum is wrong",
        r#"receives plant/sensor-7/values {"fahrenheit":70.7,"#,
        "Running",
    ];
    if test_kit::has_rust_for_wasm() {
        assert_prints("extension", &[], &texts);
    }
}

#[test]
fn the_fleet_example_connects_appears_in_the_console_and_stops() -> Result<()> {
    let _turn = turn();
    let (dir, log) = (tempfile::tempdir()?, tempfile::NamedTempFile::new()?);
    let mut command = Command::new(root().join("examples/fleet/run.sh"));
    command.arg(binaries()).arg(format!("--listener-port-base={}", test_kit::free_ports(8)));
    let mut fleet =
        Process::logged(command.env("TMPDIR", dir.path()), log.path())?.ending_in_order();
    // The operator first generates credentials for 264 users, which can take a minute under load.
    let wait = within(6 * DEADLINE).every(std::time::Duration::from_millis(500));
    let mut browser = fleet.until(wait, "a link", |fleet| Browser::with_link(&fleet.printed()))?;
    browser.log_in()?;
    for (path, body, part) in [
        ("v1/all/clients/list", r#"{"search": "gateway-porto-03"}"#, "gateway-porto-03"),
        ("v1/clients/events", r#"{"only_refused": true}"#, "charger-leeds-09"),
        ("v1/dead-letters/list", r#"{"name": "too-warm"}"#, "fridge-porto-02"),
    ] {
        fleet.until(wait, part, |_| {
            let text = browser.ask("POST", path, body)?.text();
            ensure!(text.contains(part), "{text}");
            Ok(())
        })?;
    }
    drop(fleet);
    ensure!(dir.path().read_dir()?.count() == 0, "it leaves no file behind");
    Ok(())
}
