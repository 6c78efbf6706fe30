//! The soak test: the production guide's cluster serves well-behaved clients among careless
//! neighbours. The well-behaved clients must lose nothing, never be refused, and stay connected.

mod cluster;
mod diagnosis;
mod growth;
mod manifests;
mod mistakes;
mod neighbours;
mod newcomer;
mod run;

use std::path::PathBuf;

use anyhow::Result;
use clap::ValueEnum as _;

use neighbours::Habit;

/// Options of the soak test.
#[derive(Clone, Debug, clap::Args)]
pub struct SoakArgs {
    /// The directory with mqtt-broker and mqtt-operator.
    #[arg(long, default_value = "target/release", value_name = "DIR")]
    binaries: PathBuf,
    /// The duration of each run. From 1800, the brokers' resource usage must level off.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Seed for the neighbours' behaviour; default: different on each run.
    #[arg(long)]
    seed: Option<u64>,
    /// Workers per broker (comma-separated). Each number gets its own run.
    #[arg(long, value_delimiter = ',', default_value = "1,2,32")]
    workers: Vec<u8>,
    /// The pods' memory limit in MiB, instead of the guide's. Smaller pods reach their limits sooner.
    #[arg(long, value_name = "MIB")]
    memory: Option<u64>,
    /// Only these neighbours (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Habit>,
    /// Keep the history and broker logs even if a run passes.
    #[arg(long)]
    keep: bool,
}

/// Runs the test once for each number of workers, or until Ctrl-C or SIGTERM. Returns whether
/// every run passed.
///
/// # Errors
/// The cluster or a well-behaved client did not start.
pub async fn run(mut args: SoakArgs) -> Result<bool> {
    let seed = args.seed.unwrap_or_else(super::any_seed);
    if args.only.is_empty() {
        args.only = Habit::value_variants().to_vec();
    }
    super::interruptibly(move |interrupted| {
        args.workers.iter().try_fold(true, |passed, workers| {
            Ok(run::run(&args, seed, *workers, interrupted)? && passed)
        })
    })
    .await
}
