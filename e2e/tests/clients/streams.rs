//! Tests that third-party clients replay a stream and continue with live messages, over MQTT 3.1.1
//! and 5.0. MQTT.js is covered by its own tests.

use anyhow::Result;
use e2e::subprocess::{run, run_with_input};
use e2e::tunnel::Credentials;
use serde_json::json;

use crate::cluster::root;
use crate::rumqttc_client::{Client, Options, Version};
use crate::standalone::Standalone;

#[test]
fn mosquitto_sub_replays_a_stream() -> Result<()> {
    if !test_kit::has(&["mosquitto_pub", "mosquitto_sub"]) {
        return Ok(());
    }
    let broker = Standalone::start()?;
    let (port, ca) = (broker.mqtts, broker.file("tls.crt"));
    for version in ["mqttv311", "mqttv5"] {
        let account = format!("-V {version} -h localhost -p {port} --cafile {ca} -u bob -P bob");
        let topic = format!("own/{version}/kept");
        let publish = format!("mosquitto_pub {account} -q 1 -t {topic} -m");
        let script = format!(
            "{publish} past\n\
             mosquitto_sub {account} -t '$stream/plant/@first/{topic}' -v -C 2 -W 60 |\n\
             {{ read -r first; echo \"$first\"; {publish} live; cat; }}"
        );
        assert_eq!(run("bash", &["-c", &script])?.trim(), format!("{topic} past\n{topic} live"));
    }
    Ok(())
}

#[test]
fn paho_replays_a_stream_and_a_callback_for_its_filter_needs_wrap() -> Result<()> {
    let Some(python) = test_kit::tool("python/bin/python") else { return Ok(()) };
    let (broker, script) = (Standalone::start()?, root().join("e2e/python/clients.py"));
    let mut settings = broker.settings();
    settings["host"] = json!("localhost");
    settings["ports"] = json!([broker.mqtts]);
    let (python, script) = (python.to_string_lossy(), script.to_string_lossy());
    run_with_input(&python, &[&script, "stream_replay"], &settings.to_string()).map(drop)
}

#[tokio::test]
async fn rumqttc_replays_a_stream() -> Result<()> {
    let broker = Standalone::start()?;
    let credentials = Credentials { ca: std::fs::read(broker.file("tls.crt"))?, certificate: None };
    for version in [Version::V311, Version::V5] {
        let (topic, login) = (format!("own/{version:?}/kept"), Some(("bob", "bob")));
        let options = Options { version, client_id: "a", login, keeps_session: false, will: None };
        let address = ([127, 0, 0, 1], broker.mqtts).into();
        let mut client = Client::connect(address, &credentials, options).await?;
        client.publish(&topic, "past", 1, false).await?;
        assert!(client.subscribe(&format!("$stream/plant/@first/{topic}"), 1).await?);
        client.publish(&topic, "live", 1, false).await?;
        assert_eq!(client.payloads(2).await?, ["past", "live"]);
    }
    Ok(())
}
