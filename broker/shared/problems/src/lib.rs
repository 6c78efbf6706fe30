//! Derives cluster problems from broker statuses, for the console and the kubectl plugin. Pure.

mod capacity_certificates;
mod disk_and_clock;
mod quorum_recovery;

use std::collections::{BTreeMap, BTreeSet};

use broker_admin_api::ProblemSeverity::{Critical, Warning};
use broker_admin_api::{
    BrokerState, BrokerStatus, DiagnosisReport, Health, Problem, ProblemSeverity, ProblemSubject,
    ReceivedDiagnosis, SilentBroker,
};

use HostFault::{ClockSkew, DataLost, DiskHung, DiskPressure, Diverged, Repaired, Repairing};
pub use capacity_certificates::limit_problems;
pub use disk_and_clock::{HostFault, HostReport};

pub use quorum_recovery::plan_recovery;

/// The maximum number of problems reported at once.
const PROBLEMS_MAX: usize = 100;

/// The time in which peers discover and dial a new broker.
const LINKS_START_SECONDS: u64 = 10;

/// One broker's view of the cluster.
pub struct HealthInputs<'a> {
    /// The brokers that responded.
    pub statuses: Vec<&'a BrokerStatus>,
    /// The brokers that did not.
    pub unresponsive: &'a [SilentBroker],
    /// Whether any broker is in contact with a leader.
    pub has_quorum: bool,
    /// Whether any broker has recently dropped messages for its clients.
    pub is_dropping: bool,
    /// The operator's latest report to any broker.
    pub diagnosis: Option<&'a ReceivedDiagnosis>,
    /// Whether the broker is stand-alone.
    pub is_standalone: bool,
    /// Unix seconds.
    pub now: i64,
}

/// A problem in one broker's status.
#[derive(Debug, PartialEq, Eq)]
pub enum BrokerProblem<'a> {
    /// The broker was drained by a user, not by the operator.
    ManuallyDrained,
    /// The broker is not accepting clients for another reason.
    NotReady,
    /// Its link to this peer is down or unstable. A link that is down may have an error.
    Link(&'a str, Option<&'a str>),
}

impl<'a> BrokerProblem<'a> {
    /// The problems of a broker. Only links to `responding` brokers count.
    pub fn of(status: &'a BrokerStatus, responding: &[&'a BrokerStatus]) -> Vec<Self> {
        let readiness = match status.drain.draining && !status.drain.is_by_operator() {
            true => Some(Self::ManuallyDrained),
            false => (!status.ready).then_some(Self::NotReady),
        };
        let links = responding.iter().filter_map(|&peer| {
            let links = || status.peers.iter().filter(|link| link.name == peer.name);
            let is_down = !links().any(|link| link.outbound);
            let error = links().find_map(|link| link.last_error.as_deref()).filter(|_| is_down);
            let is_broken = links().any(|link| link.node_id == Some(peer.node_id))
                && (is_down || status.unstable_links.contains(&peer.name));
            (is_broken || error.is_some()).then_some(Self::Link(&peer.name, error))
        });
        readiness.into_iter().chain(links).collect()
    }
}

/// The links that are down between responding brokers, as pairs of names. A broker that has just
/// started has not had time to connect.
pub fn down_links<'a>(responding: &[&'a BrokerStatus]) -> Vec<(&'a str, &'a str)> {
    let settled = || responding.iter().filter(|it| it.uptime_seconds >= LINKS_START_SECONDS);
    let pairs = settled().flat_map(|from| settled().map(move |to| (*from, *to)));
    let down = pairs.filter(|(from, to)| {
        from.peers.iter().any(|link| link.node_id == Some(to.node_id) && !link.outbound)
    });
    down.map(|(from, to)| (&*from.name, &*to.name)).collect()
}

