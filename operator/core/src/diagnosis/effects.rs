//! Removes the symptoms that only repeat another, so that one cause gives one problem. Pure.

use super::{Area, BrokerEvidence, Evidence, Symptom};
use crate::cluster::BROKER_CANNOT_START;
use crate::membership::RECOVERY_ADVICE;

/// Condition reasons that only say that some broker is missing.
const MISSING_BROKER: [&str; 3] = ["MajorityAnswers", "BrokerSilent", "NoBrokerServes"];

pub(super) fn remove(evidence: &Evidence, symptoms: &mut Vec<Symptom>) {
    // Users explain nothing, and there may be thousands.
    let causes = Vec::from_iter(symptoms.iter().filter(|it| it.area != Area::Rights).cloned());
    symptoms.retain(|effect| !causes.iter().any(|cause| cause.explains(effect)));
    if !evidence.has_quorum() {
        merge_into_quorum(evidence, symptoms);
    }
}

impl Symptom {
    fn has_reason(&self, reason: &str) -> bool {
        self.message.split_once(':').is_some_and(|(own, _)| own == reason)
    }

    fn broker(&self) -> Option<&str> {
        self.object.strip_prefix("broker/")
    }

    fn explains(&self, effect: &Self) -> bool {
        if self.broker().is_some() {
            let is_failure =
                self.is_problem() && ![Area::Host, Area::Certificate].contains(&self.area);
            let counts_brokers = effect.area == Area::Readiness
                || MISSING_BROKER.iter().any(|reason| effect.has_reason(reason));
            return is_failure && effect.broker().is_none() && counts_brokers;
        }
        if self.has_reason(BROKER_CANNOT_START) && self.area == Area::Pod {
            let is_named = |name| self.message.contains(&format!(" {name}: "));
            return effect.area == Area::Broker && effect.broker().is_some_and(is_named);
        }
        // A rule names its target, as in `sink db: connection refused`.
        let target = || self.object.trim_start_matches("mqtt").replace('/', " ") + ":";
        self.has_reason("TargetDown")
            && effect.has_reason("TargetDown")
            && effect.object.starts_with("mqttrule/")
            && !self.object.starts_with("mqttrule/")
            && effect.message.contains(&target())
    }
}

/// The lost quorum stands for the unreachable brokers, and for all that needs the Raft log. A known
/// cause, such as an unbound volume, remains a problem of its own.
fn merge_into_quorum(evidence: &Evidence, symptoms: &mut Vec<Symptom>) {
    let is_quorum = |it: &Symptom| it.area == Area::Quorum || it.has_reason("QuorumLost");
    let Some(quorum) = symptoms.iter_mut().find(|it| is_quorum(it)) else { return };
    let is_silent = |it: &&BrokerEvidence| it.status().is_none() && it.is_serving() == Some(false);
    let silent = Vec::from_iter(evidence.brokers.iter().filter(is_silent).map(|it| &*it.name));
    if let Some(first) = silent.first() {
        let command = &evidence.command;
        // Recovery is the last resort, so it moves to the end of the advice.
        quorum.message = quorum.message.replace(&format!("; {RECOVERY_ADVICE}"), "");
        quorum.message += &format!("; no response from {}", silent.join(", "));
        quorum.advice = format!(
            "bring the missing brokers back (see `{command} why {first}`); if their data is lost, run `{command} recover`"
        );
    }
    if !evidence.is_available() {
        quorum.message += "; all clients are disconnected";
    }
    symptoms.retain(|it| match it.area {
        Area::Broker => it.broker().is_none_or(|name| !silent.contains(&name)),
        Area::Readiness | Area::Policy | Area::Integration | Area::Rights => false,
        _ => true,
    });
}
