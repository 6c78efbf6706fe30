//! Builds `status.plan`, the preview of a rollout's remaining steps. Pure.

use jiff::SignedDuration;
use operator_api::cluster::PlannedStep;

use super::input::Observed;
use super::persisted_state::History;
use super::planner::{NextStep, RestartReason, Roll};

/// The assumed time from a broker's stop until it serves again, without the pull of an image.
const RESTART: SignedDuration = SignedDuration::from_secs(10);

impl Roll<'_> {
    /// The remaining steps; empty if every broker is up to date. The first step includes any reason
    /// to wait. The last reports version compatibility and the total time.
    pub(super) fn plan(&self, next: &NextStep, history: &History) -> Vec<PlannedStep> {
        let mut order: Vec<(&Observed, RestartReason)> = self.broken_brokers().collect();
        for next in self.restart_order() {
            if !order.iter().any(|(broker, _)| broker.name == next.0.name) {
                order.push(next);
            }
        }
        let to = self.wanted.version.as_str();
        let (mut steps, mut total, mut from) = (Vec::new(), SignedDuration::ZERO, to);
        for (broker, reason) in order {
            if broker.is_leader() && self.next_leader(broker).is_some() {
                steps.push(step("TransferLeadership", broker, "LeaderGoesLast", String::new()));
            }
            let why = match reason {
                RestartReason::VersionChanged => {
                    from = broker.instance.as_ref().map_or(to, |instance| &instance.version);
                    format!("from {from} to {to}")
                }
                RestartReason::TemplateChanged => "its configuration or pod changed".to_owned(),
            };
            let time = self.expected_time(broker);
            total = total.saturating_add(time);
            let message = format!("{why}; clients: {}; about {time:#}", broker.clients());
            steps.push(step("Restart", broker, reason.as_str(), message));
        }
        let Some(first) = steps.first_mut() else { return steps };
        let holds = match next {
            NextStep::Wait { message, .. } => Some(format!("waiting: {message}")),
            NextStep::Halt { message, .. } => Some(format!("stopped: {message}")),
            _ => None,
        };
        if let Some(holds) = holds {
            first.message = match first.message.as_str() {
                "" => holds,
                what => format!("{what}; {holds}"),
            };
        }
        let (reason, verdict) = history.compatibility(from, to);
        steps.push(PlannedStep {
            action: "Finish".to_owned(),
            broker: None,
            reason: reason.to_owned(),
            message: format!("{verdict}; about {total:#} in total"),
        });
        steps
    }

    fn expected_time(&self, broker: &Observed) -> SignedDuration {
        let moved = if self.observed.len() > 1 { broker.clients() } else { 0 };
        let settings = self.settings;
        settings.drain_time(moved).saturating_add(RESTART).saturating_add(settings.minimum_stable)
    }
}

fn step(action: &str, broker: &Observed, reason: &str, message: String) -> PlannedStep {
    PlannedStep {
        action: action.to_owned(),
        broker: Some(broker.name.clone()),
        reason: reason.to_owned(),
        message,
    }
}
