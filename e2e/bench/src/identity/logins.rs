//! Measures logins per second for each identity provider, with and without the cache.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use mqtt_client::{Options, request};
use operator_pki::LeafRequest;
use test_servers::Pki;

use super::{IdentityArgs, cpu, providers};
use crate::brokers::Brokers;
use crate::output::print_head;
use crate::process::runtime;
use crate::target::{Login, Target, Tls, Version};

/// Concurrent logins. Each uses a different user, so that no requests are coalesced.
const CLIENTS: u32 = 64;

pub(super) fn run(args: &IdentityArgs) -> Result<()> {
    print_head(
        &format!(
            "Logins on one broker: {CLIENTS} users connect and disconnect; hashes use one iteration."
        ),
        &["provider", "logins/s, no cache", "broker CPU-µs", "logins/s, cached", "broker CPU-µs"],
    );
    let rounds = args.logins.div_ceil(CLIENTS);
    let cluster = args.broker(&[], 0)?;
    let own = vec![cluster.login.clone(); CLIENTS as usize];
    println!("| built-in user | {} | | |", by_password(cluster, &own, rounds)?);
    for (name, start) in providers::ALL {
        let Some(served) = start(CLIENTS) else {
            println!("| {name} | not installed | | | |");
            continue;
        };
        let cells = |cache_seconds| {
            let cluster = args.broker(std::slice::from_ref(&served.source), cache_seconds)?;
            by_password(cluster, &served.logins, rounds).context(name)
        };
        println!("| {name} | {} | {} |", cells(0)?, cells(3_600)?);
    }
    println!("| certificates, with a full TLS handshake | {} | | |", by_certificate(args, rounds)?);
    Ok(())
}

fn by_certificate(args: &IdentityArgs, rounds: u32) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let factory = Pki::new(dir.path(), 0);
    factory.write_leaf("device", &LeafRequest::client("device", Duration::from_secs(86_400)));
    let address = test_kit::free_address();
    let tables = format!(
        "[[listeners]]\nname = 'devices'\nprotocol = 'mqtts'\naddress = '127.0.0.1'\nport = {}\n\
         authentication = ['x509']\nlimits.connections_per_second = 1000000\n\
         [[authentication]]\nname = 'factory'\ncertificates.ca_file = {:?}\n",
        address.port(),
        factory.path("ca.crt")
    );
    let cluster = args.cluster(1, &tables)?;
    let [chain, key] = ["device.crt", "device.key"].map(|name| dir.path().join(name));
    let tls = Tls::read(&cluster.pki.path("ca.crt"), Some((&chain, &key)), "localhost")?;
    let target =
        Target { address, tls: Some(tls.without_resumption()), login: None, version: Version::V5 };
    measure(&cluster, &vec![target; CLIENTS as usize], rounds)
}

fn by_password(cluster: Brokers, logins: &[Login], rounds: u32) -> Result<String> {
    let target = cluster.target(0, false, Version::V5)?;
    let with = |login: &Login| Target { login: Some(login.clone()), ..target.clone() };
    measure(&cluster, &logins.iter().map(with).collect::<Vec<_>>(), rounds)
}

/// Two cells: logins per second, and the broker's CPU time for one.
fn measure(cluster: &Brokers, targets: &[Target], rounds: u32) -> Result<String> {
    let runtime = runtime()?;
    let all = |rounds| {
        let clients = targets.iter().enumerate().map(|(number, own)| log_in(own, number, rounds));
        runtime.block_on(try_join_all(clients))
    };
    // The first round opens the connections to the server, and fills the cache.
    all(1)?;
    let (before, started) = (cpu(&cluster.pids())?, Instant::now());
    all(rounds)?;
    let count = f64::from(rounds * CLIENTS);
    let per_second = count / started.elapsed().as_secs_f64();
    let micros = (cpu(&cluster.pids())? - before).as_secs_f64() * 1e6 / count;
    Ok(format!("{per_second:.0} | {micros:.0}"))
}

async fn log_in(target: &Target, number: usize, rounds: u32) -> Result<()> {
    let client_id = format!("client-{number}");
    for _ in 0..rounds {
        let (mut connection, _) = target.connect(number, Options::new(&client_id)).await?;
        connection.output().extend(request::DISCONNECT);
        // The broker closes first, so that this side's ports are free again.
        while connection.receive().await.is_ok() {}
    }
    Ok(())
}
