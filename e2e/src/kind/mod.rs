//! End-to-end scenarios on the kind cluster that `e2e/kind.sh` creates. Each tests a user-facing
//! guarantee, and restores the cluster's state afterwards.

mod arbitrary_uid;
mod backup;
mod balance;
mod cert_manager;
mod cluster;
mod console;
mod diagnostics;
mod discovery;
mod extensions;
mod faults;
mod identity_providers;
mod import;
mod install;
mod monitoring;
mod plugin;
mod policy;
mod recovery;
mod relocation;
mod removal;
mod roles;
mod rollout_timeline;
mod rotation;
mod rules;
mod scale;
mod schemas;
mod streams;
mod teams;
mod traffic;
mod upgrade;

use std::time::Duration;

use tokio::runtime::Runtime;

use crate::scenario::Report;
pub use cluster::Cluster;
use upgrade::Versions;

/// Options of the kind scenarios.
#[derive(Clone, Debug, clap::Args)]
pub struct KindArgs {
    /// The chart to install: a package or a directory.
    #[arg(long, default_value = "charts/mqtt-operator")]
    pub chart: String,
    /// The version to install.
    #[arg(long)]
    pub version: String,
    /// Another version of the broker, whose image is loaded into the cluster too.
    #[arg(long)]
    pub next_version: String,
    /// A version whose image is loaded too, and whose containers exit immediately.
    #[arg(long)]
    pub broken_version: String,
    /// Run only the scenarios whose names contain one of these words (comma-separated).
    #[arg(long, default_value = "")]
    pub only: String,
    /// Run only the smoke scenarios, as the first tier of CI does.
    #[arg(long)]
    pub smoke: bool,
    /// Number of ACL edits to time.
    #[arg(long, default_value_t = 100)]
    pub edits: usize,
}

/// Runs the scenarios until one fails. Returns whether all passed.
pub fn run(runtime: &Runtime, args: &KindArgs) -> bool {
    let cluster = Cluster::new("iot");
    let diagnosed = cluster.clone();
    let report =
        Report::new(&args.only, move || diagnostics::print(&diagnosed)).smoke_run(args.smoke);
    let (c, r) = (&cluster, &report);
    runtime.block_on(first(r, c, args));
    // Scenarios block in kubectl, so each lane has a thread.
    std::thread::scope(|lanes| {
        lanes.spawn(|| runtime.block_on(in_other_namespaces(r, args)));
        runtime.block_on(under_faults(r, c));
    });
    runtime.block_on(last(r, c, args));
    report.close()
}

const fn minutes(count: u64) -> Duration {
    Duration::from_secs(60 * count)
}

/// The installation, and the scenarios that are timed or inspect all namespaces.
async fn first(r: &Report, c: &Cluster, args: &KindArgs) {
    let edits_take = Duration::from_secs(120 + 5 * args.edits as u64);
    let name = "chart and manifests give a ready cluster";
    r.required(name, minutes(8), install::run(c, &args.chart)).await;
    r.smoke("objects are as promised", minutes(2), install::objects(c)).await;
    r.smoke("the network policy blocks internal ports", minutes(1), install::network_policy(c))
        .await;
    r.smoke("mqtt over tls from outside", minutes(3), policy::traffic(c)).await;
    r.smoke("passwords are in secrets only", minutes(2), install::secrets(c)).await;
    r.smoke("the plugin inspects and operates", minutes(3), plugin::run(c)).await;
    r.smoke("rbac gives roles in the admin api", minutes(2), roles::run(c)).await;
    let name = "bad manifests are refused with a sentence";
    r.smoke(name, minutes(2), policy::refused(c)).await;
    let name = "an edited rule is enforced on all brokers";
    r.smoke(name, edits_take, policy::edits(c, args.edits)).await;
    r.scenario("monitoring installs itself", minutes(5), monitoring::run(c)).await;
}

