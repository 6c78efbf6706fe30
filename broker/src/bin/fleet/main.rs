//! `mqtt-broker-fleet`: the broker, with a fleet of clients in its own memory. Only benchmarks use it.
//!
//! It takes the arguments of `mqtt-broker run`. `DUNLIN_FLEET` describes the [fleet](plan::Plan).
//! Without it, each line of standard input adds a fleet, and the end of the input ends the process.

mod device;
mod plan;

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use anyhow::Context as _;
use broker::args::{Args, Command, RunArgs};
use broker::listener::{Clients, MemoryListener};
use broker_process::logging;
use clap::Parser as _;
use tokio::sync::{Mutex, Semaphore, mpsc};

use device::{Device, Fleet};
use plan::Plan;

/// The same as the broker's, so that memory is comparable.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Devices that have begun to connect and aren't subscribed yet.
const IN_FLIGHT_MAX: usize = 1_024;

/// Minimum reconnect delay.
const RETURN_PAUSE: Duration = Duration::from_millis(200);

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let args = match args.command {
        Some(Command::Run(args)) => args,
        None => RunArgs { mosquitto: args.mosquitto, ..RunArgs::default() },
        Some(_) => {
            anyhow::bail!("this binary only runs a broker; use mqtt-broker for other commands")
        }
    };
    let (orders, plans) = mpsc::channel(1);
    if let Ok(plan) = std::env::var("DUNLIN_FLEET") {
        orders.try_send(Plan::parse(&plan).context("DUNLIN_FLEET")?)?;
        if args.exit_when_stdin_closes {
            broker::signals::stop_when_stdin_closes()?;
        }
    } else {
        std::thread::spawn(move || read_plans(&orders));
    }
    let clients: Clients = Box::new(|entrance| Box::pin(connect_all(plans, entrance)));
    let result = broker::run::run_with_clients(&args, env!("CARGO_PKG_VERSION"), Some(clients));
    logging::flush();
    Ok(result?)
}

/// Exits at end of input, so a killed benchmark leaves no broker running.
fn read_plans(orders: &mpsc::Sender<Plan>) {
    let order =
        |line: std::io::Result<String>| anyhow::Ok(orders.blocking_send(Plan::parse(&line?)?)?);
    let result = std::io::stdin().lines().try_for_each(order);
    match &result {
        Ok(()) => eprintln!("standard input has ended, and DUNLIN_FLEET is not set"),
        Err(error) => eprintln!("standard input: {error:#}"),
    }
    std::process::exit(result.is_err().into());
}

async fn connect_all(mut plans: mpsc::Receiver<Plan>, entrance: MemoryListener) {
    let entrance = Arc::new(Mutex::new(entrance));
    let mut fleets = tokio::task::JoinSet::new();
    while let Some(plan) = plans.recv().await {
        fleets.spawn(connect(plan, Arc::clone(&entrance)));
    }
    fleets.join_next().await;
}

/// Connects every device, and reconnects it after a disconnect.
async fn connect(plan: Plan, entrance: Arc<Mutex<MemoryListener>>) {
    // It holds each device at most once.
    let (closed, mut returning) = mpsc::channel(plan.count.max(1) as usize);
    let mut due: Vec<u32> = (0..plan.count).collect();
    let (in_flight, missing) = (Semaphore::new(IN_FLIGHT_MAX), AtomicU32::new(plan.count));
    let fleet = Arc::new(Fleet { plan, in_flight, missing, closed });
    loop {
        for number in std::mem::take(&mut due) {
            let Ok(permit) = fleet.in_flight.acquire().await else { return };
            permit.forget();
            let device = Box::new(Device::new(Arc::clone(&fleet), number));
            entrance.lock().await.connect_client(device).await;
        }
        returning.recv_many(&mut due, usize::MAX).await;
        tokio::time::sleep(RETURN_PAUSE).await;
    }
}