/// A problem with its title, its detail and the next step.
pub fn problem(
    severity: ProblemSeverity,
    subject: ProblemSubject,
    name: Option<&str>,
    [title, detail, next_step]: [&str; 3],
) -> Problem {
    let [title, detail, next_step] = [title, detail, next_step].map(str::to_owned);
    Problem { severity, subject, name: name.map(str::to_owned), title, detail, next_step }
}

/// Formats a broker's message as a sentence. Case is preserved, as it may start with a name.
pub fn as_sentence(words: &str) -> String {
    format!("Cause: {}.", words.trim_end_matches('.'))
}

impl HealthInputs<'_> {
    /// Returns the health and the problems, with causes before effects and early warnings last.
    /// `failures` and `warnings` come from the declared kinds. Only faults of the cluster itself
    /// degrade it, unlike those of devices, declared objects and external systems.
    pub fn evaluate(&self, [mut failures, warnings]: [Vec<Problem>; 2]) -> (Health, Vec<Problem>) {
        let (lagging, warnings) =
            warnings.into_iter().partition(|it| it.subject == ProblemSubject::Stream);
        let (of_cluster, mut of_objects) = self.operator_findings(&failures);
        let mut unresponsive = self.unresponsive;
        if !self.has_quorum && !self.is_standalone {
            // They need the Raft log, so the quorum is their cause. Its problem names the brokers.
            failures.clear();
            of_objects.clear();
            unresponsive = &[];
        }
        let faults = [
            self.host_problems(Critical, &[DiskHung, DiskPressure, DataLost]),
            Vec::from_iter(self.quorum_problem()),
            unresponsive.iter().map(|silent| self.unresponsive_problem(silent)).collect(),
            self.expired_certificates(),
            limit_problems(&self.statuses, Critical),
            self.host_problems(Warning, &[Diverged, Repairing, ClockSkew]),
            self.readiness_problems(),
            self.peer_link_problems(),
            self.rejected_certificate_files(),
            of_cluster,
        ];
        let health = match faults.iter().all(Vec::is_empty) {
            _ if !self.has_quorum || !self.may_be_serving() => Health::Down,
            true => Health::Well,
            false => Health::Degraded,
        };
        let others = [
            self.provider_problems(),
            self.revocation_problems(),
            failures,
            Vec::from_iter(self.message_loss_problem()),
            of_objects,
            limit_problems(&self.statuses, Warning),
            lagging,
            self.expiring_certificates(),
            warnings,
            self.host_problems(Warning, &[Repaired]),
        ];
        (health, faults.into_iter().chain(others).flatten().take(PROBLEMS_MAX).collect())
    }

    fn host_problems(&self, severity: ProblemSeverity, faults: &[HostFault]) -> Vec<Problem> {
        let mut problems = Vec::new();
        for status in self.statuses() {
            for report in HostReport::of(status).iter().filter(|it| faults.contains(&it.fault)) {
                let title = format!("Broker {}", report.summary);
                let detail = match report.fault {
                    DiskHung | DiskPressure | ClockSkew => {
                        format!("As a result, {}.", report.detail)
                    }
                    _ => format!("Details: {}.", report.detail),
                };
                let texts = [&title, &detail, report.fault.advice()];
                problems.push(problem(severity, ProblemSubject::Broker, Some(&status.name), texts));
            }
        }
        problems
    }

    fn statuses(&self) -> impl Iterator<Item = &BrokerStatus> {
        self.statuses.iter().copied()
    }

    /// An unresponsive broker with a live peer link is running, possibly an older version.
    fn has_live_peer_link(&self, name: &str) -> bool {
        self.statuses().flat_map(|of| &of.peers).any(|peer| peer.name == name && peer.outbound)
    }

    fn may_be_serving(&self) -> bool {
        self.statuses().any(|status| status.ready)
            || self.unresponsive.iter().any(|silent| self.has_live_peer_link(&silent.broker))
    }

    fn quorum_problem(&self) -> Option<Problem> {
        // A stand-alone broker is only reported as not ready.
        if self.has_quorum || self.is_standalone {
            return None;
        }
        let newest = self.statuses().max_by_key(|status| status.raft.membership_log_index);
        let members = newest.iter().flat_map(|status| &status.raft.members);
        let voters: Vec<_> = members.filter(|member| member.voter).collect();
        let silent = self.unresponsive.iter().map(|silent| {
            format!(" Broker {} is not responding: {}.", silent.broker, self.cause_of(silent))
        });
        let silent = String::from_iter(silent);
        if voters.is_empty() {
            let texts = [
                "The cluster is not bootstrapped yet",
                &format!(
                    "No reachable broker is a cluster member, so none accepts clients.{silent}"
                ),
                "Wait for the operator. If nothing happens, run `kubectl mqtt why`.",
            ];
            return Some(problem(Critical, ProblemSubject::Cluster, None, texts));
        }
        let answers = |id| self.statuses().any(|it| it.node_id == id && !it.health.abstains);
        let present = voters.iter().filter(|voter| answers(voter.node_id)).count();
        let (all, needed) = (voters.len(), voters.len() / 2 + 1);
        let impact = match self.statuses().any(|status| status.ready) {
            true => {
                "Nothing can be stored, and clients are disconnected after five seconds unless \
                 the partition policy is `serve`."
            }
            false => "All clients are disconnected from the reachable brokers.",
        };
        let detail =
            format!("{impact} A quorum needs {needed} of {all} voters, and has {present}.{silent}");
        let next_step = match present < needed {
            true => {
                "Restart the missing brokers, or repair the network between them. If their data is \
                 lost, run `kubectl mqtt recover` (without an operator: POST /v1/cluster/recover)."
            }
            false => "Wait a few seconds for the election. Then read the brokers' logs.",
        };
        let texts = ["The cluster has no quorum", &detail, next_step];
        Some(problem(Critical, ProblemSubject::Cluster, None, texts))
    }

    /// The error of a peer link says more than a request that timed out.
    fn cause_of<'a>(&'a self, SilentBroker { broker, reason }: &'a SilentBroker) -> &'a str {
        let mut links = self.statuses().flat_map(|of| &of.peers).filter(|to| to.name == *broker);
        links.find_map(|link| link.last_error.as_ref()).unwrap_or(reason).trim_end_matches('.')
    }

    fn unresponsive_problem(&self, silent: &SilentBroker) -> Problem {
        let broker = &silent.broker;
        let (title, next_step) = match self.has_live_peer_link(broker) {
            true => (
                format!("Broker {broker} is running but reports no status"),
                "Finish the upgrade if it has an older version. Otherwise check its CPU and log.",
            ),
            false => (
                format!("Broker {broker} is not responding"),
                "Check that it is running, and read its log. Then check the network between brokers.",
            ),
        };
        let why = as_sentence(self.cause_of(silent));
        let detail = format!("{why} The statistics shown exclude this broker.");
        problem(Warning, ProblemSubject::Broker, Some(broker), [&title, &detail, next_step])
    }

    fn readiness_problems(&self) -> Vec<Problem> {
        // Without a quorum, the quorum problem already explains unready brokers.
        let unready =
            self.statuses().filter(|of| !of.ready && (self.has_quorum || self.is_standalone));
        let one = |BrokerStatus { name, state, ready_message, .. }: &BrokerStatus| {
            let next_step = match state {
                _ if self.is_standalone => "Wait for it to finish starting, and read its log.",
                BrokerState::Draining => "It is being drained. Wait for its restart or removal.",
                BrokerState::Uninitialised => "Wait until the operator adds it to the cluster.",
                _ => "Wait until it has caught up. If it does not, read its log.",
            };
            let severity = if self.may_be_serving() { Warning } else { Critical };
            let texts = [
                &format!("Broker {name} is not accepting clients"),
                &as_sentence(ready_message),
                next_step,
            ];
            problem(severity, ProblemSubject::Broker, Some(name), texts)
        };
        unready.map(one).collect()
    }

    /// Problems with links between responding brokers.
    fn peer_link_problems(&self) -> Vec<Problem> {
        let mut broken = BTreeMap::<_, BTreeSet<_>>::new();
        for status in self.statuses() {
            for problem in BrokerProblem::of(status, &self.statuses) {
                if let BrokerProblem::Link(peer, _) = problem {
                    broken.entry(peer).or_default().insert(&*status.name);
                }
            }
        }
        let one = |(name, from): (&str, BTreeSet<&str>)| {
            let title = format!("Links to broker {name} are down or unstable");
            let from = Vec::from_iter(from).join(", ");
            let detail = format!(
                "Messages from {from} to its clients are delayed, and a broker may be fenced."
            );
            let next_step = "Check the network between these brokers, and their CPU.";
            problem(Warning, ProblemSubject::Broker, Some(name), [&title, &detail, next_step])
        };
        broken.into_iter().map(one).collect()
    }

    fn provider_problems(&self) -> Vec<Problem> {
        let failing: BTreeMap<_, _> = self.statuses().flat_map(|of| &of.failing_sources).collect();
        let one = |(name, why): (&String, &String)| {
            let title = format!("Identity provider {name} is failing");
            let detail =
                format!("{} Its users are rejected unless a response is cached.", as_sentence(why));
            let next_step =
                "Check that the provider is running, and verify its address and credentials.";
            problem(Critical, ProblemSubject::Source, Some(name), [&title, &detail, next_step])
        };
        failing.into_iter().map(one).collect()
    }

    fn message_loss_problem(&self) -> Option<Problem> {
        let texts = [
            "Clients are losing messages",
            "In the last minute, queues were full or subscribers read too slowly.",
            "Sort the clients by drops or queue length. Speed them up, or raise their limits.",
        ];
        self.is_dropping.then(|| problem(Warning, ProblemSubject::Clients, None, texts))
    }

    /// The operator's findings that degrade the cluster, and the others that no failure repeats.
    fn operator_findings(&self, failures: &[Problem]) -> (Vec<Problem>, Vec<Problem>) {
        let fresh = self.diagnosis.filter(|of| of.age_seconds <= DiagnosisReport::FRESH_SECONDS);
        // A rule that waits for a sink has no failure of its own, so the statuses count too.
        let statuses = self.statuses().flat_map(|of| &of.integrations);
        let troubled = statuses.filter(|it| it.problem.is_some());
        let object = |kind: &str, name: &str| format!("mqtt{}/{name}", kind.to_lowercase());
        let mut known = BTreeSet::from_iter(troubled.map(|it| object(it.kind.as_str(), &it.name)));
        known.extend(
            failures
                .iter()
                .filter_map(|it| Some(object(&format!("{:?}", it.subject), it.name.as_ref()?))),
        );
        let (mut faults, mut others) = (Vec::new(), Vec::new());
        if self.diagnosis.is_some() && fresh.is_none() {
            let texts = [
                "The operator has stopped reporting",
                "Without it, edits have no effect, and nothing is renewed or repaired.",
                "Check that the operator is running.",
            ];
            faults.push(problem(Warning, ProblemSubject::Operator, None, texts));
        }
        for finding in fresh.iter().flat_map(|diagnosis| &diagnosis.findings) {
            if !self.unresponsive.is_empty() && finding.message.starts_with("BrokerSilent:") {
                continue;
            }
            let title = format!("The operator reports a problem with {}", finding.object);
            let next_step = finding.next_step.as_deref().unwrap_or("Run `kubectl mqtt why`.");
            let texts = [&title, &finding.message, next_step];
            let problem = problem(Warning, ProblemSubject::Operator, Some(&finding.object), texts);
            if finding.degrades_cluster() {
                faults.push(problem);
            } else if !known.contains(&finding.object) {
                others.push(problem);
            }
        }
        (faults, others)
    }
}
