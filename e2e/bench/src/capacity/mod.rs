//! The figures that `mqtt-operator plan` calculates with. `operator_core::capacity::Figures` reads them, and documents each field.

mod memory;
pub(crate) mod traffic;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::value_parser;
use serde_json::json;

use crate::brokers::Brokers;
use crate::process::binaries;
use traffic::Traffic;

/// The payload of most measurements.
const PAYLOAD_BYTES: usize = 256;

/// Measures the cost of devices, traffic and queues, and writes the figures for `mqtt-operator plan`.
///
/// Traffic runs through a cluster of three on loopback. Clients speak TLS and send one message at a time, as devices do. The run
/// takes a few minutes. Use a release build on a quiet machine.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench capacity --file figures.json
  mqtt-operator plan --figures figures.json --devices 50000 --rate 0.1")]
pub struct CapacityArgs {
    /// The folder with mqtt-broker and mqtt-broker-fleet; default: this program's own.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The file to write after a successful run; default: standard output.
    #[arg(long)]
    file: Option<PathBuf>,
    /// Half as many connections are held idle, and a twentieth as many carry traffic.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u32).range(120..))]
    devices: u32,
    /// Clients without sockets, whose memory is measured. A thirtieth as many have queues.
    #[arg(long, default_value_t = 300_000, value_parser = value_parser!(u32).range(30..))]
    clients: u32,
    /// The rates to measure, in messages a second (comma-separated).
    #[arg(long, value_delimiter = ',', default_value = "500,4000,16000", value_parser = value_parser!(u32).range(1..))]
    rates: Vec<u32>,
    /// Seconds that each load is measured.
    #[arg(long, default_value_t = 1.5)]
    seconds: f64,
}

/// `mqtt-bench capacity`.
///
/// # Errors
/// A broker did not start, a measurement failed, or the file can't be written.
pub fn main(args: &CapacityArgs) -> Result<()> {
    let length = Duration::try_from_secs_f64(args.seconds).unwrap_or_default();
    ensure!(!length.is_zero(), "--seconds must be above 0");
    if let Some(file) = &args.file {
        let has_folder = std::path::absolute(file)?.parent().is_some_and(Path::is_dir);
        ensure!(has_folder, "--file {}: create its folder first", file.display());
    }
    let binaries = binaries(args.binaries.as_deref())?;
    let (program, devices) = (binaries.join("mqtt-broker"), args.devices as usize);
    let rates: Vec<String> = args.rates.iter().map(u32::to_string).collect();
    let (rates, seconds) = (rates.join(","), args.seconds);
    let clients = args.clients;
    let [memory_bytes, cpu_micros] = memory::connection(&binaries, args.devices / 2, true)?;
    let figures = json!({
        "source": {
            "command": format!("mqtt-bench capacity --devices {devices} --clients {clients} --rates {rates} --seconds {seconds}"),
            "hardware": hardware()?,
            "date": jiff::Timestamp::now().strftime("%F").to_string(),
        },
        "connection": {"memory_bytes": memory_bytes, "cpu_micros": cpu_micros},
        "devices": {
            "plain_connection_bytes": memory::connection(&binaries, args.devices / 2, false)?[0],
            "worker_bytes": memory::worker(&binaries, clients / 15)?,
            "live": memory::device(&binaries, clients, false)?,
            "durable": memory::device(&binaries, clients, true)?,
        },
        "traffic": Brokers::on_loopback(&program, 3, 0, |brokers| {
            Traffic { brokers, pairs: devices / 40, rates: &args.rates, length }.measure()
        })?,
        "queues": memory::queues(&binaries, clients / 30)?,
    });
    let Some(file) = &args.file else {
        println!("{figures:#}");
        return Ok(());
    };
    std::fs::write(file, format!("{figures:#}\n"))
        .with_context(|| format!("write {}", file.display()))
}

fn hardware() -> Result<String> {
    let processors = std::fs::read_to_string("/proc/cpuinfo").context("read /proc/cpuinfo")?;
    let model =
        processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
    let model = model.map_or(std::env::consts::ARCH, |(_, name)| name.trim());
    Ok(format!("{model}, {} cores", std::thread::available_parallelism()?))
}