/// Scenarios that disrupt the quickstart's cluster or restart the operator.
async fn under_faults(r: &Report, c: &Cluster) {
    r.smoke("a deleted user is refused", minutes(3), policy::deleted_user(c)).await;
    r.scenario("the plugin revokes a certificate", minutes(4), plugin::revoke(c)).await;
    let fault = faults::under_traffic(c, faults::kill_pod(c));
    r.smoke("a killed broker comes back", minutes(10), fault).await;
    let fault = faults::under_traffic(c, faults::lose_disk(c));
    r.scenario("a lost disk joins, never bootstraps", minutes(8), fault).await;
    let fault = faults::under_traffic(c, faults::restart_operator(c));
    r.scenario("an operator restart disturbs nobody", minutes(6), fault).await;
    r.scenario("a rotation of the root under traffic", minutes(8), rotation::run(c)).await;
    let name = "integrations lose nothing with a new password and a deleted pod";
    r.scenario(name, minutes(8), rules::lose_nothing(c)).await;
    r.smoke("schemas refuse bad data", minutes(3), schemas::refuse_bad_data(c)).await;
    r.smoke("an extension runs and is swapped", minutes(3), extensions::run_and_swap(c)).await;
    let name = "scaled from 3 to 5 and back under traffic";
    r.scenario(name, minutes(15), scale::up_and_down(c)).await;
}

/// Scenarios with their own clusters, which run concurrently with [`under_faults`].
async fn in_other_namespaces(r: &Report, args: &KindArgs) {
    let version = args.version.as_str();
    // First, since its restore waits for the operator only briefly.
    r.scenario("an import from mosquitto", minutes(5), import::from_mosquitto()).await;
    let name = "brokers find each other by endpoint slices (discovery), and keep streams";
    r.scenario(name, minutes(5), discovery::by_endpoint_slices(version)).await;
    let name = "sources of identity and dynamic security, and the console";
    r.scenario(name, minutes(5), identity_providers::outlive_their_secret(version)).await;
    let name = "a broker keeps a message under an arbitrary user";
    r.scenario(name, minutes(5), arbitrary_uid::keeps_a_message(version)).await;
    let name = "a team connects with a secret and a projected token, and a crash is explained";
    r.scenario(name, minutes(6), teams::share_a_cluster(version)).await;
    // It needs add-ons that the others don't, so it runs only by name.
    if args.only.contains("cert-manager") {
        let name = "cert-manager issues the ca, a chain by acme and users' certificates";
        r.scenario(name, minutes(20), cert_manager::issues_everything(version)).await;
    }
    r.scenario("recovery from a lost quorum", minutes(8), recovery::from_one_volume(version)).await;
    r.scenario("backup and restore drill", minutes(8), backup::drill(version)).await;
    let name = "relocation: hibernation, another storage class and another site";
    r.scenario(name, minutes(15), relocation::keeps_everything(version)).await;
}

/// Upgrades, which are timed, a stopped node, and the removal.
async fn last(r: &Report, c: &Cluster, args: &KindArgs) {
    let v = Versions { from: &args.version, to: &args.next_version, broken: &args.broken_version };
    let name = "upgrade under traffic with an operator restart";
    r.smoke(name, minutes(12), upgrade::roll(c, v)).await;
    let name = "a version without an image waits for its window and stops the upgrade";
    r.scenario(name, minutes(8), upgrade::stop(c, v.from, &format!("{}-absent", v.from))).await;
    let name = "an upgrade to a version that crashes is reverted under traffic";
    r.scenario(name, minutes(8), upgrade::revert(c, v.from, v.broken)).await;
    let fault = faults::under_traffic(c, faults::stop_node(c));
    r.scenario("a stopped node", minutes(10), fault).await;
    r.scenario("deleted and applied again", minutes(8), removal::again(c)).await;
    r.scenario("everything deleted clean", minutes(5), removal::run(c)).await;
}
