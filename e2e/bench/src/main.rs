//! `mqtt-bench`: see `mqtt-bench --help`.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Benchmarks an MQTT broker's performance and resource usage.
///
/// On a shared machine, CPU time per message is stable but throughput is not. Pass --pid, and
/// compare the ratios from alternating runs against two brokers.
#[derive(Parser)]
#[command(version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Devices(mqtt_bench::devices::DevicesArgs),
    Load(mqtt_bench::load::LoadArgs),
    Idle(mqtt_bench::idle::IdleArgs),
    Subscribe(mqtt_bench::subscribe::SubscribeArgs),
    Returning(mqtt_bench::reconnect::ReturningArgs),
    Revocation(mqtt_bench::revocation::RevocationArgs),
    Clients(mqtt_bench::clients::ClientsArgs),
    Queued(mqtt_bench::queued::QueuedArgs),
    Interest(mqtt_bench::interest::InterestArgs),
    Compare(mqtt_bench::compare::CompareArgs),
    Cluster(mqtt_bench::cluster::ClusterArgs),
    Identity(mqtt_bench::identity::IdentityArgs),
    Storm(mqtt_bench::storm::StormArgs),
    Integrations(mqtt_bench::integrations::IntegrationsArgs),
    Schemas(mqtt_bench::schemas::SchemasArgs),
    Extensions(mqtt_bench::extensions::ExtensionsArgs),
    Instructions(mqtt_bench::instructions::InstructionsArgs),
    Capacity(mqtt_bench::capacity::CapacityArgs),
    Fleet(mqtt_bench::fleet::FleetArgs),
    Streams(mqtt_bench::streams::StreamsArgs),
    Overload(mqtt_bench::overload::OverloadArgs),
}

fn main() -> ExitCode {
    let result = match Args::parse().command {
        Command::Devices(args) => mqtt_bench::devices::main(&args),
        Command::Load(args) => mqtt_bench::load::main(&args),
        Command::Idle(args) => mqtt_bench::idle::main(&args),
        Command::Subscribe(args) => mqtt_bench::subscribe::main(&args),
        Command::Returning(args) => mqtt_bench::reconnect::main(&args),
        Command::Revocation(args) => mqtt_bench::revocation::main(&args),
        Command::Clients(args) => mqtt_bench::clients::main(&args),
        Command::Queued(args) => mqtt_bench::queued::main(&args),
        Command::Interest(args) => mqtt_bench::interest::main(&args),
        Command::Compare(args) => mqtt_bench::compare::main(&args),
        Command::Cluster(args) => mqtt_bench::cluster::main(&args),
        Command::Identity(args) => mqtt_bench::identity::main(&args),
        Command::Storm(args) => mqtt_bench::storm::main(&args),
        Command::Integrations(args) => mqtt_bench::integrations::main(&args),
        Command::Schemas(args) => mqtt_bench::schemas::main(&args),
        Command::Extensions(args) => mqtt_bench::extensions::main(&args),
        Command::Instructions(args) => mqtt_bench::instructions::main(&args),
        Command::Capacity(args) => mqtt_bench::capacity::main(&args),
        Command::Fleet(args) => mqtt_bench::fleet::main(&args),
        Command::Streams(args) => mqtt_bench::streams::main(&args),
        Command::Overload(args) => mqtt_bench::overload::main(&args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
