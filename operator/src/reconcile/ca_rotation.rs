//! Drives CA rotation: passes the spec and broker reports to the `operator-pki` planner, and writes
//! its result to the CA Secrets and the status.

use std::sync::Arc;
use std::time::Duration;

use broker_revocation::{Reason, Revocation};
use operator_api::MqttUser;
use operator_api::cluster::AuthorityReport;
use operator_core::cluster::ValidatedCluster;
use operator_core::rollout::Observed;
use operator_pki::{
    Authority, Broker, BrokerTlsState, CaSpec, CasInUse, Counters, Phase, PkiError, Progress,
    RotationEvent, RotationInputs, SecretData, Source, advance_rotation,
};

use super::certificates::contains_entries;
use super::{
    Backend, Certificates, Content, Event, Freshness, Reconcile, authority_secret, ca_loss,
};

/// The desired CA state. `given` is the external CA's Secret, if it exists.
pub(super) fn desired_ca_state<'a>(
    cluster: &'a ValidatedCluster,
    given: Option<&'a SecretData>,
    is_bootstrapped: bool,
    in_use: CasInUse<'a>,
) -> CaSpec<'a> {
    CaSpec {
        cluster_name: &cluster.name,
        cluster_id: &cluster.cluster_id,
        server_names: &cluster.server_names,
        source: match (&cluster.authority_secret, given) {
            (None, _) => Source::Own,
            (Some(_), Some(given)) => Source::Given(given),
            (Some(_), None) => Source::Missing,
        },
        counters: counters(cluster),
        retire: &cluster.rotation.retire,
        is_bootstrapped,
        in_use,
    }
}

/// A counter of the spec.
pub(super) fn counter(of_spec: Option<i32>) -> u32 {
    of_spec.and_then(|at| u32::try_from(at).ok()).unwrap_or(0)
}

fn counters(cluster: &ValidatedCluster) -> Counters {
    let spec = &cluster.rotation;
    Counters {
        root: counter(spec.root),
        server: counter(spec.server),
        peer: counter(spec.peer),
        client: counter(spec.client),
        admin: counter(spec.admin),
    }
}

/// The rotation result of one reconcile.
pub(crate) struct Rotation<E> {
    /// `status.authority`.
    pub(crate) report: Option<AuthorityReport>,
    /// The reachable brokers that have not loaded their new files yet.
    pub(crate) lagging_brokers: Vec<String>,
    /// Whether a step was due.
    pub(crate) is_due: bool,
    /// Whether it was taken.
    pub(crate) is_taken: bool,
    /// Why it could not be planned or stored.
    pub(crate) problem: Option<E>,
}

/// The combined rotation state of the cluster CAs and the enrolment CA.
struct Both<E> {
    /// The phase of the waiting rotation, if any.
    phase: Phase,
    messages: Vec<String>,
    waiting_for: Vec<String>,
    /// The results of the steps that were due.
    steps: Vec<Result<bool, E>>,
}

impl<E> Both<E> {
    fn add<T>(&mut self, progress: Progress<T>) -> Option<(T, RotationEvent)> {
        if matches!(self.phase, Phase::Stable | Phase::Retiring) && progress.phase != Phase::Stable
        {
            self.phase = progress.phase;
        }
        if !progress.message.is_empty() && !self.messages.contains(&progress.message) {
            self.messages.push(progress.message);
        }
        self.waiting_for.extend(progress.waiting_for);
        self.waiting_for.sort();
        self.waiting_for.dedup();
        progress.step
    }
}

