//! Scenario: the stream of `examples/stream`, before and after a pod is killed.

use std::time::Duration;

use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use test_kit::certificates::tls_client;
use test_kit::http::{Http, connect_tcp};

use super::cluster::Cluster;
use super::plugin::says;
use crate::device::ANSWER_WITHIN;
use crate::subprocess::eventually;

/// The port of the cluster's listener `web`.
pub(super) const WEB_PORT: u16 = 8444;
/// Another scenario may restart the operator meanwhile.
const WITHIN: Duration = Duration::from_secs(90);
const MANIFESTS: [&str; 2] = [
    include_str!("../../../examples/stream/rights.yaml"),
    include_str!("../../../examples/stream/stream.yaml"),
];
const REPLAY: &str = "$stream/plant/@first/line/#";
const GROUP: &str = "$share/billing/$stream/plant/line/#";
const MESSAGES: &str = "line/1 one\nline/1 two\nline/1 three";

/// Publishes over HTTPS to the cluster `name`, and consumes the messages with its group.
pub(super) async fn fill(cluster: &Cluster, name: &str) -> Result<()> {
    cluster.apply(&MANIFESTS.join("---\n").replace("name: fleet", &format!("name: {name}")))?;
    for user in ["gateway", "backend"] {
        cluster.wait("mqttuser", user, "Ready", WITHIN).await?;
        cluster.wait("mqttacl", user, "Ready", WITHIN).await?;
    }
    cluster.wait("mqttstream", "plant", "Ready", WITHIN).await?;
    eventually("the requests are taken", WITHIN, async || post(cluster, name)).await?;
    receives(cluster, "backend", GROUP)?;
    let denied = receives(cluster, "gateway", REPLAY).map_err(|error| format!("{error:#}"));
    ensure!(denied.as_ref().is_err_and(|said| said.contains("0x87")), "without Replay: {denied:?}");
    Ok(())
}

/// The new pod of `broker` replays them, and the group has kept its position until it is rewound.
pub(super) async fn read_again(cluster: &Cluster, broker: &str) -> Result<()> {
    let there = format!("--broker {broker} {REPLAY}");
    eventually("the new pod replays", WITHIN, async || receives(cluster, "backend", &there))
        .await?;
    eventually("the status counts", WITHIN, async || {
        let status = &cluster.get("mqttstream", "plant")?["status"];
        ensure!(status["messages"] == 3 && status["groups"][0]["lag"] == 0, "{status}");
        Ok(())
    })
    .await?;
    says(cluster, "stream read plant --start -1h", &["line/1 one", "line/1 three"])?;
    let rewind = async || says(cluster, "stream rewind plant billing --to first", &["lag of 3"]);
    eventually("the group is rewound", WITHIN, rewind).await?;
    receives(cluster, "backend", GROUP)
}

/// Idempotency keys make retries safe.
fn post(cluster: &Cluster, name: &str) -> Result<()> {
    let tls = tls_client(&cluster.secret("gateway-mqtt", "ca.crt")?, None)?;
    let login = [b"gateway:".to_vec(), cluster.secret("gateway-mqtt", "password")?].concat();
    let host = format!("{name}-web.{}.svc", cluster.namespace);
    for payload in ["one", "two", "two", "three"] {
        // kubectl ends a port-forward when one of its connections is reset.
        let forward = cluster.forward_to(&format!("service/{name}-web"), WEB_PORT)?;
        let answer = Http::secure(connect_tcp(forward.address(), ANSWER_WITHIN)?, &host, &tls)?
            .with_header("authorization", &format!("Basic {}", BASE64_STANDARD.encode(&login)))
            .with_header("idempotency-key", payload)
            .ask("POST", "/topics/line/1?qos=1", payload.as_bytes())?;
        ensure!(answer.status() == 200, "{}{}", answer.head, answer.text());
    }
    Ok(())
}

fn receives(cluster: &Cluster, user: &str, what: &str) -> Result<()> {
    says(cluster, &format!("subscribe -u {user} -C 3 --timeout 20s {what}"), &[MESSAGES])
}
