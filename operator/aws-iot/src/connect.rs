//! `iot:Connect`. No MqttAcl limits client identifiers, but the limit decides what
//! `${iot:ClientId}` may stand for.

use operator_mosquitto::{Difference, Report};

use crate::arn::{Arn, Names};
use crate::document::{Condition, Effect, Policy, Statement};
use crate::pattern::{CLIENT_VARIABLE, USER_VARIABLES};

/// The action.
pub(crate) const CONNECT: &str = "iot:Connect";

/// The client identifiers that a policy admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientIds {
    /// Any.
    Any,
    /// The device's own name, at least.
    OwnName,
    /// Some, or none.
    Limited,
}

/// The identifiers that a policy admits. The report gets each limit that is lost.
pub(crate) fn client_ids(policy: &Policy, report: &mut Report) -> ClientIds {
    let statements = || policy.statements.iter().filter(|one| one.covers(CONNECT));
    let has = |wanted| statements().any(|one| admitted(one) == wanted);
    let is_denied = statements().any(|one| one.effect == Effect::Deny && !names(one).is_empty());
    if has(ClientIds::Any) && !is_denied {
        return ClientIds::Any;
    }
    let text = "Whoever logs in may connect, with any client identifier, and so take over another \
        device's session. For an MqttUser, set `spec.clientIDs` or `spec.suspended`";
    let mut is_named = false;
    for statement in statements() {
        for name in names(statement) {
            let Statement { label, effect, .. } = statement;
            let item = format!("{}, {label}: {effect:?} client/{name}", policy.name);
            report.about(Difference::Wider, text, item);
            is_named = true;
        }
    }
    if !is_named {
        report.about(Difference::Wider, text, format!("{}: no {CONNECT}", policy.name));
    }
    if has(ClientIds::OwnName) { ClientIds::OwnName } else { ClientIds::Limited }
}

fn admitted(statement: &Statement) -> ClientIds {
    let names = names(statement);
    let is_any = names.iter().any(|name| ["*", CLIENT_VARIABLE].contains(name));
    let is_own = names.iter().any(|name| USER_VARIABLES.contains(name));
    match (statement.effect, statement.condition()) {
        (Effect::Allow, Condition::Nothing) if is_any => ClientIds::Any,
        // The thing is the one that the client identifier names.
        (Effect::Allow, Condition::Nothing | Condition::Attached) if is_any || is_own => {
            ClientIds::OwnName
        }
        _ => ClientIds::Limited,
    }
}

/// The identifiers that a statement names; `…` where that is not plain.
fn names(statement: &Statement) -> Vec<&str> {
    let Some(resources) = statement.resources() else { return vec!["…"] };
    let names = resources.iter().filter_map(|resource| {
        match Arn::parse(resource).map_or(Names::Unclear, |arn| arn.names("client")) {
            Names::Matching(name) => Some(name),
            Names::Unclear => Some("…"),
            Names::Nothing => None,
        }
    });
    names.collect()
}
