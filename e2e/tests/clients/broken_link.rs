//! Tests a link between two brokers that stays down.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::peer_proxies::PeerProxies;
use test_kit::within;

use crate::cluster::{binaries, quickstart, wait_until_ready};

#[test]
fn a_link_that_stays_down_fences_one_side_and_a_condition_names_it_until_it_is_back() -> Result<()>
{
    let dir = tempfile::tempdir()?;
    let (manifests, state) = (quickstart(dir.path())?, dir.path().join("state"));
    let (up, proxies) = PeerProxies::start(&binaries(), &manifests, &state, "fleet")?;
    wait_until_ready(&up)?;
    let expect = |ready: &str, reason: &str| {
        within(Duration::from_secs(90)).until(reason, || {
            let status = &up.get("mqttcluster", "fleet")?["status"];
            let mut conditions = status["conditions"].as_array().into_iter().flatten();
            let links =
                conditions.find(|it| it["type"] == "LinksStable").context("no condition")?;
            ensure!(links["reason"] == reason && status["readyBrokers"] == ready, "{status}");
            Ok(links["message"].to_string())
        })
    };
    // The first broker has bootstrapped the cluster, so these are usually the followers.
    proxies.between(1, 2).iter().for_each(|proxy| proxy.cut());
    let message = expect("2/3", "LinkDown")?;
    ensure!(message.contains("fleet-1 to fleet-2") && !message.contains("fleet-0"), "{message}");
    proxies.between(1, 2).iter().for_each(|proxy| proxy.heal());
    expect("3/3", "NoneCloses").map(drop)
}
