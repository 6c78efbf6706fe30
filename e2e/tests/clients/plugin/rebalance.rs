//! Tests manual `rebalance`, and automatic rebalancing after a drain and a scale-out.

use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use e2e::idle_clients::IdleClients;
use e2e::local::LocalUp;
use e2e::qos2_traffic::Exchange;
use tokio::sync::watch;

use super::{Ctl, WITHIN};
use crate::cluster::{quickstart, ready_in};
use crate::rumqttc_checks::Users;

/// Picks one of its brokers at random, as a Service does.
#[derive(Clone)]
struct Service(watch::Sender<Vec<SocketAddr>>);

impl Service {
    fn pick(&self) -> SocketAddr {
        let brokers = self.0.borrow();
        brokers[RandomState::new().hash_one(()) as usize % brokers.len()]
    }
}

/// Messages of QoS 2 between two durable sessions, and then 90 idle clients.
async fn clients(up: &LocalUp, service: &Service) -> Result<(Exchange, IdleClients)> {
    let pick = |service: Service| move |_| service.pick();
    let pause = std::time::Duration::from_millis(50);
    let exchange =
        Users::of(up)?.exchange(pick(service.clone()), pick(service.clone()), pause).await?;
    exchange.flowing(WITHIN).await?;
    let (room, service) = (up.certificate("control-room")?, service.clone());
    Ok((exchange, IdleClients::start(90, "localhost", &room, move || service.pick())?))
}

/// Waits until the operator has reported a balanced load `times` times, with all clients connected.
async fn evens_out(up: &LocalUp, ctl: &Ctl, crowd: &IdleClients, times: usize) -> Result<()> {
    up.until("the operator evens the load", WITHIN * 3, async || {
        ensure!(
            up.printed().matches("the load is balanced").count() >= times,
            "it has not said so"
        );
        crowd.spread(&ctl.says("rebalance --dry-run -o json", 0, &[])?).map(drop)
    })
    .await
}

async fn steps(up: &LocalUp) -> Result<()> {
    let (ctl, brokers) = (Ctl(up.state.clone()), up.endpoints("fleet")?);
    let service = Service(watch::Sender::new(brokers[..1].to_vec()));
    let (exchange, crowd) = clients(up, &service).await?;
    ctl.soon_says("rebalance --dry-run", 1, &["is uneven: fleet-0 has 92,"]).await?;
    ctl.says("rebalance --rate 0", 2, &["1..=100000"])?;
    ctl.says("rebalance", 1, &["30 clients were moved", "return to the same broker"])?;
    ctl.soon_says("audit", 0, &["began to move 30 clients from fleet-0"]).await?;
    service.0.send_replace(brokers);
    ctl.soon_says("rebalance", 0, &["the load is balanced"]).await?;
    exchange.flowing(WITHIN).await?;

    let told = || up.printed().matches("the load is balanced").count();
    ctl.says("drain fleet-1", 0, &[])?;
    ctl.says("rebalance", 2, &["fleet-1 is not accepting clients"])?;
    let before = told();
    ctl.says("drain fleet-1 --undo", 0, &[])?;
    evens_out(up, &ctl, &crowd, before + 1).await?;

    let (path, before) = (up.manifests.join("cluster.yaml"), told());
    std::fs::write(&path, std::fs::read_to_string(&path)?.replace("replicas: 3", "replicas: 4"))?;
    up.until("a fourth broker has a port", WITHIN, async || {
        service.0.send_replace(up.endpoints("fleet")?);
        ensure!(service.0.borrow().len() == 4, "there are three");
        Ok(())
    })
    .await?;
    evens_out(up, &ctl, &crowd, before + 1).await?;
    exchange.flowing(WITHIN).await?;
    exchange.stop().await
}

#[test]
fn manual_and_automatic_rebalancing_even_out_the_load_and_each_message_arrives_once() -> Result<()>
{
    let dir = tempfile::tempdir()?;
    let manifests = quickstart(dir.path())?;
    let path = manifests.join("cluster.yaml");
    let spec = "replicas: 3\n  rollout: {minimumStable: 0s}";
    std::fs::write(&path, std::fs::read_to_string(&path)?.replace("replicas: 3", spec))?;
    let up = ready_in(dir.path(), &manifests)?;
    tokio::runtime::Runtime::new()?.block_on(steps(&up))
}
