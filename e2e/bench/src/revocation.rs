//! `mqtt-bench revocation`: the time to disconnect a revoked client, and a long list's memory use.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker_admin_api::path;
use broker_revocation::{Reason, Revocation, RevokeRequest, Serial};
use clap::value_parser;
use futures::{StreamExt as _, TryStreamExt as _};
use mqtt_client::{Error, Options, ReasonCode};
use operator_pki::LeafRequest;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use test_kit::Launcher;

use crate::brokers::{Admin, Brokers};
use crate::output::print_head;
use crate::process::{binaries, raise_open_files, runtime};
use crate::target::{Connection, Target, Tls, Version};

const BROKERS: usize = 3;
/// How long a request or a close may take.
const WITHIN: Duration = Duration::from_secs(30);
/// Entries of one request that fills the list.
const FILL: usize = 10_000;

/// Measures the time from revocation to disconnection, with an empty and a long revocation list.
///
/// Starts three brokers on loopback. Each revocation is sent to one broker while its client is
/// connected to the next.
#[derive(Clone, Debug, clap::Args)]
pub struct RevocationArgs {
    /// Directory with mqtt-broker; default: this binary's directory.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Entries in the long revocation list.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..=900_000))]
    entries: u32,
    /// Other connections with client certificates, which the brokers check at each change.
    #[arg(long, default_value_t = 6_000)]
    connections: usize,
    /// Timed revocations per row.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Fail if the 99th percentile exceeds this many seconds.
    #[arg(long, value_name = "SECONDS")]
    closed_max: Option<f64>,
}

/// `mqtt-bench revocation`.
///
/// # Errors
/// The brokers don't start, a connection ends in another way than by 0x98, or `--closed-max` is missed.
pub fn main(args: &RevocationArgs) -> Result<()> {
    let wanted = args.connections as u64 + 1_024;
    ensure!(
        raise_open_files(wanted) >= wanted,
        "the open-file limit is too low: lower --connections"
    );
    let program = binaries(args.binaries.as_deref())?.join("mqtt-broker");
    let brokers = Brokers::on_loopback_with(&program, BROKERS, 0, with_client_certificates)?;
    runtime()?.block_on(Harness { brokers }.measure(args))
}

/// Makes the TLS listener, which is the last one, also ask for client certificates.
fn with_client_certificates(launcher: Launcher) -> Result<Launcher> {
    let text = std::fs::read_to_string(&launcher.config)?;
    let (head, tail) = text.rsplit_once("[\"password\"]").context("no listener")?;
    std::fs::write(&launcher.config, format!("{head}[\"password\", \"x509\"]{tail}"))?;
    Ok(launcher)
}

struct Harness {
    brokers: Brokers,
}

impl Harness {
    async fn measure(&self, args: &RevocationArgs) -> Result<()> {
        let (tls, pattern) = self.device()?;
        let crowd = futures::stream::iter(0..args.connections).map(|n| self.connect(&tls, n));
        let _crowd: Vec<Connection> = crowd.buffer_unordered(32).try_collect().await?;
        let title = format!(
            "From a revocation to DISCONNECT 0x98: {BROKERS} brokers, {} connections with certificates",
            args.connections
        );
        let columns = ["existing entries", "time to add", "p50", "p99", "memory per broker"];
        print_head(&title, &columns);
        for entries in [0, args.entries] {
            let started = Instant::now();
            self.fill(&pattern, entries)?;
            let filling = started.elapsed().as_secs_f64();
            let mut times = Vec::new();
            for round in 0..args.rounds as usize {
                times.push(self.round(args.connections + round).await?);
            }
            times.sort_unstable();
            let [p50, p99] =
                [50, 99].map(|p| times[(times.len() * p).div_ceil(100) - 1].as_secs_f64());
            let (p50_ms, p99_ms) = (p50 * 1e3, p99 * 1e3);
            let megabytes = self.brokers.largest_resident_bytes()? as f64 / 1e6;
            println!(
                "| {entries} | {filling:.1} s | {p50_ms:.1} ms | {p99_ms:.1} ms | {megabytes:.0} MB |"
            );
            ensure!(args.closed_max.is_none_or(|max| p99 <= max), "p99 is above --closed-max");
        }
        Ok(())
    }

    /// A new certificate, and its entry.
    fn device(&self) -> Result<(Tls, Revocation)> {
        let wanted = LeafRequest::client(&self.brokers.login.username, Duration::from_hours(24));
        self.brokers.pki.write_leaf("device", &wanted);
        let [chain, key] = ["device.crt", "device.key"].map(|name| self.brokers.pki.path(name));
        let tls = Tls::read(&self.brokers.pki.path("ca.crt"), Some((&chain, &key)), "localhost")?;
        let der = CertificateDer::from_pem_file(&chain)?;
        Ok((tls, Revocation::of_certificate(&der, Reason::KeyCompromise)?))
    }

    async fn connect(&self, tls: &Tls, n: usize) -> Result<Connection> {
        let plain = self.brokers.target(n % BROKERS, false, Version::V5)?;
        let target = Target {
            address: self.brokers.nodes[n % BROKERS].tls,
            tls: Some(tls.clone()),
            ..plain
        };
        Ok(target.connect(n, Options::new(&format!("device-{n}")).keep_alive(0)).await?.0)
    }

    /// Fills the revocation list with `entries` unused certificates.
    fn fill(&self, pattern: &Revocation, entries: u32) -> Result<()> {
        let entry = |n: u32| {
            let serial = Serial::from_bytes(&((1 << 126) | u128::from(n)).to_be_bytes()).ok()?;
            Some(Revocation { serial, ..pattern.clone() })
        };
        let all: Vec<Revocation> = (0..entries).filter_map(entry).collect();
        all.chunks(FILL).try_for_each(|some| revoke(&self.brokers.nodes[0].admin, some.to_vec()))
    }

    /// The time includes the TLS handshake of the request.
    async fn round(&self, n: usize) -> Result<Duration> {
        let (tls, entry) = self.device()?;
        let mut connection = self.connect(&tls, n).await?;
        let admin = self.brokers.nodes[(n + 1) % BROKERS].admin.clone();
        let started = Instant::now();
        let request = tokio::task::spawn_blocking(move || revoke(&admin, vec![entry]));
        let frame = tokio::time::timeout(WITHIN, connection.receive()).await;
        let took = started.elapsed();
        request.await??;
        let frame = frame.context("the connection was not closed")??;
        match Error::unexpected(&frame.packet()?) {
            Error::Disconnected(ReasonCode::AdministrativeAction) => Ok(took),
            other => bail!("expected DISCONNECT with 0x98: {other}"),
        }
    }
}

fn revoke(admin: &Admin, certificates: Vec<Revocation>) -> Result<()> {
    admin.post(path::REVOCATIONS, &RevokeRequest { certificates, no_wait: false }, WITHIN).map(drop)
}
