//! Scenario: a sink, a rule and a bridge. PostgreSQL runs on the host, and the bridge connects to
//! the cluster's own listener, so each message produces two rows.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use test_servers::{DATABASE, PASSWORD, Postgres, USER, manifest, watched_secret};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::cluster::{Cluster, NAME};
use super::faults::leader;
use super::traffic::Traffic;
use super::upgrade::listener;
use crate::subprocess::{eventually, run};

const WITHIN: Duration = Duration::from_secs(120);
/// The topic of [`Traffic`]'s numbers, and the one that the bridge gives them.
const TOPICS: [&str; 2] = ["fleet/pump-17/telemetry/count", "fleet/pump-17/telemetry/bridged"];

/// They start without a restart, and lose nothing when the password changes or a pod is deleted.
pub(super) async fn lose_nothing(cluster: &Cluster) -> Result<()> {
    let postgres = Postgres::start().context("this scenario needs PostgreSQL on this machine")?;
    postgres.sql("CREATE TABLE numbers (id bigint PRIMARY KEY, topic text, number bigint)");
    let (database, _relay) = relay(postgres.server.address()).await?;
    let address = listener(cluster).await?;
    cluster.wait_all_ready(WITHIN).await?;
    let (before, started) = (processes(cluster)?, Instant::now());
    apply(cluster, database)?;
    until_ready(cluster).await?;
    println!("     figure: the first integrations are Ready after {:.1?}", started.elapsed());
    let traffic = Traffic::start(cluster, address).await?;
    until_rows(&postgres, traffic.acknowledged()).await?;

    postgres.sql(&format!(
        "ALTER USER {USER} PASSWORD 'second';
         SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{USER}'"
    ));
    cluster.wait_for("mqttrule", "numbers", "Connected", "False", WITHIN).await?;
    let started = Instant::now();
    cluster.patch("secret", "numbers-db", &json!({"stringData": {"password": "second"}}))?;
    until_rows(&postgres, traffic.acknowledged()).await?;
    println!("     figure: a new password is in use after {:.1?}", started.elapsed());
    ensure!(processes(cluster)? == before, "a broker was restarted");

    let victim = leader(cluster)?;
    cluster.kubectl(&["delete", "pod", &victim, "--grace-period=1"])?;
    eventually("the new pod is ready", WITHIN, async || {
        cluster.kubectl(&["wait", "--for=condition=Ready", "pod", &victim, "--timeout=5s"])
    })
    .await?;
    traffic.flowing(WITHIN).await?;
    let acknowledged = traffic.acknowledged();
    traffic.stop().await?;
    until_rows(&postgres, acknowledged).await?;
    until_ready(cluster).await?;
    print!("{}", cluster.kubectl(&["get", "mqs,mqr,mqb"])?);
    cluster.kubectl(&["delete", "mqr,mqb,mqs", "numbers"])?;
    cluster.kubectl(&["delete", "secret", "numbers-db", "numbers-bridge"])?;
    cluster.wait_all_ready(WITHIN).await
}

fn apply(cluster: &Cluster, database: SocketAddr) -> Result<()> {
    let (credentials, login) = cluster.credentials("pump-17")?;
    let (username, password) = login.context("pump-17 has no password")?;
    let (ca, home) = (String::from_utf8(credentials.ca)?, json!({"name": NAME}));
    let [direct, bridged] = TOPICS;
    let sink = json!({"clusterRef": home, "postgresql": {
        "address": database.to_string(), "database": DATABASE,
        "credentialsSecretRef": {"name": "numbers-db"}, "tls": {"mode": "Require"}}});
    let insert = "INSERT INTO numbers VALUES (${id}, ${topic}, ${number}) ON CONFLICT DO NOTHING";
    let rule = json!({"clusterRef": home,
        "sql": format!("SELECT topic, int(payload) AS number FROM {direct:?}, {bridged:?}"),
        "actions": [{"sink": {"name": "numbers", "statement": insert}}]});
    let bridge = json!({"clusterRef": home,
        "remote": {"address": format!("mqtts://{NAME}-tls.{}.svc", cluster.namespace),
            "cleanStart": true, "credentialsSecretRef": {"name": "numbers-bridge"}},
        "topics": [{"filter": "", "localPrefix": direct, "remotePrefix": bridged}]});
    let items = [
        watched_secret("numbers-db", json!({"username": USER, "password": PASSWORD})),
        watched_secret(
            "numbers-bridge",
            json!({"username": username, "password": password, "ca.crt": ca}),
        ),
        manifest("MqttSink", "numbers", sink),
        manifest("MqttRule", "numbers", rule),
        manifest("MqttBridge", "numbers", bridge),
    ];
    cluster.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?;
    Ok(())
}

async fn until_ready(cluster: &Cluster) -> Result<()> {
    for kind in ["mqttsink", "mqttrule", "mqttbridge"] {
        cluster.wait(kind, "numbers", "Ready", WITHIN).await?;
    }
    Ok(())
}

/// Waits until both topics have every number up to `last`.
async fn until_rows(postgres: &Postgres, last: u64) -> Result<()> {
    eventually("every acknowledged message has its rows", WITHIN, async || {
        for topic in TOPICS {
            let count = postgres.sql(&format!(
                "SELECT count(DISTINCT number) FROM numbers
                 WHERE topic = '{topic}' AND number BETWEEN 1 AND {last}"
            ));
            ensure!(count.trim() == last.to_string(), "{topic} has {} of {last}", count.trim());
        }
        Ok(())
    })
    .await
}

/// A text that changes when a broker restarts.
fn processes(cluster: &Cluster) -> Result<String> {
    let containers = "jsonpath={.items[*].status.containerStatuses[*].containerID}";
    cluster.kubectl(&["get", "pods", "-l", "app.kubernetes.io/name=mqtt-broker", "-o", containers])
}

/// Lets pods reach a loopback server through the host's address in kind's network.
async fn relay(server: String) -> Result<(SocketAddr, JoinSet<()>)> {
    let format = "{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}";
    let gateway = run("docker", &["inspect", "-f", format, "dunlin-control-plane"])?;
    let listener = TcpListener::bind((gateway.trim().parse::<Ipv4Addr>()?, 0)).await?;
    let (address, mut task) = (listener.local_addr()?, JoinSet::new());
    task.spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            if let Ok(mut far) = TcpStream::connect(&server).await {
                tokio::spawn(
                    async move { tokio::io::copy_bidirectional(&mut near, &mut far).await },
                );
            }
        }
    });
    Ok((address, task))
}
