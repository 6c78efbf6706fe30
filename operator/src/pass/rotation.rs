//! Rotation of CAs: from the spec and the brokers' reports to the planner of `operator-pki`, and from
//! its answer to the authority's Secret and the status.

use std::sync::Arc;
use std::time::Duration;

use broker_revocation::{Reason, Revocation};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::cluster::{AuthorityReport, CaReport};
use operator_api::{MqttUser, measure};
use operator_core::cluster::ValidatedCluster;
use operator_core::rollout::Observed;
use operator_pki::{
    Authority, Broker, Counters, Facts, News, Phase, PkiError, Progress, SecretData, Seen, Source,
    Standing, Wish, advance_rotation,
};

use super::certificates::holds;
use super::{Age, Backend, Certificates, Content, Event, Pass, authority_secret};

/// What the spec asks for. `given` is the Secret of an authority from outside, if it is there.
pub(super) fn wish<'a>(
    cluster: &'a ValidatedCluster,
    given: Option<&'a SecretData>,
    is_founded: bool,
) -> Wish<'a> {
    Wish {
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
        is_founded,
    }
}

fn counters(cluster: &ValidatedCluster) -> Counters {
    let of = |counter: Option<i32>| counter.and_then(|at| u32::try_from(at).ok()).unwrap_or(0);
    let spec = &cluster.rotation;
    Counters {
        root: of(spec.root),
        server: of(spec.server),
        peer: of(spec.peer),
        client: of(spec.client),
        admin: of(spec.admin),
    }
}

/// What a pass says of a rotation.
pub(crate) struct Rotation<E> {
    /// `status.authority`.
    pub(crate) report: Option<AuthorityReport>,
    /// The brokers that answer, and have yet to read their new files.
    pub(crate) behind: Vec<String>,
    /// Whether a step was due.
    pub(crate) is_due: bool,
    /// Whether it was taken.
    pub(crate) is_taken: bool,
    /// Why it could not be planned or stored.
    pub(crate) problem: Option<E>,
}

