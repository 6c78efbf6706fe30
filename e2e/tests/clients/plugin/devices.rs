//! Tests `devices`, `why device/NAME` and the example for alerts.

use std::sync::mpsc;

use anyhow::{Context, Result};
use e2e::local::LocalUp;
use serde_json::Value;
use test_servers::Web;

use super::{Ctl, WITHIN};
use crate::cluster::binaries;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples");

/// Starts a webhook, and returns it and the bodies that it receives.
fn webhook() -> (Web, mpsc::Receiver<Value>) {
    let (sender, bodies) = mpsc::sync_channel(16);
    let web = Web::start(move |request| {
        serde_json::from_str(&request.body).into_iter().for_each(|it| drop(sender.send(it)));
        (204, String::new())
    });
    (web, bodies)
}

#[tokio::test]
async fn the_alert_example_calls_its_webhook_and_why_follows_the_device() -> Result<()> {
    let (dir, (web, bodies)) = (tempfile::tempdir()?, webhook());
    let read = |name: &str| std::fs::read_to_string(format!("{EXAMPLES}/{name}.yaml"));
    let example = read("alerts/alerts")?
        .replace("https://alerts.example.com/devices", &web.url("/"))
        .replace("seconds: 300", "seconds: 2")
        .replace("replicas: 3", "replicas: 1");
    let (file, ctl) = (dir.path().join("all.yaml"), Ctl(dir.path().join("state")));
    std::fs::write(
        &file,
        [example, read("quickstart/users")?, read("quickstart/acl")?].join("---\n"),
    )?;
    let up = LocalUp::start(&binaries().join("mqtt-operator"), &file, &ctl.0)?;
    up.wait_ready(WITHIN.as_secs())?;

    // The plugin's own connections are not devices, but a username leads to the last one.
    ctl.says("publish -u pump-17 fleet/pump-18/telemetry/heat 1", 2, &[])?;
    let denied = ["not authorised to publish", "fleet/pump-18/telemetry/heat", "Next step"];
    ctl.soon_says("why device/pump-17", 1, &denied).await?;
    ctl.says("devices", 0, &["no devices found"])?;

    let next = || -> Result<String> {
        let body = bodies.recv_timeout(WITHIN).context("the webhook is called")?;
        Ok(["clientid", "alert", "status"].map(|it| body[it].as_str().unwrap_or("?")).join(" "))
    };
    ctl.says(
        "publish -u pump-17 --client-id pump-a --retain fleet/pump-17/telemetry/heat 1",
        0,
        &[],
    )?;
    assert_eq!(next()?, "pump-a offline firing");
    let _online = ctl.start("subscribe -u pump-17 --client-id pump-a fleet/pump-17/commands/+")?;
    assert_eq!(next()?, "pump-a offline resolved");
    ctl.soon_says("why device/pump-17", 0, &["pump-a", "has not published since it connected"])
        .await?;
    ctl.soon_says("devices --not-published-for 1s", 0, &["pump-a"]).await?;
    ctl.says("devices --not-seen-for 1d", 0, &["no devices found"]).map(drop)
}
