//! Evaluates `iot:Connect` statements. An MqttAcl cannot restrict client IDs, but the restriction
//! determines the possible values of `${iot:ClientId}`.

use std::collections::BTreeSet;

use operator_migration::{Difference, Report};

use crate::arn::{Arn, Names, matches_glob};
use crate::document::{Condition, Effect, Policy, Statement};
use crate::pattern::{CLIENT_VARIABLE, USER_VARIABLES, substitute_variables};

/// The action.
pub(crate) const CONNECT: &str = "iot:Connect";

/// Placeholder for client IDs that a statement does not list literally.
const UNCLEAR: &str = "…";
/// The prefix of thing policy variables.
const THING_VARIABLES: &str = "${iot:Connection.Thing.";

/// The client IDs that a policy allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientIds {
    /// Any.
    Any,
    /// The device's own name, at least.
    OwnName,
    /// Some, or none.
    Limited,
}

/// Returns the client IDs that a policy allows, and reports each restriction that is lost.
pub(crate) fn allowed_client_ids(policy: &Policy, report: &mut Report) -> ClientIds {
    let statements = || policy.statements.iter().filter(|one| one.covers_action(CONNECT));
    let has = |wanted| statements().any(|one| admitted_client_ids(one) == wanted);
    let is_denied =
        statements().any(|one| one.effect == Effect::Deny && !listed_client_ids(one).is_empty());
    if has(ClientIds::Any) && !is_denied {
        return ClientIds::Any;
    }
    let text = "Any authenticated client may connect with any client ID, and so take over another \
        device's session. For an MqttUser, set `spec.clientIDs` or `spec.suspended`";
    let mut is_named = false;
    for statement in statements() {
        for name in listed_client_ids(statement) {
            let Statement { label, effect, .. } = statement;
            let item = format!("{}, {label}: {effect:?} client/{name}", policy.name);
            report.entry_for(Difference::Wider, text, item);
            is_named = true;
        }
    }
    if !is_named {
        report.entry_for(Difference::Wider, text, format!("{}: no {CONNECT}", policy.name));
    }
    if has(ClientIds::OwnName) { ClientIds::OwnName } else { ClientIds::Limited }
}

/// The client ID patterns that may connect unconditionally.
pub(crate) fn allowed_ids(statements: &[Statement]) -> impl Iterator<Item = &str> {
    let is_sure =
        |one: &&Statement| one.effect == Effect::Allow && one.condition() == Condition::Nothing;
    let connecting = statements.iter().filter(is_sure).filter(|one| one.covers_action(CONNECT));
    connecting.flat_map(listed_client_ids).filter(|name| *name != UNCLEAR)
}

/// Whether a statement might prevent this client ID from connecting.
pub(crate) fn may_deny(statements: &[Statement], id: &str) -> bool {
    let denying =
        statements.iter().filter(|one| one.effect == Effect::Deny && one.covers_action(CONNECT));
    let widest = |name| substitute_variables(name, |_| Some("*".to_owned()));
    denying
        .flat_map(listed_client_ids)
        .any(|name| name == UNCLEAR || matches_glob(&widest(name), id))
}

/// Whether a name is a single literal client ID.
pub(crate) fn is_literal_client_id(name: &str) -> bool {
    !name.contains(['*', '?', '$'])
}

/// Expands `${iot:ClientId}` to each client ID that a policy lists. A device could connect with any
/// of them, so it gains no topic. A device may have several policies, so the denials of all
/// policies apply to these client IDs.
pub(crate) fn expand_client_ids(policies: &mut [Policy], report: &mut Report) {
    let all: Vec<Statement> =
        policies.iter().flat_map(|policy| policy.statements.clone()).collect();
    let mut used = BTreeSet::new();
    for policy in &mut *policies {
        let is_whole = match allowed_client_ids(policy, &mut Report::default()) {
            ClientIds::Any => continue,
            ClientIds::OwnName => false,
            ClientIds::Limited => allowed_ids(&policy.statements).all(is_literal_client_id),
        };
        let ids = allowed_ids(&policy.statements)
            .filter(|id| is_literal_client_id(id) && !may_deny(&all, id));
        let ids: BTreeSet<String> = ids.map(str::to_owned).collect();
        for statement in policy.statements.iter_mut().filter(|one| one.effect == Effect::Allow) {
            let item = format!("{}, {}", policy.name, statement.label);
            statement.replace_resources(|resource| {
                // Thing variables are only defined for that thing's own client ID.
                if ids.is_empty()
                    || !has_client_variable(&resource)
                    || resource.contains(THING_VARIABLES)
                {
                    return vec![resource];
                }
                if ids.len() > 1 {
                    let text = "A device can access the topics of all listed client IDs, whichever \
                        one it connects with";
                    report.entry_for(Difference::Wider, text, &item);
                }
                used.extend(ids.iter().cloned());
                expand_resource(resource, &ids, !is_whole)
            });
        }
    }
    let statements = policies.iter_mut().flat_map(|policy| &mut policy.statements);
    for statement in statements.filter(|one| one.effect == Effect::Deny) {
        statement.replace_resources(|resource| match has_client_variable(&resource) {
            true => expand_resource(resource, &used, true),
            false => vec![resource],
        });
    }
}

fn has_client_variable(resource: &str) -> bool {
    resource.contains(CLIENT_VARIABLE) && !resource.contains(":client/")
}

fn expand_resource(resource: String, ids: &BTreeSet<String>, stays: bool) -> Vec<String> {
    let mut all: Vec<String> = ids.iter().map(|id| resource.replace(CLIENT_VARIABLE, id)).collect();
    all.extend(stays.then_some(resource));
    all
}

fn admitted_client_ids(statement: &Statement) -> ClientIds {
    let names = listed_client_ids(statement);
    let is_any = names.iter().any(|name| ["*", CLIENT_VARIABLE].contains(name));
    let is_own = names.iter().any(|name| USER_VARIABLES.contains(name));
    match (statement.effect, statement.condition()) {
        (Effect::Allow, Condition::Nothing) if is_any => ClientIds::Any,
        // The client ID identifies the thing.
        (Effect::Allow, Condition::Nothing | Condition::Attached) if is_any || is_own => {
            ClientIds::OwnName
        }
        _ => ClientIds::Limited,
    }
}

/// The client IDs that a statement lists.
fn listed_client_ids(statement: &Statement) -> Vec<&str> {
    let Some(resources) = statement.resources() else { return vec![UNCLEAR] };
    let names = resources.iter().filter_map(|resource| {
        match Arn::parse(resource).map_or(Names::Unclear, |arn| arn.matched_names("client")) {
            Names::Matching(name) => Some(name),
            Names::Unclear => Some(UNCLEAR),
            Names::Nothing => None,
        }
    });
    names.collect()
}
