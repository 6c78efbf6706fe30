//! Tests MQTT.js over TLS and secure WebSocket, with MQTT 3.1.1 and 5.0.

use e2e::subprocess::run_with_input;
use serde_json::json;

use crate::cluster::root;
use crate::standalone::Standalone;

fn mqttjs(check: &str) {
    let (Some(_), Some(module)) = (test_kit::program("node"), test_kit::tool("node")) else {
        return;
    };
    let broker = Standalone::start().expect("a broker");
    let mut settings = broker.settings();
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
    refusals,
    stream_replay,
);
