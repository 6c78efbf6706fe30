//! Tests `console` and `trace`, and the console in local mode.

use anyhow::{Context as _, Result, ensure};
use e2e::console_client::Browser;
use e2e::local::LocalUp;
use e2e::subprocess::eventually;
use serde_json::Value;
use test_kit::DEADLINE;

use super::{Ctl, WITHIN, check};
use crate::cluster::{quickstart, ready_in};

#[test]
fn the_console_opens_by_link_and_by_proxy_and_outlives_a_broker() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let up = ready_in(dir.path(), &quickstart(dir.path())?)?;
    let ctl = Ctl(up.state.clone());
    tokio::runtime::Runtime::new()?.block_on(async {
        links(&ctl, &up).await?;
        proxy(&ctl, &up).await
    })
}

async fn links(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let link = async || {
        let printed = up.printed();
        Browser::with_link(
            printed.lines().find(|it| it.starts_with("  console ")).context("a line")?,
        )
    };
    let mut first = eventually("the line console", WITHIN, link).await?;
    ensure!(first.log_in()?["role"] == "administrator");
    let printed = ctl.soon_says("console --print --role viewer", 0, &[]).await?;
    ensure!(Browser::with_link(&printed)?.log_in()?["role"] == "viewer");
    let status = &up.get("mqttcluster", "fleet")?["status"];
    ensure!(status["consoleURLs"].as_array().map(Vec::len) == Some(3), "{status}");

    std::fs::write(up.manifests.join("broken.yaml"), "kind: [")?;
    up.until("the overview names the file", WITHIN, async || {
        let overview = first.read("v1/overview")?;
        ensure!(overview["diagnosis"].to_string().contains("broken.yaml"), "{overview}");
        Ok(())
    })
    .await
}

async fn proxy(ctl: &Ctl, up: &LocalUp) -> Result<()> {
    let proxy = ctl.start("console --no-browser")?;
    proxy.prints("works once").await?;
    let mut browser = Browser::with_link(&proxy.process.printed())?;
    let mut stranger = browser.clone();
    ensure!(browser.ask("GET", "", "")?.text().contains("<title"), "the page needs no login");
    ensure!(browser.log_in()?["name"] == "mqtt-operator");
    ensure!(stranger.log_in().is_err(), "the link was spent");
    ensure!(stranger.ask("GET", "v1/whoami", "")?.status() == 401);
    ensure!(browser.ask("POST", "v1/all/clients/list", "{}")?.status() == 200);

    // The operator would start the broker again.
    let dying = browser.read("v1/status")?["name"].as_str().context("a name")?.to_owned();
    std::fs::write(up.state.join(format!("clusters/fleet/{dying}.toml")), "no TOML")?;
    let printed = up.printed();
    let (_, rest) =
        printed.rsplit_once(&format!("{dying}: started, process ")).context("a start")?;
    test_kit::signal("KILL", rest.split(',').next().context("a process")?);
    up.until("the broker is dead", WITHIN, async || {
        ensure!(up.printed().contains(&format!("{dying}: was terminated by signal 9")));
        Ok(())
    })
    .await?;
    ensure!(browser.read("v1/status")?["name"] != dying, "the first request gets through");

    ensure!(browser.ask("POST", "v1/logout", "{}")?.status() == 200);
    ensure!(browser.ask("GET", "v1/whoami", "")?.status() == 401);
    Browser::with_link(&proxy.process.printed())?.log_in().map(drop)
}

#[test]
fn a_trace_shows_the_reason_and_device_text_cannot_control_the_terminal() -> Result<()> {
    check(async |ctl, _| {
        ctl.says("trace", 2, &["--client"])?;
        ctl.says("trace --topic a/#/b", 2, &["error: "])?;
        let text = ctl.start("trace --topic fleet/+/telemetry/traced --payloads")?;
        let mut json = ctl.start("trace --client traced -C 1 -o json")?;
        text.prints("tracing").await?;
        json.prints("tracing").await?;
        let publish = "publish -u pump-17 -i traced";
        eventually("both verdicts", WITHIN, async || {
            ctl.says(&format!("{publish} fleet/pump-17/telemetry/traced a\u{1b}[2J"), 0, &[])?;
            ctl.says(&format!("{publish} fleet/pump-18/telemetry/traced b"), 2, &[])?;
            let printed = text.process.printed();
            let parts = ["traced in  PUBLISH fleet/pump-17/", "ALLOWED", "a\\u{1b}[2J", "REFUSED"];
            ensure!(parts.iter().all(|part| printed.contains(part)), "{printed}");
            ensure!(!printed.contains('\u{1b}'), "{printed:?}");
            Ok(())
        })
        .await?;
        ensure!(json.process.ended_within(DEADLINE)?.success());
        let printed = json.process.printed();
        let lines = printed.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let clients: Vec<Value> = lines.map(|event| event["client_id"].clone()).collect();
        ensure!(clients == ["traced"], "{printed}");
        Ok(())
    })
}
