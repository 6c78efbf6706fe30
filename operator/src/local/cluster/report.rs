//! Reports the result of a reconcile in the cluster's status and on the terminal. IO.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use operator_api::MqttClusterStatus;
use operator_api::cluster::Endpoint;
use operator_core::capacity::queue_warning;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::disk_clock_conditions::new_faults;
use operator_core::cluster::failure_status::{await_certificate, report_invalid_spec};
use operator_core::cluster::status::{self, SOURCES_ANSWER, StatusInput};
use operator_core::condition::{is_true, keep_transition_times, mark_stalled};
use operator_core::membership::Step;
use operator_core::policy::ProblemReason::Propagating;
use operator_core::rollout::{Decision, NextStep, Observed, RolloutTarget};

use super::super::manifest::{Identity, Kind};
use super::super::terminal::format_duration;
use super::desired_state::Edit;
use super::summary::Summary;
use super::{ClusterTask, now};

/// Problems shorter than this, such as an election or a stale status, are not printed.
const PASSING: Duration = Duration::from_secs(1);

/// The observations of one reconcile.
#[derive(Debug)]
pub(super) struct Observation {
    pub(super) observed: Vec<Observed>,
    pub(super) wanted: RolloutTarget,
    pub(super) membership: Step,
    pub(super) rollout: Decision,
}

/// Tracks printed messages to avoid repeating them.
#[derive(Debug, Default)]
pub(super) struct Reported {
    is_ready: bool,
    was_ever_ready: bool,
    /// When the cluster became unready after it was last reported Ready.
    unready_since: Option<Instant>,
    serving: BTreeSet<String>,
    /// The brokers whose port another process has taken, with the error.
    blocked: BTreeSet<(String, String)>,
    membership: String,
    /// When the membership planner became blocked.
    blocked_since: Option<Instant>,
    halt: String,
    queue_warning: Option<String>,
    objects: BTreeSet<String>,
    /// The compilation for which object problems were last printed.
    objects_compilation: u64,
}

impl ClusterTask {
    /// Writes changed statuses and prints new messages.
    pub(super) async fn report(
        &mut self,
        cluster: &ValidatedCluster,
        found: &Observation,
        is_enforced: bool,
    ) {
        self.print_broker_changes(found);
        self.print_completed_edits(found, is_enforced);
        let store = self.platform.store.clone();
        let now = now();
        self.access_control.write_statuses(
            &store,
            &self.desired,
            is_enforced,
            &mut self.statuses,
            now,
        );
        self.report_integrations();
        let endpoints = self.endpoints(cluster);
        let policy = self.access_control.state();
        let before = self.statuses.cluster.clone().unwrap_or_default();
        let mut status = status::build(&StatusInput {
            cluster,
            before: &before,
            brokers: &found.observed,
            wanted: &found.wanted,
            membership: &found.membership,
            rollout: &found.rollout.step,
            is_unproven: found.rollout.is_unproven,
            plan: &found.rollout.plan,
            policy: &policy,
            certificate_problems: &self.certificates.problems,
            endpoints: &endpoints,
            now,
        });
        self.print_queue_warning(queue_warning(&status.conditions));
        self.print_warnings(&before, &status);
        found.rollout.report_rollback(&mut status, now);
        let generation = self.desired.cluster.metadata.generation;
        // Only edits wait, not routine renewals. An edited Secret does not change the generation.
        if self.desired.receipt.is_some() || !is_true(&before.conditions, "Ready", generation) {
            let outdated =
                self.begin_reconcile(cluster).outdated_brokers(&self.certificates, &found.observed);
            await_certificate(&mut status, &outdated, generation, now);
        }
        if !self.problems.is_empty() {
            report_invalid_spec(&mut status, &self.problems, generation, now);
        }
        if self.is_ca_lost {
            mark_stalled(&mut status.conditions);
        }
        status.console_urls =
            self.brokers.configured().filter_map(|broker| broker.ports.console_url()).collect();
        keep_transition_times(&mut status.conditions, &before.conditions);
        status.founded = self.is_bootstrapped();
        self.add_restore_status(&mut status);
        let is_ready = is_true(&status.conditions, "Ready", generation);
        let problem = status
            .conditions
            .iter()
            .find(|condition| condition.type_ == "Ready")
            .map(|condition| condition.message.clone());
        let forecast = self.expiry_forecast(cluster);
        // `put_cluster` logs its own errors.
        let _ =
            self.begin_reconcile(cluster).write_status_with_expiry(&mut status, &forecast).await;
        self.statuses.cluster = Some(status);
        self.print_readiness(cluster, is_ready, problem.as_deref()).await;
    }

    pub(super) fn write_cluster_status(&self, status: &MqttClusterStatus) {
        let namespace = self.namespace.clone();
        let identity = Identity { kind: Kind::Cluster, namespace, name: self.name() };
        match self.platform.store.write(&identity, &self.with_status(Some(status.clone()))) {
            Ok(true) => self.platform.metrics.writes.with_label_values(&["MqttCluster"]).inc(),
            Ok(false) => {}
            Err(error) => tracing::error!(%error, "cannot write the cluster's status"),
        }
    }

