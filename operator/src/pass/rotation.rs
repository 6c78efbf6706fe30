//! Rotation of CAs, the same on both platforms: from the spec and the brokers' reports to the
//! planner of `operator-pki`, and from its answer to the status. Pure.

use std::sync::Arc;
use std::time::Duration;

use broker_revocation::Revocation;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::cluster::{AuthorityReport, CaReport};
use operator_api::{MqttUser, measure};
use operator_core::cluster::ValidatedCluster;
use operator_core::rollout::Observed;
use operator_pki::{
    Authority, Broker, Counters, Facts, News, Phase, PkiError, Progress, SecretData, Seen, Source,
    Standing, Wish, advance_rotation,
};

/// The Secret that holds a cluster's authority.
pub(crate) fn secret_name(cluster: &ValidatedCluster) -> String {
    match cluster.authority_secret {
        None => cluster.names.ca_secret(),
        Some(_) => cluster.names.ca_in_force_secret(),
    }
}

/// What the spec asks for. `given` is the Secret of an authority from outside, if it is there.
pub(crate) fn wish<'a>(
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

/// The certificate in the Secret of a leaf.
pub(crate) fn leaf_pem(data: &SecretData) -> String {
    data.get("tls.crt").map(|pem| String::from_utf8_lossy(pem).into_owned()).unwrap_or_default()
}

/// What one pass has found.
#[derive(Clone, Copy)]
pub(crate) struct Situation<'a> {
    pub(crate) cluster: &'a ValidatedCluster,
    pub(crate) authority: &'a Authority,
    /// As [`Facts::leaves`].
    pub(crate) leaves: Option<&'a [String]>,
    pub(crate) brokers: &'a [Observed],
    /// The cluster's users. They matter only while the authority is rotating.
    pub(crate) users: &'a [Arc<MqttUser>],
    /// The present and earlier certificates of a user.
    pub(crate) issued: &'a dyn Fn(&MqttUser) -> Vec<Revocation>,
}

impl Situation<'_> {
    /// Asks the planner.
    pub(crate) fn advance(&self, now: Timestamp) -> Result<Progress, PkiError> {
        let brokers: Vec<Broker> = self.brokers.iter().map(broker).collect();
        let of_user = |user: &Arc<MqttUser>| -> Option<Duration> {
            measure::duration(&user.spec.authentication.x509.as_ref()?.lifetime)
        };
        let of_users = self.users.iter().filter_map(of_user);
        let facts = Facts {
            brokers: &brokers,
            leaves: self.leaves,
            leaf_lifetime_max: of_users.fold(self.cluster.leaf_lifetime, Duration::max),
            trusted_root: self.cluster.rotation.trusted_root.as_deref(),
            counters: counters(self.cluster),
        };
        let progress = advance_rotation(self.authority, &facts, now)?;
        // Only this step sets the dates of old CAs, so only it reads the Secrets of all users.
        if !matches!(progress.step, Some((_, News::Served))) {
            return Ok(progress);
        }
        let leaf_lifetime_max = facts.leaf_lifetime_max.max(self.longest_rest(now));
        advance_rotation(self.authority, &Facts { leaf_lifetime_max, ..facts }, now)
    }

    /// How long the last certificate of any user lasts. Its user's lifetime may be shorter by now.
    fn longest_rest(&self, now: Timestamp) -> Duration {
        let all = self.users.iter().flat_map(|user| (self.issued)(user));
        let last = all.filter_map(|certificate| certificate.expires_at).max().unwrap_or(0);
        Duration::from_secs(u64::try_from(last.saturating_sub(now.as_second())).unwrap_or(0))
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
pub(crate) fn report(authority: &Authority, progress: &Progress) -> AuthorityReport {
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
