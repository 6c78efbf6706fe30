//! `mqtt-broker-fleet`: the broker, with a fleet of clients in its own memory. Only benchmarks use it.
//!
//! It takes the arguments of `mqtt-broker run`. `DUNLIN_FLEET` describes the [fleet](plan::Plan).

mod device;
mod plan;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use broker::args::{Args, Command, RunArgs};
use broker::listener::{Clients, Entrance};
use broker_process::telemetry;
use clap::Parser as _;
use tokio::sync::{Semaphore, mpsc};

use device::{Device, Fleet};
use plan::Plan;

/// The same as the broker's, so that memory is comparable.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Devices that have begun to connect and aren't subscribed yet.
const IN_FLIGHT_MAX: usize = 1_024;

/// The least time that a closed device waits before it connects again.
const RETURN_PAUSE: Duration = Duration::from_millis(200);

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let args = match args.command {
        Some(Command::Run(args)) => args,
        None => RunArgs { mosquitto: args.mosquitto, ..RunArgs::default() },
        Some(_) => anyhow::bail!("this program only runs a broker; use mqtt-broker for the rest"),
    };
    let plan = std::env::var("DUNLIN_FLEET").context("set DUNLIN_FLEET, such as count=1000")?;
    let plan = Plan::parse(&plan).context("DUNLIN_FLEET")?;
    if args.exit_when_stdin_closes {
        broker::shutdown::stop_when_stdin_closes()?;
    }
    let clients: Clients = Box::new(|entrance| Box::pin(connect(plan, entrance)));
    let result = broker::run::run_with_clients(&args, env!("CARGO_PKG_VERSION"), Some(clients));
    telemetry::finish();
    Ok(result?)
}

/// Connects every device, and each one again after it was closed.
async fn connect(plan: Plan, mut entrance: Entrance) {
    // It holds each device at most once.
    let (closed, mut returning) = mpsc::channel(plan.count.max(1) as usize);
    let mut due: Vec<u32> = (0..plan.count).collect();
    let fleet = Arc::new(Fleet { plan, in_flight: Semaphore::new(IN_FLIGHT_MAX), closed });
    loop {
        for number in std::mem::take(&mut due) {
            let Ok(permit) = fleet.in_flight.acquire().await else { return };
            permit.forget();
            entrance.enter(Box::new(Device::new(Arc::clone(&fleet), number))).await;
        }
        returning.recv_many(&mut due, usize::MAX).await;
        tokio::time::sleep(RETURN_PAUSE).await;
    }
}