impl<B: Backend> Reconcile<'_, B> {
    /// Advances a rotation by one step if the brokers are ready.
    ///
    /// `users` is used only during a rotation. `issued` returns a user's current and earlier
    /// certificates.
    pub(crate) async fn rotate_ca(
        &self,
        certificates: &Certificates<B::Error>,
        brokers: &[Observed],
        users: impl FnOnce() -> Vec<Arc<MqttUser>>,
        issued: impl Fn(&MqttUser, Reason) -> Vec<Revocation>,
    ) -> Rotation<B::Error> {
        let seen: Vec<Broker> = brokers.iter().map(broker).collect();
        let (messages, waiting_for, steps) = (Vec::new(), Vec::new(), Vec::new());
        let (mut both, mut problem) =
            (Both { phase: Phase::Stable, messages, waiting_for, steps }, None);
        // The fallback for a damaged CA Secret has no counters, unless it was rotating.
        let is_asked = !self.cluster.rotation.is_unset() && certificates.is_stored;
        if let Some(from) =
            certificates.authority.as_ref().filter(|it| is_asked || !it.is_managed_unrotated())
        {
            let users = if from.is_rotating() { users() } else { Vec::new() };
            let planned =
                self.plan_rotation(from, certificates.leaves.as_deref(), &seen, &users, issued);
            match planned.map(|progress| both.add(progress)) {
                Ok(None) => {}
                Ok(Some((to, event))) => {
                    let (name, from) = (authority_secret(self.cluster), from.secret_data());
                    both.steps
                        .push(self.store_step(&name, &from, Content::Authority(&to), &event).await);
                }
                Err(source) => problem = Some(self.authority_error(source)),
            }
        }
        if let Some(from) = &certificates.enrolment
            && let Some((to, event)) = both.add(from.advance_rotation(&seen, self.now))
        {
            let name = self.cluster.names.enrolment_ca_secret();
            let (from, to) = (from.secret_data(), to.secret_data());
            both.steps.push(self.store_step(&name, &from, Content::EnrolmentCa(&to), &event).await);
        }
        let answering = brokers.iter().filter(|broker| broker.status.is_ok());
        let names = answering.map(|broker| broker.name.clone());
        Rotation {
            report: self.authority_report(certificates, &both),
            lagging_brokers: names.filter(|name| both.waiting_for.contains(name)).collect(),
            is_due: !both.steps.is_empty(),
            is_taken: both.steps.iter().any(|taken| matches!(taken, Ok(true))),
            problem: problem.or(both.steps.into_iter().find_map(Result::err)),
        }
    }

    /// `status.authority`. It keeps listing the CAs of a Secret that can't be used.
    fn authority_report(
        &self,
        certificates: &Certificates<B::Error>,
        both: &Both<B::Error>,
    ) -> Option<AuthorityReport> {
        let stored = certificates.authority.as_ref().filter(|_| certificates.is_stored);
        let mut cas = stored.map_or_else(|| self.recorded_authority().cas, |it| it.list_cas());
        let mut messages = both.messages.clone();
        match (&certificates.enrolment, &self.cluster.enrolment) {
            (Some(ca), _) => cas.extend(ca.list_cas()),
            (None, Some(spec)) if spec.ca_secret_ref.is_none() => {
                cas.extend(self.recorded_enrolment_ca().cas);
            }
            (None, Some(_)) if counter(self.cluster.rotation.enrolment) > 0 => {
                let advice =
                    "a rotation counter cannot replace an external enrolment CA: change its Secret";
                messages.push(advice.into());
            }
            (None, _) => {}
        }
        let phase = match both.phase {
            Phase::Stable => "Stable",
            Phase::Trusting => "Trusting",
            Phase::Issuing => "Issuing",
            Phase::Retiring => "Retiring",
        };
        (!cas.is_empty()).then(|| AuthorityReport {
            phase: phase.to_owned(),
            message: messages.join("; "),
            waiting_for: both.waiting_for.clone(),
            certificates: cas.into_iter().map(ca_loss::to_report).collect(),
        })
    }

    /// Runs the planner.
    fn plan_rotation(
        &self,
        authority: &Authority,
        leaves: Option<&[String]>,
        brokers: &[Broker],
        users: &[Arc<MqttUser>],
        issued: impl Fn(&MqttUser, Reason) -> Vec<Revocation>,
    ) -> Result<Progress, PkiError> {
        let certified = users.iter().filter(|user| user.spec.authentication.x509.is_some());
        let of_users = certified.map(|user| super::credentials::lifetime_of(user));
        let facts = RotationInputs {
            brokers,
            leaves,
            leaf_lifetime_max: of_users.fold(self.cluster.leaf_lifetime, Duration::max),
            trusted_root: self.cluster.rotation.trusted_root.as_deref(),
            counters: counters(self.cluster),
        };
        let progress = advance_rotation(authority, &facts, self.now)?;
        // Only this step sets the dates of old CAs, so only it reads the Secrets of all users.
        if !matches!(progress.step, Some((_, RotationEvent::Served))) {
            return Ok(progress);
        }
        // A certificate may outlast its user's present lifetime.
        let all = users.iter().flat_map(|user| issued(user, Reason::Unspecified));
        let last = all.filter_map(|certificate| certificate.expires_at).max().unwrap_or(0);
        let rest = u64::try_from(last.saturating_sub(self.now.as_second())).unwrap_or(0);
        let leaf_lifetime_max = facts.leaf_lifetime_max.max(Duration::from_secs(rest));
        advance_rotation(authority, &RotationInputs { leaf_lifetime_max, ..facts }, self.now)
    }

    /// Stores a step; returns whether it did.
    async fn store_step(
        &self,
        name: &str,
        from: &SecretData,
        to: Content<'_>,
        event: &RotationEvent,
    ) -> Result<bool, B::Error> {
        // If the Secret changed while the brokers were queried, leave it to a later reconcile.
        let is_unchanged = |found: SecretData| contains_entries(&found, from);
        if !self.is_bootstrapped
            || !self.backend.read(name, Freshness::Fresh).await?.is_some_and(is_unchanged)
        {
            return Ok(false);
        }
        self.backend.write(name, to).await?;
        self.backend.tell(Event::Rotated(event)).await;
        Ok(true)
    }
}

fn broker(observed: &Observed) -> Broker {
    let tls_state = observed.status.as_ref().ok().map(|status| {
        let reported = &status.certificates;
        BrokerTlsState {
            server: reported.server.as_ref().map(|served| served.fingerprint.clone()),
            peer: reported.peer.as_ref().map(|served| served.fingerprint.clone()),
            client_trust: reported.client_trust_digest.clone(),
            admin_trust: reported.admin_trust_digest.clone(),
            peer_trust: reported.peer_trust_digest.clone(),
            enrolment_ca: reported.enrolment.as_ref().map(|cas| cas.issuing.clone()),
            enrolment_trust: reported
                .enrolment
                .iter()
                .flat_map(|cas| cas.trusted.clone())
                .collect(),
        }
    });
    Broker { name: observed.name.clone(), tls_state }
}

/// Whether a rotation is waiting for brokers or the user. `Retiring` ends automatically.
pub(crate) fn is_waiting(report: &AuthorityReport) -> bool {
    matches!(&*report.phase, "Trusting" | "Issuing")
}
