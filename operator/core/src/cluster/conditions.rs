//! Derives a cluster's status conditions from the observed state. Pure.

use std::collections::BTreeMap;

use broker_admin_api::{BrokerState, BrokerStatus, Role};

use super::disk_clock_conditions::{self, DISK_SPACE_AVAILABLE};
use super::failure_status::certificates_invalid;
use super::status::{SOURCES_ANSWER, StatusInput, short_revision};
use crate::condition::{ConditionStatus, Finding};
use crate::membership::{RECOVERY_ADVICE, RefuseReason, Step, majority, newest_member};
use crate::rollout::{NextStep, Observed};

/// Condition reason: a broker last seen serving is unreachable.
pub(super) const BROKER_SILENT: &str = "BrokerSilent";
/// `Ready` reason: the platform reports why a broker cannot start.
pub(crate) const BROKER_CANNOT_START: &str = "BrokerCannotStart";

/// Condition reason: `spec.hibernated` is set.
pub(crate) const HIBERNATED: &str = "Hibernated";
/// Condition reason: `spec.fenced` is in effect on every broker.
pub(crate) const FENCED: &str = "Fenced";
const FENCED_MESSAGE: &str = "spec.fenced is true: the brokers run, but clients cannot reach them";

/// A broker that has started more recently may still be waiting for its peers to start.
const PEERS_START_SECONDS: u64 = 30;

fn is_serving(answer: &BrokerStatus) -> bool {
    answer.state == BrokerState::Serving && answer.ready
}

/// The status input, with derived values that several conditions share.
pub(super) struct ConditionBuilder<'a> {
    input: &'a StatusInput<'a>,
    /// Brokers that serve clients.
    serving: Vec<&'a BrokerStatus>,
    /// The leader's status.
    leader: Option<&'a BrokerStatus>,
}

impl<'a> ConditionBuilder<'a> {
    pub(super) fn of(input: &'a StatusInput<'a>) -> Self {
        let answers = || input.brokers.iter().filter_map(|broker| broker.status.as_ref().ok());
        Self {
            input,
            serving: answers().filter(|answer| is_serving(answer)).collect(),
            leader: answers()
                .filter(|answer| answer.raft.role == Role::Leader)
                .max_by_key(|answer| answer.raft.term),
        }
    }

    /// The statuses of the reachable brokers.
    pub(super) fn statuses(&self) -> impl Iterator<Item = &'a BrokerStatus> + use<'a> {
        self.input.brokers.iter().filter_map(|broker| broker.status.as_ref().ok())
    }

    /// The brokers' version, if all are reachable and run the same one.
    pub(super) fn common_version(&self) -> Option<String> {
        let mut versions = self.statuses().map(|answer| &answer.version);
        let first = versions.next()?;
        let is_common = self.input.brokers.iter().all(|broker| broker.status.is_ok())
            && versions.all(|version| version == first);
        is_common.then(|| first.clone())
    }

    /// The highest feature level that all brokers support, if all are reachable.
    pub(super) fn supported_level(&self) -> Option<u32> {
        let level = |broker: &Observed| Some(broker.status.as_ref().ok()?.feature_level);
        self.input.brokers.iter().map(level).min()?
    }

    /// The number of serving brokers that the platform also reports ready. A Service routes only to
    /// these.
    pub(super) fn ready_count(&self) -> usize {
        let is_ready = |broker: &&Observed| {
            broker.is_ready_for_platform() && broker.status.as_ref().is_ok_and(is_serving)
        };
        self.input.brokers.iter().filter(is_ready).count()
    }

    /// Whether every broker runs the desired version and template.
    pub(super) fn are_all_up_to_date(&self) -> bool {
        let wanted = self.input.wanted;
        self.input.brokers.iter().all(|broker| {
            broker.instance.as_ref().is_some_and(|instance| {
                instance.version == wanted.version && instance.template == wanted.template
            })
        })
    }

    /// The revision that every serving broker enforces.
    pub(super) fn common_revision(&self) -> Option<String> {
        let first = &self.serving.first()?.policy.enforced_revision;
        let is_common = self.serving.iter().all(|answer| answer.policy.enforced_revision == *first);
        (is_common && !first.is_empty()).then(|| first.clone())
    }

