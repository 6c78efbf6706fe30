//! One reconcile of a local cluster: the steps of [`crate::reconcile`], with broker processes. IO.

use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use operator_api::AccessObject as _;
use operator_api::cluster::AuthenticationMethod;
use operator_core::balance::BalanceInput;
use operator_core::cluster::{
    ClusterFacts, Problem, ProblemReason, ValidatedCluster, supported_versions, validate,
};
use operator_core::membership::{self, Step};
use operator_core::rollout::{NextStep, RolloutTarget};
use operator_core::user::credentials::client_listener;
use operator_core::user::{orphaned, stale_credentials};

use super::super::terminal::Progress;
use super::configuration::{Request, assign_ports, write};
use super::metadata_file::ClusterRecord;
use super::report::Observation;
use super::{
    AT_REST, CERTIFICATES_EVERY, ClusterTask, EDIT_FRESH, EDIT_UNDER_WAY, UNDER_WAY, certificates,
    credentials, launch_options, now,
};
use crate::broker_admin::{BrokerEndpoint, HttpsAdmin};
use crate::error_chain::with_causes;
use crate::policy_sync;
use crate::reconcile::balance;
use crate::reconcile::membership_change::{self, Changed};

/// Local brokers have no pod template, and differ only in their configuration.
const TEMPLATE: &str = "current";

impl ClusterTask {
    /// Reconciles once. Returns the delay until the next reconcile.
    pub(super) async fn reconcile(&mut self) -> Duration {
        if self.is_desired_new {
            self.is_desired_new = false;
            // Users, rules and Secrets take effect even if the spec is refused.
            self.certificates_at = None;
            let problems = self.accept_spec().err().unwrap_or_default();
            if !problems.is_empty() {
                self.report_invalid_spec(&problems);
            }
            self.problems = problems;
        }
        let Some(cluster) = self.cluster.clone() else { return AT_REST };
        if self.waits_for_archive(&cluster) {
            return UNDER_WAY;
        }
        self.reconcile_orphans(&cluster);
        self.refresh_access_control(&cluster).await;
        if self.modules.is_due() {
            self.compile_integrations(&cluster);
        }
        self.copy_integration_secrets(&cluster).await;
        self.brokers.start(&launch_options(&self.platform, &self.namespace));
        let Some(admin) = self.admin.clone() else { return AT_REST };
        let pushed = self.access_control.push(&*admin, &self.brokers).await;
        self.platform.metrics.count_records_sent(pushed.upserts, pushed.removals);
        self.brokers.poll_statuses(&*admin).await;
        let is_enforced =
            self.access_control.observe(&self.brokers) && self.deleted_users.is_empty();
        self.sync_revocations(&*admin).await;
        let found = self.observe_and_plan(&cluster);
        if self.record_decision(&found.rollout) {
            return Duration::ZERO;
        }
        self.stop_removed_brokers(&cluster, &found);
        let is_rotated = self.rotate_ca(&cluster, &found.observed).await;
        let acted = self.execute_step(&admin, &cluster, &found).await;
        self.rebalance(&admin, &cluster, &found).await;
        self.finish_restore(is_enforced);
        self.reconcile_backups(&cluster);
        self.report(&cluster, &found, is_enforced).await;
        self.desired.receipt.take_if(|_| is_enforced);
        self.push_diagnosis(&admin, &found).await;
        if is_rotated || acted {
            return Duration::ZERO;
        }
        self.requeue_delay(&found, is_enforced)
    }

    fn requeue_delay(&self, found: &Observation, is_enforced: bool) -> Duration {
        let behind = self.access_control.driver().behind_for(policy_sync::now());
        let is_settled = found.membership == Step::Aligned
            && found.rollout.step == NextStep::Done
            && is_enforced;
        match behind {
            Some(elapsed) if elapsed < EDIT_FRESH && found.membership == Step::Aligned => {
                EDIT_UNDER_WAY
            }
            _ if self.backups.values().any(Option::is_some) => UNDER_WAY,
            _ if is_settled || found.rollout.is_held() && is_enforced => AT_REST,
            _ if matches!(found.rollout.step, NextStep::Halt { .. }) && is_enforced => AT_REST,
            _ => UNDER_WAY,
        }
    }

