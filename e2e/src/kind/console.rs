//! Scenarios for `kubectl mqtt console` and `spec.console`. `kubectl-mqtt` must be on the PATH.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use test_kit::{Process, within};

use super::cluster::{Cluster, NAME};
use crate::console_client::Browser;
use crate::subprocess::{eventually, run};
use crate::tunnel::{Credentials, Tunnel};

const WITHIN: Duration = Duration::from_secs(90);

/// The plugin's proxy, and a browser that has logged in there.
pub(super) struct Proxy {
    browser: Browser,
    _process: Process,
    _log: tempfile::NamedTempFile,
}

impl Proxy {
    pub(super) fn open(cluster: &Cluster) -> Result<Self> {
        let (log, mut command) = (tempfile::NamedTempFile::new()?, Command::new("kubectl-mqtt"));
        command.args(["-n", &cluster.namespace, "console", "--no-browser"]);
        let mut process = Process::logged(&mut command, log.path())?;
        let link = |process: &Process| Browser::with_link(&process.printed());
        let mut browser = process.until(within(WITHIN), "a link", link)?;
        let page = browser.ask("GET", "", "")?;
        ensure!(page.status() == 200 && page.text().contains("<title"), "{}", page.text());
        let caller = browser.log_in()?;
        ensure!(caller["role"] == "administrator", "{caller}");
        Ok(Self { browser, _process: process, _log: log })
    }

    /// The overview has the operator's diagnosis, also from a pod that is newer than the proxy.
    pub(super) async fn shows_the_diagnosis(&self) -> Result<()> {
        eventually("the operator's diagnosis", WITHIN, async || {
            let overview = self.browser.read("v1/overview")?;
            ensure!(overview["diagnosis"].is_object(), "{overview}");
            Ok(())
        })
        .await
    }
}

/// A printed link logs in at the Service of `spec.console`, which has a certificate for its name.
pub(super) async fn is_exposed(cluster: &Cluster) -> Result<()> {
    let printed = run("kubectl", &["mqtt", "-n", &cluster.namespace, "console", "--print"])?;
    let host = format!("{NAME}-console.{}.svc", cluster.namespace);
    ensure!(printed.starts_with(&format!("https://{host}:8445/#/login")), "{printed}");
    let ca = cluster.secret(&format!("{NAME}-ca-bundle"), "ca.crt")?;
    let forward = cluster.forward_to(&format!("service/{NAME}-console"), 8445)?;
    let trust = Credentials { ca, certificate: None };
    let tunnel = Tunnel::open(forward.address(), &host, &trust).await?;
    let mut browser = Browser::with_link(&printed)?;
    browser.port = tunnel.port;
    let caller = browser.log_in()?;
    ensure!(caller["role"] == "administrator", "{caller}");
    Ok(())
}
