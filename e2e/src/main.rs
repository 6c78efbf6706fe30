//! `dunlin-e2e`: the scenarios on kind (`make e2e`), the benchmarks (`make bench`), real brokers under faults
//! (`make chaos`) and among careless clients (`make soak`).

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// End-to-end tests and benchmarks.
#[derive(Parser)]
#[command(version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs the scenarios on a kind cluster created by e2e/kind.sh.
    Kind(e2e::kind::KindArgs),
    /// Benchmarks the operator on loopback: start-up, edits, revocations, many users. For the
    /// broker, use mqtt-bench compare.
    Bench(e2e::bench::BenchArgs),
    /// Runs real brokers under seeded faults, and checks the clients' history against the delivery
    /// guarantees.
    Chaos(e2e::chaos::ChaosArgs),
    /// Runs the production guide's cluster with careless clients, and checks that well-behaved
    /// clients lose nothing and stay connected.
    Soak(e2e::chaos::soak::SoakArgs),
}

fn main() -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Runtime::new()?;
    let passed = match Args::parse().command {
        Command::Kind(args) => e2e::kind::run(&runtime, &args),
        Command::Bench(args) => runtime.block_on(e2e::bench::run(args))?,
        Command::Chaos(args) => runtime.block_on(e2e::chaos::run(args))?,
        Command::Soak(args) => runtime.block_on(e2e::chaos::soak::run(args))?,
    };
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