impl<B: Backend> Pass<'_, B> {
    /// Takes the next step of a rotation if the brokers' reports allow it.
    ///
    /// The `users` matter only while the authority is rotating. `issued` gives the present and
    /// earlier certificates of one.
    pub(crate) async fn rotate(
        &self,
        certificates: &Certificates<B::Error>,
        brokers: &[Observed],
        users: impl FnOnce() -> Vec<Arc<MqttUser>>,
        issued: impl Fn(&MqttUser, Reason) -> Vec<Revocation>,
    ) -> Rotation<B::Error> {
        let behind = Vec::new();
        let none = Rotation { report: None, behind, is_due: false, is_taken: false, problem: None };
        let Some(authority) = &certificates.authority else { return none };
        // What is recalled of a damaged authority has no counters, unless it was rotating.
        let is_recalled = authority.client_authorities().is_empty();
        if authority.is_plain() && (self.cluster.rotation.is_unset() || is_recalled) {
            return none;
        }
        let users = if authority.is_rotating() { users() } else { Vec::new() };
        let leaves = certificates.leaves.as_deref();
        let progress = match self.plan(authority, leaves, brokers, &users, issued) {
            Ok(progress) => progress,
            Err(source) => return Rotation { problem: Some(self.authority_error(source)), ..none },
        };
        let taken = match &progress.step {
            Some((after, news)) if self.is_founded => self.step(authority, after, news).await,
            _ => Ok(false),
        };
        let answering = brokers.iter().filter(|broker| broker.status.is_ok());
        let names = answering.map(|broker| broker.name.clone());
        Rotation {
            report: Some(report(authority, &progress)),
            behind: names.filter(|name| progress.waiting_for.contains(name)).collect(),
            is_due: progress.step.is_some(),
            is_taken: matches!(taken, Ok(true)),
            problem: taken.err(),
        }
    }

    /// Asks the planner.
    fn plan(
        &self,
        authority: &Authority,
        leaves: Option<&[String]>,
        brokers: &[Observed],
        users: &[Arc<MqttUser>],
        issued: impl Fn(&MqttUser, Reason) -> Vec<Revocation>,
    ) -> Result<Progress, PkiError> {
        let brokers: Vec<Broker> = brokers.iter().map(broker).collect();
        let of_user = |user: &Arc<MqttUser>| -> Option<Duration> {
            measure::duration(&user.spec.authentication.x509.as_ref()?.lifetime)
        };
        let of_users = users.iter().filter_map(of_user);
        let facts = Facts {
            brokers: &brokers,
            leaves,
            leaf_lifetime_max: of_users.fold(self.cluster.leaf_lifetime, Duration::max),
            trusted_root: self.cluster.rotation.trusted_root.as_deref(),
            counters: counters(self.cluster),
        };
        let progress = advance_rotation(authority, &facts, self.now)?;
        // Only this step sets the dates of old CAs, so only it reads the Secrets of all users.
        if !matches!(progress.step, Some((_, News::Served))) {
            return Ok(progress);
        }
        // A certificate may outlast its user's present lifetime.
        let all = users.iter().flat_map(|user| issued(user, Reason::Unspecified));
        let last = all.filter_map(|certificate| certificate.expires_at).max().unwrap_or(0);
        let rest = u64::try_from(last.saturating_sub(self.now.as_second())).unwrap_or(0);
        let leaf_lifetime_max = facts.leaf_lifetime_max.max(Duration::from_secs(rest));
        advance_rotation(authority, &Facts { leaf_lifetime_max, ..facts }, self.now)
    }

    /// Stores a step; returns whether it did.
    async fn step(&self, from: &Authority, to: &Authority, news: &News) -> Result<bool, B::Error> {
        let name = authority_secret(self.cluster);
        // Somebody has changed it while the brokers were asked: a later pass starts from there.
        if !self.backend.read(&name, Age::Fresh).await?.is_some_and(|found| holds(&found, from)) {
            return Ok(false);
        }
        self.backend.write(&name, Content::Authority(to)).await?;
        self.backend.tell(Event::Rotated(news)).await;
        Ok(true)
    }
}

fn broker(observed: &Observed) -> Broker {
    let seen = observed.status.as_ref().ok().map(|status| {
        let reported = &status.certificates;
        Seen {
            server: reported.server.as_ref().map(|served| served.fingerprint.clone()),
            peer: reported.peer.as_ref().map(|served| served.fingerprint.clone()),
            client_trust: reported.client_trust_digest.clone(),
            admin_trust: reported.admin_trust_digest.clone(),
            peer_trust: reported.peer_trust_digest.clone(),
        }
    });
    Broker { name: observed.name.clone(), seen }
}

/// Whether a rotation waits for brokers or for a person. `Retiring` ends by itself.
pub(crate) fn is_waiting(report: &AuthorityReport) -> bool {
    matches!(&*report.phase, "Trusting" | "Issuing")
}

/// `status.authority`.
fn report(authority: &Authority, progress: &Progress) -> AuthorityReport {
    let phase = match progress.phase {
        Phase::Stable => "Stable",
        Phase::Trusting => "Trusting",
        Phase::Issuing => "Issuing",
        Phase::Retiring => "Retiring",
    };
    let certificates = authority.listed().into_iter().map(|listed| {
        let state = match listed.standing {
            Standing::Next => "Next",
            Standing::Current => "Current",
            Standing::Retiring => "Retiring",
            Standing::CrossSigning => "CrossSigning",
        };
        CaReport {
            id: listed.id,
            state: state.to_owned(),
            rotation: listed.counter.map(i64::from),
            until: listed.until.map(Time),
        }
    });
    AuthorityReport {
        phase: phase.to_owned(),
        message: progress.message.clone(),
        waiting_for: progress.waiting_for.clone(),
        certificates: certificates.collect(),
    }
}
