//! `mqtt-bench storm`: a TLS reconnect storm, against Dunlin and then Mosquitto.

mod round;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::value_parser;
use operator_pki::LeafRequest;
use test_servers::Pki;

use crate::mosquitto;
use crate::output::print_head;
use crate::process::{allow_connections, binaries};
use crate::target::{Target, Tls, Version};
use round::{COLUMNS, Round};

/// Runs a TLS connection storm against Dunlin and Mosquitto, and prints a table.
///
/// Each fleet connects twice: with full handshakes, and then with session tickets. Both brokers
/// start on loopback from the same mosquitto.conf, with the same certificate. Meanwhile, an already
/// connected client sends messages to itself. Fails unless all devices connect to Dunlin in time.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:
  mqtt-bench storm
  mqtt-bench storm --devices 1000 --seconds 60")]
pub struct StormArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The Mosquitto binary. Skipped if not installed.
    #[arg(long, default_value = "mosquitto", value_name = "FILE")]
    mosquitto: PathBuf,
    /// Devices in the storm.
    #[arg(long, short = 'n', default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    devices: u32,
    /// Time limit for a storm in seconds, even if some devices have not connected.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..=3_600))]
    seconds: u64,
}

/// `mqtt-bench storm`.
///
/// # Errors
/// The arguments are invalid, or the benchmark fails.
pub fn main(args: &StormArgs) -> Result<()> {
    // The brokers inherit the limit, and Dunlin keeps 512 files for itself.
    allow_connections(args.devices as usize + 1_024)?;
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let files = Pki::new(dir.path(), 0);
    files.write_leaf("device", &LeafRequest::client("device", Duration::from_secs(86_400)));
    let dunlin = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    let programs = mosquitto::programs(dunlin, &args.mosquitto);
    if programs.len() == 1 {
        println!("Skipping Mosquitto: install it, or set --mosquitto.\n");
    }
    let title = format!("{} devices connect at once over TLS 1.3, with P-256 keys.", args.devices);
    print_head(&title, &COLUMNS);
    let mut rounds = 0;
    for (fleet, has_certificates) in [("anonymous", false), ("certificates", true)] {
        let (lines, tls) = setting(dir.path(), has_certificates)?;
        for (name, program) in &programs {
            let broker = mosquitto::start(program, &lines)?;
            let with =
                |tls| Target { tls: Some(tls), ..Target::anonymous(broker.address, Version::V5) };
            let devices: Vec<_> = (0..args.devices).map(|_| with(tls.with_own_tickets())).collect();
            for handshake in ["full", "by ticket"] {
                rounds += 1;
                let within = Duration::from_secs(args.seconds);
                let round = Round { number: rounds, devices: &devices, pid: broker.id(), within };
                let report = round.run(&with(tls.clone())).with_context(|| name.to_string())?;
                println!("| {fleet}, {handshake} | {name} | {report} |");
                ensure!(
                    *name != "Dunlin" || report.connected == devices.len(),
                    "only {} of {} devices connected to Dunlin within {within:?}: on a slower \
                     machine, raise --seconds",
                    report.connected,
                    devices.len()
                );
            }
        }
    }
    Ok(())
}

/// The lines of mosquitto.conf, and the devices' side of them.
fn setting(dir: &Path, has_certificates: bool) -> Result<(String, Tls)> {
    let at = dir.display();
    let mut lines = format!(
        "certfile {at}/tls.crt\nkeyfile {at}/tls.key\nallow_anonymous true\nset_tcp_nodelay true\n"
    );
    if has_certificates {
        lines.push_str(&format!("cafile {at}/ca.crt\nrequire_certificate true\n"));
    }
    let (chain, key) = (dir.join("device.crt"), dir.join("device.key"));
    let pair = has_certificates.then_some((chain.as_path(), key.as_path()));
    // Devices trust the intermediate in the server's file, which saves the generator a signature each.
    Ok((lines, Tls::read(&dir.join("tls.crt"), pair, "localhost")?))
}