    /// Adopts the latest spec. The error says why it is not applied.
    fn accept_spec(&mut self) -> Result<(), Vec<Problem>> {
        let manifest = self.manifest();
        let internal = |message: String| vec![Problem::new(ProblemReason::InvalidValue, message)];
        if self.record.is_none() {
            let replicas = u16::try_from(manifest.spec.replicas).unwrap_or(1);
            let record = ClusterRecord::open(&self.platform.state, &self.scoped_name, replicas)
                .map_err(internal)?;
            self.record = Some(record);
        }
        let Some(record) = &self.record else { return Ok(()) };
        let authority = manifest.spec.tls.authority.secret_name.as_ref();
        let authority = authority.and_then(|name| self.desired.secrets.get(name));
        let facts = ClusterFacts {
            cluster_id: record.cluster_id.clone(),
            is_bootstrapped: record.founded,
            has_authority_secret: authority.is_some(),
            has_parent_ca: authority.is_some_and(|it| !operator_pki::has_intermediates(&it.1)),
            ..ClusterFacts::default()
        };
        supported_versions::check_wanted(&manifest).map_err(|problem| vec![problem])?;
        let mut cluster = validate(&manifest, &facts)?;
        self.begin_reconcile(&cluster).check_secrets()?;
        if let Some(reverted) = self.accept_or_roll_back(&manifest) {
            cluster = validate(&reverted, &facts)?;
        }
        let further = &manifest.spec.tls.subject_alt_names;
        cluster.server_names = certificates::server_names(self.platform.client_address, further);
        let replicas = self.replicas_to_run(&cluster);
        self.configure(&cluster, replicas)
            .map_err(|message| vec![Problem::new(ProblemReason::InvalidConfiguration, message)])?;
        self.cluster = Some(cluster);
        Ok(())
    }

    /// The number of brokers that should be running now.
    fn replicas_to_run(&self, cluster: &ValidatedCluster) -> u16 {
        let (running, is_bootstrapped) = self.record.as_ref().map_or((0, false), |record| {
            // A cluster that is not bootstrapped has nothing to lose.
            (if record.founded { record.replicas } else { 0 }, record.founded)
        });
        membership::replicas_to_apply(cluster, running, is_bootstrapped, self.brokers.statuses())
    }

    /// Stops brokers that are no longer members.
    fn stop_removed_brokers(&mut self, cluster: &ValidatedCluster, found: &Observation) {
        let replicas = self.replicas_to_run(cluster);
        if found.observed.len() <= usize::from(replicas) {
            return;
        }
        if let Err(problem) = self.configure(cluster, replicas) {
            self.print(&format!("cannot stop surplus brokers: {problem}"));
        }
    }

    /// Configures `replicas` brokers and stops any others.
    fn configure(&mut self, cluster: &ValidatedCluster, replicas: u16) -> Result<(), String> {
        let Some(record) = &mut self.record else { return Ok(()) };
        let platform = &self.platform;
        let request = Request {
            state: &platform.state,
            store: &platform.store,
            cluster,
            scoped_name: &self.scoped_name,
            listener_port_base: platform.listener_port_base,
            client_address: platform.client_address,
            are_running: self.brokers.is_any_running(),
        };
        let before = record.clone();
        record.replicas = replicas;
        assign_ports(&request, record)?;
        let path_exists =
            platform.state.path(format!("clusters/{}/cluster.json", self.scoped_name)).exists();
        if *record != before || !path_exists {
            record.save(&platform.state, &self.scoped_name).map_err(|error| with_causes(&error))?;
        }
        self.brokers.configure(write(&request, record)?);
        Ok(())
    }