    /// All conditions, `Ready` first.
    pub(super) fn all_conditions(&self) -> Vec<Finding> {
        if self.input.cluster.is_hibernated {
            let message =
                "spec.hibernated is true: the brokers are stopped, and keep their volumes";
            let types = [
                "Ready",
                "Available",
                "QuorumHealthy",
                "MembersAligned",
                "PolicyInSync",
                "Upgrading",
            ];
            let stopped = types.map(|type_| Finding::new(type_, false, HIBERNATED, message));
            return stopped.into_iter().chain([self.certificates_valid(), self.paused()]).collect();
        }
        let others = [
            self.available(),
            self.quorum_healthy(),
            self.members_aligned(),
            self.policy_in_sync(),
            self.certificates_valid(),
        ];
        let upgrading = self.upgrading();
        let hosts = disk_clock_conditions::fault_conditions(
            &self.input.before.conditions,
            self.input.brokers,
        );
        let disks = hosts.iter().find(|finding| finding.type_ == DISK_SPACE_AVAILABLE);
        let mut findings = vec![self.ready(disks, &others, &upgrading)];
        findings.extend(others);
        findings.push(upgrading);
        findings.push(self.paused());
        findings.extend(self.providers_reachable());
        findings.extend(self.links_stable());
        findings.extend(hosts);
        findings.extend(super::revocation_checks::revocation_condition(
            self.input.cluster,
            self.statuses(),
        ));
        findings
    }

    /// `Ready`: every broker is serving, with no failure and no change in progress.
    fn ready(&self, disks: Option<&Finding>, others: &[Finding], upgrading: &Finding) -> Finding {
        let wanted = usize::from(self.input.cluster.replicas);
        let because = |finding: &Finding| {
            Finding::new("Ready", false, finding.reason.clone(), finding.message.clone())
        };
        if let Some(cause) = self.start_failure_condition() {
            return cause;
        }
        // A lost quorum and full disks come first, because they cause the other failures.
        let lost = others.iter().find(|finding| finding.reason == "QuorumLost");
        let mut failing = lost
            .into_iter()
            .chain(disks)
            .chain(others)
            .filter(|finding| finding.status != true.into());
        // An unreachable broker is reported as not serving, unless it is being removed.
        if let Some(failing) = failing.clone().find(|finding| finding.reason != BROKER_SILENT) {
            return because(failing);
        }
        if upgrading.status == true.into() {
            let (reason, message) = (upgrading.reason.clone(), upgrading.message.clone());
            return Finding::new("Ready", false, reason, message);
        }
        if self.ready_count() < wanted {
            let message = format!("{} of {wanted} brokers are serving", self.ready_count());
            return Finding::new("Ready", false, "BrokersNotServing", message);
        }
        if let Some(failing) = failing.next() {
            return because(failing);
        }
        if self.input.wanted.template.is_empty() && !self.are_all_up_to_date() {
            let message = "the StatefulSet is being updated";
            return Finding::new("Ready", false, "BrokerNotSettled", message);
        }
        if self.input.cluster.is_fenced {
            return Finding::new("Ready", true, FENCED, FENCED_MESSAGE);
        }
        Finding::new("Ready", true, "Serving", format!("all {wanted} brokers are serving"))
    }

    /// Start failures that the platform reports. They take precedence over their effects, but not
    /// over conditions with a more specific cause.
    fn start_failure_condition(&self) -> Option<Finding> {
        let input = self.input;
        let is_explained = matches!(input.rollout, NextStep::Halt { .. })
            || matches!(input.membership, Step::Refuse { .. })
            || !input.certificate_problems.is_empty();
        if is_explained || !input.brokers.iter().any(|broker| broker.is_start_blocked(input.now)) {
            return None;
        }
        let (serving, wanted) = (self.ready_count(), input.cluster.replicas);
        let troubles = self.start_failures().collect::<Vec<_>>().join("; ");
        let message = format!("{serving} of {wanted} brokers are serving: {troubles}");
        Some(Finding::new("Ready", false, BROKER_CANNOT_START, message))
    }

    /// `Available`: at least one broker accepts clients.
    fn available(&self) -> Finding {
        if self.serving.is_empty() {
            let troubles: Vec<String> = self.start_failures().collect();
            let message = if troubles.is_empty() {
                "no broker is serving yet".to_owned()
            } else {
                format!("no broker is serving: {}", troubles.join("; "))
            };
            return Finding::new("Available", false, "NoBrokerServes", message);
        }
        if self.input.cluster.is_fenced && self.are_all_up_to_date() {
            return Finding::new("Available", true, FENCED, FENCED_MESSAGE);
        }
        let message = format!("{} brokers accept clients", self.serving.len());
        Finding::new("Available", true, "BrokersServe", message)
    }

