//! The chaos test: runs real broker processes and clients under faults. A checker verifies from the
//! clients' history that no acknowledged message is lost and no QoS 2 message is duplicated.

mod checker;
mod client;
mod damage;
mod disk;
mod extension_swap;
mod extension_versions;
mod fault;
mod fencing;
mod history;
mod injector;
mod integrations;
mod network;
mod ownership;
mod random;
mod run;
pub mod soak;
mod wills;

#[cfg(test)]
mod checker_test;
#[cfg(test)]
mod fencing_test;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use clap::ValueEnum as _;
use tokio::signal::unix::{SignalKind, signal};

pub use fault::Kind;

/// Options of the chaos test.
#[derive(Clone, Debug, clap::Args)]
pub struct ChaosArgs {
    /// The directory with mqtt-broker.
    #[arg(long, default_value = "target/release", value_name = "DIR")]
    binaries: PathBuf,
    /// Number of faults to inject.
    #[arg(long, default_value_t = 30)]
    faults: usize,
    /// Seed for the faults, their timing and client behaviour; default: different on each run.
    #[arg(long)]
    seed: Option<u64>,
    /// Only these kinds of faults (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Kind>,
    /// Use 127.0.0.0/8 addresses instead of network namespaces, without partitions. This is also
    /// the fallback if namespaces can't be created.
    #[arg(long)]
    loopback: bool,
    /// Keep the history and broker logs even if the run passes.
    #[arg(long)]
    keep: bool,
    /// Check a saved history instead of running the test.
    #[arg(long, value_name = "FILE")]
    check: Option<PathBuf>,
}

impl ChaosArgs {
    fn kinds(&self) -> Vec<Kind> {
        let all = Kind::value_variants().iter().copied();
        match self.only.as_slice() {
            [] => all.collect(),
            only => all.filter(|kind| only.contains(kind)).collect(),
        }
    }
}

/// Runs the test until it finishes, or until Ctrl-C or SIGTERM. Returns whether it passed.
///
/// # Errors
/// The cluster did not start, or a fault could not be injected.
pub async fn run(args: ChaosArgs) -> Result<bool> {
    interruptibly(move |interrupted| run::run(&args, interrupted)).await
}

/// A seed that differs on each run.
fn any_seed() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(1, |now| now.as_secs() % 1_000_000)
}

/// Calls a blocking function with a flag that Ctrl-C and SIGTERM set.
async fn interruptibly(
    run: impl FnOnce(&AtomicBool) -> Result<bool> + Send + 'static,
) -> Result<bool> {
    let interrupted = Arc::<AtomicBool>::default();
    let noted = Arc::clone(&interrupted);
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::spawn(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        noted.store(true, Ordering::Relaxed);
    });
    tokio::task::spawn_blocking(move || run(&interrupted)).await.context("the run panicked")?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_fault_kinds_are_injected_unless_some_are_selected() {
        let mut args = ChaosArgs {
            binaries: PathBuf::new(),
            faults: 30,
            seed: Some(1),
            only: Vec::new(),
            loopback: false,
            keep: false,
            check: None,
        };
        assert_eq!(args.kinds(), Kind::value_variants());
        args.only = vec![Kind::DiskFull];
        assert_eq!(args.kinds(), [Kind::DiskFull]);
    }
}
