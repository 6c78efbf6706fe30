//! The examples that run with one command.

use std::process::Command;

use crate::cluster::{binaries, root, turn};

/// The example prints these texts in this order, and leaves no file behind.
fn assert_prints(example: &str, programs: &[&str], texts: &[&str]) {
    if !test_kit::has(programs) {
        return;
    }
    let _turn = turn();
    let folder = tempfile::tempdir().expect("folder");
    let script = root().join(format!("examples/{example}/run.sh"));
    let output =
        Command::new(script).arg(binaries()).env("TMPDIR", folder.path()).output().expect("bash");
    let [printed, errors] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let found = texts.iter().try_fold(&*printed, |rest, text| Some(rest.split_once(text)?.1));
    assert!(output.status.success() && found.is_some(), "{printed}\n{errors}");
    assert_eq!(folder.path().read_dir().expect("folder").count(), 0);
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