    /// The start failure of each affected broker.
    fn start_failures(&self) -> impl Iterator<Item = String> + use<'a> {
        self.input.brokers.iter().filter_map(|broker| {
            let failure = broker.instance.as_ref().and_then(|instance| instance.failure.as_ref());
            Some(format!("{}: {}", broker.name, failure?))
        })
    }

    fn quorum_healthy(&self) -> Finding {
        if let Step::Refuse { reason: RefuseReason::QuorumLost, message } = self.input.membership {
            return Finding::new("QuorumHealthy", false, "QuorumLost", message.clone());
        }
        let no_leader = Finding::new("QuorumHealthy", false, "NoLeader", "there is no Raft leader");
        let member = newest_member(self.statuses());
        let member = member.filter(|it| it.uptime_seconds >= PEERS_START_SECONDS);
        let Some(member) = self.leader.or(member) else { return no_leader };
        let voters: Vec<_> = member.raft.members.iter().filter(|member| member.voter).collect();
        let missing: Vec<&str> = voters
            .iter()
            .filter(|voter| !self.statuses().any(|answer| answer.node_id == voter.node_id))
            .map(|voter| voter.name.as_str())
            .collect();
        let alive = voters.len() - missing.len();
        if alive < majority(voters.len()) {
            let message =
                format!("{alive} of {} voters are reachable; {RECOVERY_ADVICE}", voters.len());
            return Finding::new("QuorumHealthy", false, "QuorumLost", message);
        }
        let Some(leader) = self.leader else { return no_leader };
        if missing.is_empty() {
            let message =
                format!("{} is the leader, all {alive} voters are reachable", leader.name);
            return Finding::new("QuorumHealthy", true, "AllVotersAnswer", message);
        }
        let message =
            format!("{} is the leader, no response from {}", leader.name, missing.join(", "));
        Finding::new("QuorumHealthy", true, "MajorityAnswers", message)
    }

    fn members_aligned(&self) -> Finding {
        let (verdict, reason, message) = match self.input.membership {
            Step::Aligned => (true, "Aligned", self.aligned_message()),
            Step::Wait { reason, message } => (false, reason.as_str(), message.clone()),
            Step::Refuse { reason, message } => (false, reason.as_str(), message.clone()),
            step => (false, step.as_str(), format!("{} is in progress", step.as_str())),
        };
        Finding::new("MembersAligned", verdict, reason, message)
    }

    fn aligned_message(&self) -> String {
        let cluster = self.input.cluster;
        if cluster.voters == cluster.replicas {
            return "every broker is a voter".to_owned();
        }
        format!(
            "{} of {} brokers are voters, the others are learners",
            cluster.voters, cluster.replicas
        )
    }

    fn policy_in_sync(&self) -> Finding {
        let type_ = "PolicyInSync";
        let policy = self.input.policy;
        if let Some(problem) = &policy.problem {
            return Finding::new(type_, false, "PolicyNotApplied", problem.clone());
        }
        let Some(wanted) = &policy.wanted_revision else {
            return self.previous_policy_condition(type_);
        };
        let behind: Vec<&str> = self
            .serving
            .iter()
            .filter(|answer| answer.policy.enforced_revision != *wanted)
            .map(|answer| answer.name.as_str())
            .collect();
        if self.serving.is_empty() {
            return Finding::new(type_, false, "NoBrokerServes", "no broker is serving yet");
        }
        let short = short_revision(wanted);
        let silent = |broker: &&Observed| broker.status.is_err() && broker.is_ready_for_platform();
        let silent: Vec<&str> =
            self.input.brokers.iter().filter(silent).map(|broker| broker.name.as_str()).collect();
        if behind.is_empty() && !silent.is_empty() {
            let names = silent.join(", ");
            let message =
                format!("cannot confirm that {short} is enforced: no response from {names}");
            return Finding::new(type_, false, BROKER_SILENT, message);
        }
        if behind.is_empty() {
            let message = format!("every serving broker enforces {short}");
            return Finding::new(type_, true, "Enforced", message);
        }
        let message = format!("{short} is not enforced yet by {}", behind.join(", "));
        Finding::new(type_, false, "Propagating", message)
    }

    /// Keeps the previous condition until a restarted operator has compiled the policy.
    fn previous_policy_condition(&self, type_: &'static str) -> Finding {
        let before = self.input.before.conditions.iter().find(|before| before.type_ == type_);
        match before {
            Some(before) => {
                let verdict = match before.status.as_str() {
                    "True" => ConditionStatus::True,
                    "False" => ConditionStatus::False,
                    _ => ConditionStatus::Unknown,
                };
                Finding::new(type_, verdict, before.reason.clone(), before.message.clone())
            }
            None => Finding::new(type_, false, "NotCompiled", "the policy is not compiled yet"),
        }
    }

    fn certificates_valid(&self) -> Finding {
        let type_ = "CertificatesValid";
        if !self.input.certificate_problems.is_empty() {
            return certificates_invalid(self.input.certificate_problems);
        }
        let refused = self.statuses().find_map(|answer| {
            let error = answer.certificates.last_reload_error.as_ref()?;
            Some(format!("{} keeps its old certificate: {}", answer.name, error.message))
        });
        if let Some(message) = refused {
            return Finding::new(type_, false, "CertificateRefused", message);
        }
        let now = self.input.now.as_second();
        let ends = self.statuses().filter_map(|answer| {
            Some((answer.certificates.server.as_ref()?.not_after, answer.name.as_str()))
        });
        match ends.min() {
            Some((end, broker)) if end <= now => {
                let message = format!("the server certificate of {broker} has expired");
                Finding::new(type_, false, "Expired", message)
            }
            _ => Finding::new(type_, true, "Valid", "all certificates are valid"),
        }
    }

    fn upgrading(&self) -> Finding {
        let type_ = "Upgrading";
        let wanted = self.input.wanted;
        let outdated = self.input.brokers.iter().filter_map(|b| b.restart_reason(wanted)).count();
        let left = match outdated {
            0 => "the replaced brokers have yet to prove stable".to_owned(),
            1 => "1 broker to replace".to_owned(),
            _ => format!("{outdated} brokers to replace"),
        };
        match self.input.rollout {
            NextStep::Halt { reason, message, .. } => {
                Finding::new(type_, true, reason.as_str(), message.clone())
            }
            _ if outdated == 0 && !self.input.is_unproven => {
                Finding::new(type_, false, "UpToDate", self.up_to_date_message())
            }
            NextStep::Wait { reason, message } => {
                let message = format!("{left}; {message}");
                Finding::new(type_, true, reason.as_str(), message)
            }
            _ => Finding::new(type_, true, "RollingOut", left),
        }
    }

    /// The message when no broker is outdated. Only a reachable broker counts as running.
    fn up_to_date_message(&self) -> String {
        let version = &self.input.wanted.version;
        let all = self.input.brokers.len().max(usize::from(self.input.cluster.replicas));
        let answering = self.statuses().count();
        if answering == all {
            return format!("every broker runs {version}");
        }
        format!("no broker has to be replaced for {version}; {answering} of {all} are reachable")
    }

    /// A warning that does not affect `Ready`; `None` without identity providers.
    fn providers_reachable(&self) -> Option<Finding> {
        self.input.cluster.authentication.first()?;
        let mut failing = BTreeMap::new();
        for answer in self.statuses() {
            for (source, cause) in &answer.failing_sources {
                failing.entry(source).or_insert((cause, Vec::new())).1.push(&*answer.name);
            }
        }
        if failing.is_empty() {
            let message =
                "no broker reports a failure; an identity provider is first contacted at a login";
            return Some(Finding::new(SOURCES_ANSWER, true, "NoFailure", message));
        }
        let messages = failing.iter().map(|(source, (cause, brokers))| {
            // The cause may quote the provider's server.
            let cause = cause.replace(char::is_control, " ");
            format!("identity provider {source:?} failed on {}: {cause:.300}", brokers.join(", "))
        });
        let message = messages.collect::<Vec<_>>().join("; ");
        Some(Finding::new(SOURCES_ANSWER, false, "SourceFailed", message))
    }

    /// A warning that does not affect `Ready`; `None` until a peer link has been down or unstable.
    fn links_stable(&self) -> Option<Finding> {
        const TYPE: &str = "LinksStable";
        let down = broker_problems::down_links(&Vec::from_iter(self.statuses()));
        if !down.is_empty() {
            let links =
                Vec::from_iter(down.iter().map(|(from, to)| format!("from {from} to {to}")));
            let message = format!("peer links are down: {}", links.join(", "));
            return Some(Finding::new(TYPE, false, "LinkDown", message));
        }
        let links = Vec::from_iter(self.statuses().flat_map(|answer| {
            answer.unstable_links.iter().map(|peer| format!("from {} to {peer}", answer.name))
        }));
        if links.is_empty() {
            self.input.before.conditions.iter().find(|condition| condition.type_ == TYPE)?;
            return Some(Finding::new(TYPE, true, "NoneCloses", ""));
        }
        let message = format!(
            "peer links keep closing, so messages may not reach other brokers: {}",
            links.join(", ")
        );
        Some(Finding::new(TYPE, false, "KeepsClosing", message))
    }

    fn paused(&self) -> Finding {
        if self.input.cluster.rollout.paused {
            let message = "rollout.paused is true: disruptive actions are suspended";
            Finding::new("Paused", true, "PausedBySpec", message)
        } else {
            Finding::new("Paused", false, "NotPaused", "")
        }
    }
}
