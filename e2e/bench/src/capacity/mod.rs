//! `mqtt-bench capacity`: the measurements that `mqtt-operator plan` uses.
//! `operator_core::capacity::MeasuredCosts` reads them, and documents each field.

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

/// Measures the cost of devices, traffic and queues, as input for `mqtt-operator plan`.
///
/// Traffic runs through three brokers on loopback. Clients use TLS and send one message at a time,
/// as devices do. The run takes a few minutes. Use a release build on an idle machine.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench capacity --file figures.json
  mqtt-operator plan --figures figures.json --devices 50000 --rate 0.1")]
pub struct CapacityArgs {
    /// Directory with mqtt-broker and mqtt-broker-fleet; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The file to write after a successful run; default: standard output.
    #[arg(long)]
    file: Option<PathBuf>,
    /// Device count. Half as many connections stay idle, and a twentieth as many carry traffic.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u32).range(120..))]
    devices: u32,
    /// In-process clients for the memory measurement. A thirtieth as many have queues.
    #[arg(long, default_value_t = 300_000, value_parser = value_parser!(u32).range(30..))]
    clients: u32,
    /// The rates to measure, in messages per second (comma-separated).
    #[arg(long, value_delimiter = ',', default_value = "500,4000,16000", value_parser = value_parser!(u32).range(1..))]
    rates: Vec<u32>,
    /// Duration of each measurement, in seconds.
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
        let has_dir = std::path::absolute(file)?.parent().is_some_and(Path::is_dir);
        ensure!(has_dir, "--file {}: create its directory first", file.display());
    }
    let binaries = binaries(args.binaries.as_deref())?;
    let (program, devices) = (binaries.join("mqtt-broker"), args.devices as usize);
    let rates: Vec<String> = args.rates.iter().map(u32::to_string).collect();
    let (rates, seconds) = (rates.join(","), args.seconds);
    let clients = args.clients;
    let [memory_bytes, cpu_micros] = memory::connection(&binaries, args.devices / 2, true)?;
    let traffic = || {
        let brokers = &Brokers::on_loopback(&program, 3, 0)?;
        Traffic { brokers, pairs: devices / 40, rates: &args.rates, length }.measure()
    };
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
        "traffic": traffic()?,
        "queues": memory::queues(&binaries, clients / 30)?,
    });
    let Some(file) = &args.file else {
        println!("{figures:#}");
        return Ok(());
    };
    std::fs::write(file, format!("{figures:#}\n"))
        .with_context(|| format!("cannot write {}", file.display()))
}

fn hardware() -> Result<String> {
    let processors =
        std::fs::read_to_string("/proc/cpuinfo").context("cannot read /proc/cpuinfo")?;
    let model =
        processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
    let model = model.map_or(std::env::consts::ARCH, |(_, name)| name.trim());
    Ok(format!("{model}, {} cores", std::thread::available_parallelism()?))
}