    /// Reports a spec that cannot be applied. Running brokers are unaffected.
    fn report_invalid_spec(&mut self, problems: &[Problem]) {
        let object = self.with_status(self.statuses.cluster.clone());
        let status = operator_core::cluster::failure_status::invalid(&object, problems, now());
        self.write_cluster_status(&status);
        self.statuses.cluster = Some(status);
        for problem in problems {
            self.print(&format!("not applied: {}: {}", problem.reason.as_str(), problem.message));
        }
        self.edits.clear();
    }

    /// Renews certificates and credentials if due, and recompiles the access policy if changed.
    async fn refresh_access_control(&mut self, cluster: &ValidatedCluster) {
        let is_due = self.certificates_at.is_none_or(|at| at.elapsed() >= CERTIFICATES_EVERY);
        if !is_due && !self.access_control.credentials.has_due_rotation(now()) {
            return;
        }
        let is_new = self.certificates_at.replace(Instant::now()).is_none();
        self.sync_certificates(cluster).await;
        self.compile_integrations(cluster);
        let Some(authority) = &self.certificates.authority else { return };
        let uris = (
            self.uri(cluster, AuthenticationMethod::Password),
            self.uri(cluster, AuthenticationMethod::X509),
        );
        let locked_out = std::cell::RefCell::new(Vec::new());
        let request = credentials::Request {
            store: &self.platform.store,
            authority,
            cluster_id: &cluster.cluster_id,
            secrets: &self.desired.secrets,
            uris: (&uris.0, &uris.1),
            revoked: &self.known_revocations(),
            orphans: &self.orphans,
            progress: Progress::start(&self.platform.console, &self.scoped_name),
            on_checked: &|user, look| {
                // Issuers are ignored here, so no key is pinned.
                let (name, has_password) =
                    (user.key().into_owned(), user.spec.authentication.x509.is_none());
                if has_password && look.locks_out(user, self.statuses.users.get(&name)) {
                    locked_out.borrow_mut().push(name);
                }
            },
        };
        let is_changed =
            self.access_control.credentials.reconcile(&request, &self.desired.users, now());
        if !locked_out.borrow().is_empty() {
            self.print(&format!(
                "warning: {}",
                stale_credentials::lockout_warning(&locked_out.borrow())
            ));
        }
        let restored = &self.access_control.credentials.restored_by;
        if is_changed && !restored.is_empty() {
            self.print(&orphaned::restored_note(&Vec::from_iter(restored.keys().cloned())));
        }
        if is_new || is_changed || self.access_control.driver().compiled().is_none() {
            self.access_control.compile(cluster, &self.desired);
        }
    }

    /// The local connection URI for an authentication method.
    fn uri(&self, cluster: &ValidatedCluster, method: AuthenticationMethod) -> String {
        let listener = client_listener(cluster, method);
        let first = self.brokers.configured().next();
        let port = listener.zip(first).and_then(|(l, first)| first.ports.listeners.get(&l.name));
        match listener.zip(port) {
            Some((listener, port)) => {
                let address = self.platform.client_address.with_port(*port);
                format!("{}://{address}", listener.protocol.scheme())
            }
            None => String::new(),
        }
    }

    /// Collects the brokers' reports and the planners' decisions.
    fn observe_and_plan(&self, cluster: &ValidatedCluster) -> Observation {
        let observed = self.brokers.observed(&self.platform.version, TEMPLATE);
        let now = now();
        let asked: Vec<_> = observed.iter().map(|broker| broker.for_membership(now)).collect();
        let desired = membership::Desired {
            cluster_id: cluster.cluster_id.clone(),
            brokers: (0..cluster.replicas).map(|ordinal| cluster.names.broker(ordinal)).collect(),
            voters: cluster.voters,
            is_bootstrapped: self.is_bootstrapped(),
            awaits_backup: cluster.awaits_backup,
        };
        let membership = membership::next_step(&desired, &asked);
        let wanted = RolloutTarget {
            brokers: usize::from(cluster.replicas),
            version: self.platform.version.clone(),
            template: TEMPLATE.to_owned(),
            policy_revision: self
                .access_control
                .driver()
                .revision()
                .map(|revision| revision.to_string()),
            is_membership_aligned: membership == Step::Aligned,
        };
        let rollout = self.decide_rollout(cluster, &wanted, &observed);
        Observation { observed, wanted, membership, rollout }
    }

