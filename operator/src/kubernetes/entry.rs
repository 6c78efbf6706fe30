//! The entry point of `mqtt-operator run`: sets up clients, signals and health endpoints. IO.

use anyhow::Context as _;
use tokio::sync::watch;

use super::api_client::{Clients, clients, with_server_clock};
use super::run::{Options, run};
use super::scope::Settings;
use crate::args::RunArgs;
use crate::health::{self, Readiness};
use crate::metrics::Metrics;
use crate::os::StopSignals;

/// The chart sets this variable to the operator's image.
const IMAGE_VARIABLE: &str = "DUNLIN_OPERATOR_IMAGE";
const IMAGE_DEFAULT: &str = concat!("ghcr.io/dunlin/mqtt-operator:", env!("CARGO_PKG_VERSION"));
/// The file with a pod's DNS search domains.
const RESOLVER: &str = "/etc/resolv.conf";
/// Runtime threads. Compiling a large policy must not delay renewals.
const THREADS: usize = 2;

/// Runs `mqtt-operator run` until SIGTERM or SIGINT.
///
/// # Errors
/// Kubernetes is unreachable, an address cannot be bound, or the Lease was lost.
pub fn main(args: &RunArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(THREADS)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(serve(args))
}

async fn serve(args: &RunArgs) -> anyhow::Result<()> {
    let config = super::kubeconfig::load(None, None).await.context(
        "cannot find Kubernetes: run inside a cluster, set KUBECONFIG, or use `mqtt-operator local up`",
    )?;
    let Clients { work, lease } =
        clients(&config).context("cannot create the Kubernetes clients")?;
    let (work, clock) = with_server_clock(work);
    let metrics = Metrics::new().context("cannot set up metrics")?;
    let readiness = Readiness::default();
    let health = health::serve(args.http_listen, metrics.clone(), readiness.clone());
    let options = Options {
        settings: Settings {
            operator_namespace: args.namespace.clone(),
            identity: args.identity.clone(),
            image: std::env::var(IMAGE_VARIABLE).unwrap_or_else(|_| IMAGE_DEFAULT.to_owned()),
            cluster_domain: cluster_domain(),
            monitoring: operator_core::monitoring::Settings {
                labels: args.monitoring_labels.iter().cloned().collect(),
                prometheus_namespace: args.prometheus_namespace.clone(),
                runbook_url: args.runbook_url.clone(),
            },
            concurrency: args.concurrency,
            rollout_limiter: super::RolloutLimiter::new(args.concurrent_rollouts),
            signs_personal_certificates: args.personal_certificates,
            assigns_users: args.assigned_users,
            clock,
        },
        namespaces: args.watch_namespaces.clone(),
        lease: Some(super::lease::LEASE.into()),
    };
    let (stop, stopped) = watch::channel(false);
    let signals = tokio::spawn(wait_for_signal(stop));
    let outcome = tokio::select! {
        outcome = run(Clients { work, lease }, options, metrics, readiness, stopped) => outcome,
        outcome = health => {
            outcome.with_context(|| format!("cannot serve health and metrics at {}", args.http_listen))
        }
    };
    signals.abort();
    outcome
}

async fn wait_for_signal(stop: watch::Sender<bool>) -> anyhow::Result<()> {
    let mut signals = StopSignals::listen().context("cannot listen for signals")?;
    signals.next().await;
    tracing::info!("stopping");
    stop.send_replace(true);
    // A second signal ends the process at once, as it would without this.
    signals.next().await;
    std::process::exit(1)
}

/// The Kubernetes cluster domain, from the pod's DNS search domains; empty if unknown.
fn cluster_domain() -> String {
    let resolver = std::fs::read_to_string(RESOLVER).unwrap_or_default();
    parse_cluster_domain(&resolver).unwrap_or_default().to_owned()
}

fn parse_cluster_domain(resolver: &str) -> Option<&str> {
    let searched = resolver.lines().filter_map(|line| line.trim().strip_prefix("search "));
    searched.flat_map(str::split_whitespace).find_map(|name| name.strip_prefix("svc."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_is_read_from_the_resolver() {
        let resolver = "nameserver 10.96.0.10\nsearch iot.svc.example.org svc.example.org lan\n";
        assert_eq!(parse_cluster_domain(resolver), Some("example.org"));
        assert_eq!(parse_cluster_domain("nameserver 192.0.2.1\nsearch lan\n"), None);
    }
}