    fn endpoints(&self, cluster: &ValidatedCluster) -> Vec<Endpoint> {
        let mut endpoints = Vec::new();
        for listener in &cluster.public_ports() {
            for broker in self.brokers.configured() {
                let Some(port) = broker.ports.listeners.get(&listener.name) else { continue };
                endpoints.push(Endpoint {
                    listener: listener.name.clone(),
                    address: self.platform.client_address.with_port(*port),
                });
            }
        }
        endpoints
    }

    /// Prints one line for the initial certificates, and one for each later certificate.
    pub(super) fn print_issued(&self, issued: &[String]) {
        if self.certificates.authority.is_none() && issued.len() > 1 {
            let count = issued.len();
            // A restored or user-provided CA is not in the list.
            self.print(&match issued[0].starts_with("certificate authority") {
                true => format!("created a certificate authority and {} certificates", count - 1),
                false => format!("issued {count} certificates from the existing CA"),
            });
        } else {
            issued.iter().for_each(|line| self.print(line));
        }
    }

    fn print_queue_warning(&mut self, warning: Option<&str>) {
        if let Some(new) = warning.filter(|_| warning != self.reported.queue_warning.as_deref()) {
            self.print(&format!("warning: {new}"));
        }
        self.reported.queue_warning = warning.map(str::to_owned);
    }

    fn print_warnings(&self, before: &MqttClusterStatus, after: &MqttClusterStatus) {
        for fault in after.conditions.iter().flat_map(|it| new_faults(&before.conditions, it)) {
            self.print(&format!("warning: {fault}"));
        }
        let types = [SOURCES_ANSWER, status::REVOCATION_CURRENT];
        let found = after.conditions.iter().filter(|condition| types.contains(&&*condition.type_));
        for new in found.filter(|c| c.status == "False" && !before.conditions.contains(c)) {
            self.print(&format!("warning: {}", new.message));
        }
    }

    fn print_broker_changes(&mut self, found: &Observation) {
        let serving: BTreeSet<String> = found
            .observed
            .iter()
            .filter(|broker| broker.status.as_ref().is_ok_and(|status| status.ready))
            .map(|broker| broker.name.clone())
            .collect();
        for broker in serving.difference(&self.reported.serving) {
            self.platform.console.print_step(broker, "serves");
        }
        self.reported.serving = serving;
        let statuses = found.observed.iter().flat_map(|broker| &broker.status);
        let blocked = statuses.filter(|status| status.ready_message.contains("cannot listen"));
        let blocked =
            BTreeSet::from_iter(blocked.map(|it| (it.name.clone(), it.ready_message.clone())));
        for (broker, error) in blocked.difference(&self.reported.blocked) {
            self.platform
                .console
                .print_step(broker, &format!("{error}; stop the process that uses it"));
        }
        self.reported.blocked = blocked;
        if let Step::Refuse { message, .. } = &found.membership {
            let since = self.reported.blocked_since.get_or_insert_with(Instant::now);
            if since.elapsed() >= PASSING && self.reported.membership != *message {
                self.reported.membership.clone_from(message);
                self.print(message);
            }
        } else {
            self.reported.blocked_since = None;
        }
        let halt = match &found.rollout.step {
            NextStep::Halt { message, .. } => message.as_str(),
            _ => "",
        };
        if self.reported.halt != halt {
            halt.clone_into(&mut self.reported.halt);
            if !halt.is_empty() {
                self.print(halt);
            }
        }
    }

    /// Reports completed edits: policy edits once enforced, and cluster edits once rolled out.
    fn print_completed_edits(&mut self, found: &Observation, is_enforced: bool) {
        self.print_object_problems();
        if self.edits.is_empty() || !is_enforced || !self.reported.was_ever_ready {
            return;
        }
        let is_rolling = !matches!(found.rollout.step, NextStep::Done | NextStep::Halt { .. })
            || found.membership != Step::Aligned;
        let is_halted = matches!(found.rollout.step, NextStep::Halt { .. });
        let (of_cluster, of_permissions): (Vec<Edit>, Vec<Edit>) = std::mem::take(&mut self.edits)
            .into_iter()
            .filter(|edit| !self.is_rejected_integration(edit) && !self.is_rejected_secret(edit))
            .partition(|edit| edit.kind == "MqttCluster");
        if is_rolling {
            self.edits = of_cluster;
        } else if !of_cluster.is_empty() && !is_halted {
            let took = format_duration(self.edits_detected_at.elapsed());
            self.print(&format!("{}: applied after {took}", describe(&of_cluster)));
        }
        if of_permissions.is_empty() {
            return;
        }
        let took = self.edits_detected_at.elapsed();
        let brokers = self.access_control.driver().enforcing_count();
        let revision = self
            .access_control
            .driver()
            .revision()
            .map(|revision| revision.short())
            .unwrap_or_default();
        self.platform.metrics.policy_push_seconds.observe(took.as_secs_f64());
        self.print(&format!(
            "{}: enforced by all {brokers} brokers in {} (policy {revision})",
            describe(&of_permissions),
            format_duration(took)
        ));
    }