    /// Takes at most one step. Returns whether it did.
    async fn execute_step(
        &mut self,
        admin: &HttpsAdmin,
        cluster: &ValidatedCluster,
        found: &Observation,
    ) -> bool {
        if found.membership == Step::RecordFounded {
            self.set_bootstrapped();
            return true;
        }
        if found.membership.is_action() {
            let step = &found.membership;
            let at = |name: &str| self.endpoint(name);
            match membership_change::change_membership(admin, at, cluster, step).await {
                Ok(Some(Changed { broker, description })) => {
                    self.platform.console.print_step(&broker, &description);
                    if matches!(step, Step::Remove { .. }) {
                        self.platform.metrics.disruptions.with_label_values(&["Remove"]).inc();
                    }
                    if matches!(step, Step::Bootstrap { .. }) {
                        self.set_bootstrapped();
                    }
                    return true;
                }
                Ok(None) => {}
                // Usually transient: a recent leader change, or a peer link that is not up yet.
                Err(problem) => tracing::info!(
                    step = step.as_str(),
                    problem,
                    "membership change failed; retrying"
                ),
            }
            return false;
        }
        match &found.rollout.step {
            NextStep::TransferLeadership { broker, .. }
            | NextStep::Drain { broker }
            | NextStep::EndDrain { broker } => {
                let at = |name: &str| self.endpoint(name);
                match membership_change::prepare_restart(admin, at, cluster, &found.rollout.step)
                    .await
                {
                    Ok(Some(changed)) => {
                        self.platform.console.print_step(&changed.broker, &changed.description);
                    }
                    Ok(None) => {}
                    Err(problem) => {
                        tracing::warn!(broker, problem, "cannot transfer leadership or drain")
                    }
                }
                false
            }
            NextStep::Restart { broker, reason } => {
                let text = format!("restarting: {}", reason.as_str());
                self.platform.console.print_step(broker, &text);
                let disruptions = &self.platform.metrics.disruptions;
                disruptions.with_label_values(&[reason.as_str()]).inc();
                self.brokers.restart(broker);
                true
            }
            NextStep::Done | NextStep::Wait { .. } | NextStep::Halt { .. } => false,
        }
    }

    /// Takes one rebalancing step. The steady-state interval is short enough for the next.
    async fn rebalance(&self, admin: &HttpsAdmin, cluster: &ValidatedCluster, found: &Observation) {
        let is_settled = found.membership == Step::Aligned && found.rollout.step == NextStep::Done;
        let situation = BalanceInput {
            rollout: &cluster.rollout,
            observed: &found.observed,
            is_settled,
            now: now(),
        };
        let decision = balance::rebalance(admin, |name| self.endpoint(name), situation).await;
        if let Some(news) = decision.event {
            self.print(&news.note);
        }
    }

    fn endpoint(&self, broker: &str) -> Result<BrokerEndpoint, String> {
        let found = self.brokers.endpoint(broker).cloned();
        found.ok_or_else(|| format!("unknown broker {broker}"))
    }

    fn set_bootstrapped(&mut self) {
        let Some(record) = &mut self.record else { return };
        record.founded = true;
        if let Err(error) = record.save(&self.platform.state, &self.scoped_name) {
            tracing::error!(%error, "cannot record the cluster's bootstrap");
        }
    }

    /// The name of the cluster's object.
    pub(super) fn name(&self) -> String {
        self.desired.cluster.name_any()
    }
}
