//! `mqtt-bench devices`, with a small fleet.

use e2e::subprocess::run;

use crate::cluster::binaries;

#[test]
fn every_kind_of_row_delivers_all_messages_on_dunlin_and_mosquitto() {
    let Some(mosquitto) = test_kit::program("mosquitto") else { return };
    let rows =
        ["replicated-idle", "tls-acls-5k", "broadcast-10k", "durable-1k", "durable-reconnect"];
    let arguments = format!(
        "devices --devices 20 --rounds 1 --seconds 0.05 --brokers one,mosquitto --only {} --mosquitto",
        rows.join(",")
    );
    let mosquitto = mosquitto.to_string_lossy();
    let arguments = Vec::from_iter(arguments.split(' ').chain([&*mosquitto]));
    let table = run(&binaries().join("mqtt-bench").to_string_lossy(), &arguments).expect("a table");
    let complete = table.lines().filter(|line| line.ends_with("| 0 |"));
    assert_eq!(complete.count(), 2 * rows.len(), "{table}");
}
