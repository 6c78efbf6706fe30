//! Local mode: runs the same manifests without Kubernetes, with brokers as child processes.
//!
//! `up` reads the manifests (`manifest`) and runs a task per cluster (`cluster`), using the same
//! pure `operator-core` logic as the Kubernetes controllers. The state directory (`state`, `store`)
//! replaces the API server, and is the only channel between the operator and `get`, `status` and
//! `down` (`inspect`).

mod address;
pub(crate) mod backup_request_files;
mod cluster;
mod cluster_metrics;
mod inspect;
pub(crate) mod manifest;
mod manifest_diff;
mod ports;
mod process;
mod state_directory;
mod store;
mod terminal;
mod unknown_cluster;
mod up;
mod watch;

use std::process::ExitCode;

use anyhow::Context as _;

pub(crate) use self::inspect::{StateReader, table};
use crate::args::LocalCommand;

/// Runs a `mqtt-operator local` subcommand.
///
/// # Errors
/// The command failed. The message explains the fix.
pub fn main(command: &LocalCommand) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(async {
        match command {
            LocalCommand::Up(args) => up::up(args).await.map(|()| ExitCode::SUCCESS),
            LocalCommand::Get(args) => inspect::get(args),
            LocalCommand::Status(args) => inspect::status(args).await,
            LocalCommand::Down(args) => inspect::down(args).await,
        }
    })
}
