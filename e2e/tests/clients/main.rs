//! Interoperability tests with third-party clients. Paho (Python), Mosquitto's command-line
//! clients, rumqttc and raw packets run against three brokers on loopback, started by
//! `mqtt-operator local up` from the quickstart's manifests. MQTT.js and mosquitto_rr run against a
//! stand-alone broker, over TLS and secure WebSocket.

mod acl_edit;
mod alerts;
mod archives;
mod backup;
mod broken_link;
mod cluster;
mod connection_close;
mod dashboards;
mod device_benchmark;
mod examples;
mod external_users;
mod incremental_backups;
mod migration;
mod mosquitto_rr;
mod mqttjs;
mod plugin;
mod recreated_user;
mod release_compatibility;
mod restart;
mod rumqttc_checks;
mod rumqttc_client;
mod scale;
mod standalone;
mod storage_compatibility;
mod streams;

use std::sync::PoisonError;

use e2e::subprocess::{run, run_with_input};

use crate::cluster::{cluster, root};

fn paho(check: &str) {
    let Some(python) = test_kit::tool("python/bin/python") else { return };
    let cluster = cluster();
    let running = cluster.lock().unwrap_or_else(PoisonError::into_inner);
    let script = root().join("e2e/python/clients.py");
    let outcome = run_with_input(
        &python.to_string_lossy(),
        &[&script.to_string_lossy(), check],
        &running.settings.to_string(),
    );
    if let Err(error) = outcome {
        panic!("{error:#}\nlocal up printed:\n{}", running.up.printed());
    }
}

macro_rules! paho_checks {
    ($($check:ident),* $(,)?) => {
        $(#[test]
        fn $check() {
            paho(stringify!($check));
        })*
    };
}

paho_checks!(
    every_qos_in_both_versions,
    retained,
    wills,
    session_is_kept,
    one_connection_per_client_id,
    permissions,
    the_oldest_version,
);

/// The lines that `local up` prints work as pasted into a shell.
#[test]
fn printed_mosquitto_lines_work_as_pasted() {
    if !test_kit::has(&["mosquitto_pub", "mosquitto_sub"]) {
        return;
    }
    let cluster = cluster();
    let running = cluster.lock().unwrap_or_else(PoisonError::into_inner);
    let printed = running.up.printed();
    let line = |program: &str| {
        let found =
            printed.lines().find_map(|line| line.find(program).map(|at| line[at..].to_owned()));
        found.unwrap_or_else(|| panic!("no {program} line in:\n{printed}"))
    };
    let (publish, subscribe) = (line("mosquitto_pub "), line("mosquitto_sub "));
    let script = format!(
        "set -e\n{subscribe} -C 1 -W 20 > got & listener=$!\n\
         for i in $(seq 40); do {publish}; kill -0 $listener 2>/dev/null || break; sleep 0.25; done\n\
         wait $listener\ntest -s got\n"
    );
    let dir = tempfile::tempdir().expect("folder");
    let text = format!("cd {}\n{script}", dir.path().display());
    if let Err(error) = run("bash", &["-c", &text]) {
        panic!("{error:#}\n{printed}");
    }
}

#[test]
fn invalid_manifests_leak_no_secret_to_the_log_or_a_report() -> anyhow::Result<()> {
    tokio::runtime::Runtime::new()?.block_on(plugin::canary::invalid_manifests())
}
