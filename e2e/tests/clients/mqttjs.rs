//! Tests MQTT.js over TLS and secure WebSocket, with MQTT 3.1.1 and 5.0.

use std::path::{Path, PathBuf};

use e2e::subprocess::run_with_input;
use serde_json::{Value, json};

use crate::cluster::{quickstart, ready_in, root};
use crate::standalone::Standalone;

/// The directory that MQTT.js is installed in.
fn module() -> Option<PathBuf> {
    test_kit::program("node").and(test_kit::tool("node"))
}

fn mqttjs(check: &str) {
    let Some(module) = module() else { return };
    let broker = Standalone::start().expect("a broker");
    run_script(&module, check, broker.settings());
}

fn run_script(module: &Path, check: &str, mut settings: Value) {
    settings["module"] = json!(module);
    let script = root().join("e2e/node/clients.mjs");
    let script = script.to_string_lossy();
    run_with_input("node", &[&script, check], &settings.to_string()).expect("the client succeeds");
}

macro_rules! checks {
    ($($check:ident),* $(,)?) => {
        $(#[test]
        fn $check() {
            mqttjs(stringify!($check));
        })*
    };
}

checks!(
    every_qos,
    retained,
    will,
    session_resumption,
    topic_alias,
    subscription_identifiers,
    shared_subscription,
    burst,
    refusals,
    stream_replay,
);

#[test]
fn clients_with_default_settings_return_after_a_short_loss_of_quorum() -> anyhow::Result<()> {
    let Some(module) = module() else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    let up = ready_in(dir.path(), &quickstart(dir.path())?)?;
    let ca = dir.path().join("ca.crt");
    std::fs::write(&ca, up.secret("fleet-ca-bundle", "ca.crt")?)?;
    let mut brokers = Vec::new();
    for thread in std::fs::read_dir(format!("/proc/{}/task", up.pid()))? {
        let children = std::fs::read_to_string(thread?.path().join("children")).unwrap_or_default();
        brokers.extend(children.split_whitespace().filter_map(|pid| pid.parse::<u32>().ok()));
    }
    assert_eq!(brokers.len(), 3);
    let urls =
        up.endpoints("fleet")?.into_iter().map(|it| format!("mqtts://localhost:{}", it.port()));
    let password = up.password("pump-17")?;
    let settings = json!({
    "urls": Vec::from_iter(urls),
    "ca": ca,
    "username": "pump-17",
    "password": password,
    "paused": brokers[1..],
    });
    run_script(&module, "lost_quorum", settings);
    Ok(())
}