    /// Whether an edit concerns a Secret that a problem mentions.
    fn is_rejected_secret(&self, edit: &Edit) -> bool {
        if edit.kind != "Secret" {
            return false;
        }
        let mentions = [format!("Secret {}:", edit.name), format!("Secret {:?}", edit.name)];
        let names_it = |problem: &str| mentions.iter().any(|mention| problem.contains(mention));
        if self.certificates.problems.iter().any(|problem| names_it(problem)) {
            return true;
        }
        let Some(compiled) = self.access_control.driver().compiled() else { return false };
        let credentials =
            compiled.users.keys().filter_map(|name| self.access_control.credentials.get(name));
        let of_users = credentials.filter_map(|known| Some(&known.problem.as_ref()?.message));
        let integrations = compiled.integrations.values();
        let of_integrations =
            integrations.filter_map(|facts| Some(&facts.problem.as_ref()?.message));
        of_users.chain(of_integrations).any(|problem| names_it(problem))
    }

    /// Reports each object that is not fully applied, once.
    fn print_object_problems(&mut self) {
        let Some(compiled) = self.access_control.driver().compiled() else { return };
        // Their state changes only on recompilation.
        if self.reported.objects_compilation == self.access_control.compilations() {
            return;
        }
        let mut lines = BTreeSet::new();
        for (name, facts) in &compiled.users {
            let credentials = self.access_control.credentials.get(name);
            let issue = credentials.and_then(|known| known.problem.as_ref());
            if let Some(problem) = issue.or(facts.problems.first()) {
                lines.insert(format!("MqttUser {name} is not applied: {problem}"));
            }
        }
        for (name, facts) in &compiled.acls {
            for problem in facts.problems.iter().filter(|it| it.reason != Propagating) {
                lines.insert(format!("MqttAcl {name} is not applied: {problem}"));
            }
            lines.extend(facts.all_warnings().map(|warning| format!("MqttAcl {name}: {warning}")));
        }
        for line in lines.difference(&self.reported.objects) {
            self.print(line);
        }
        self.reported.objects = lines;
        self.reported.objects_compilation = self.access_control.compilations();
    }

    async fn print_readiness(
        &mut self,
        cluster: &ValidatedCluster,
        is_ready: bool,
        problem: Option<&str>,
    ) {
        if is_ready == self.reported.is_ready {
            self.reported.unready_since = None;
            return;
        }
        if !is_ready {
            let since = self.reported.unready_since.get_or_insert_with(Instant::now);
            if since.elapsed() >= PASSING {
                self.reported.is_ready = false;
                self.print(&format!("not Ready: {}", problem.unwrap_or_default()));
            }
            return;
        }
        self.reported.is_ready = true;
        let console = if self.reported.was_ever_ready { None } else { self.console_link().await };
        let revision = self
            .access_control
            .driver()
            .revision()
            .map(|revision| revision.short())
            .unwrap_or_default();
        let text = format!(
            "Ready: all {} brokers serve and enforce policy {revision} ({} users, {} ACLs)",
            self.reported.serving.len(),
            self.desired.users.len(),
            self.desired.acls.len()
        );
        self.print(&text);
        if !std::mem::replace(&mut self.reported.was_ever_ready, true) {
            self.edits.clear();
            self.print_summary(cluster, console);
        }
    }

    fn print_summary(&self, cluster: &ValidatedCluster, console: Option<String>) {
        let Some(compiled) = self.access_control.driver().compiled() else { return };
        let summary = Summary {
            cluster,
            desired: &self.desired,
            compiled,
            brokers: self.brokers.configured().collect(),
            store: &self.platform.store,
            manifests: &self.platform.manifests,
            client_address: self.platform.client_address,
            console,
        };
        self.platform.console.print_text(&format!("\n{}\n", summary.text()));
    }
}

/// Describes edits as `MqttAcl pumps changed (acl.yaml)`, or as counts.
fn describe(edits: &[Edit]) -> String {
    const LISTED_MAX: usize = 3;
    if edits.len() <= LISTED_MAX {
        let each: Vec<String> = edits
            .iter()
            .map(|edit| format!("{} {} {} ({})", edit.kind, edit.name, edit.verb, edit.source))
            .collect();
        return each.join(", ");
    }
    let count = |verb| edits.iter().filter(|edit| edit.verb == verb).count();
    let counts = [
        ("created", count("created")),
        ("changed", count("changed")),
        ("deleted", count("deleted")),
    ];
    let each: Vec<String> = counts
        .iter()
        .filter(|(_, count)| *count > 0)
        .map(|(verb, count)| format!("{count} {verb}"))
        .collect();
    format!("{} objects: {}", edits.len(), each.join(", "))
}
