//! The device list, which supplies the data of the AWS IoT Core thing registry.
//!
//! Each listed device gets a single policy: the statements of all its attached policies, with the
//! device's values substituted for the variables.

use std::collections::{BTreeMap, BTreeSet};

use operator_migration::{Difference, Report};
use serde::Deserialize;
use serde_json::Value;

use crate::arn::matches_glob;
use crate::connect::{allowed_ids, is_literal_client_id, may_deny};
use crate::document::{Effect, Policy, Statement};
use crate::pattern::{escape_literal, substitute_variables};
use crate::{PolicyFile, Problem};

/// The longest name. A certificate's common name has 64 characters, and a thing's name 128.
const NAME_LENGTH_MAX: usize = 128;

/// One entry of the list.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Device {
    /// The username: the common name of its certificate.
    pub(crate) name: String,
    /// The names of all policies that are attached to it.
    policies: Vec<String>,
    certificate_id: Option<String>,
    client_id: Option<String>,
    thing: Option<Thing>,
    /// Whether the certificate is attached to its thing exclusively.
    #[serde(default)]
    exclusive: bool,
}

/// The output of `aws iot describe-thing`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Thing {
    thing_name: String,
    thing_type_name: Option<String>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

/// The devices in a file.
pub(crate) fn parse_devices(file: &PolicyFile<'_>) -> Result<Vec<Device>, Problem> {
    let text = broker_config::text_decoding::decode(file.content.to_vec());
    let devices: Vec<Device> = serde_json::from_str(&text)
        .map_err(|error| Problem::Devices(format!("{error}: provide a JSON array of devices")))?;
    let mut names = BTreeSet::new();
    for Device { name, .. } in &devices {
        if !(1..=NAME_LENGTH_MAX).contains(&name.chars().count()) || name.contains(char::is_control)
        {
            let advice = format!("the name must have 1 to {NAME_LENGTH_MAX} printable characters");
            return Err(Problem::Devices(format!("{name:?}: {advice}")));
        }
        if !names.insert(name) {
            return Err(Problem::Devices(format!("{name:?} is listed twice: keep one entry")));
        }
    }
    Ok(devices)
}

impl Device {
    /// Builds the device's combined policy, which is empty if no client ID may connect.
    pub(crate) fn combined_policy(
        &self,
        policies: &[Policy],
        report: &mut Report,
    ) -> Result<Policy, Problem> {
        let mut attached = Vec::new();
        for name in &self.policies {
            // The missing one might deny something.
            let policy = policies.iter().find(|policy| policy.name == *name).ok_or_else(|| {
                Problem::Devices(format!(
                    "{:?} has the policy {name:?}: import that too",
                    self.name
                ))
            })?;
            attached.extend(policy.statements.iter().cloned().map(|mut statement| {
                statement.label = format!("{name}, {}", statement.label);
                statement
            }));
        }
        let name = format!("device {}", self.name);
        let Some(id) = self.client_id(&attached) else {
            let text = "No permissions: the policies allow none of the device's client IDs to \
                connect. Set its `clientId`";
            report.entry_for(Difference::Gap, text, &name);
            return Ok(Policy { name, statements: Vec::new() });
        };
        let statements = self.statements(&attached, &id, report);
        Ok(Policy { name, statements })
    }

    /// The configured client ID, or else the first that the policies allow to connect.
    fn client_id(&self, attached: &[Statement]) -> Option<String> {
        let under = |id: &str| self.statements(attached, id, &mut Report::default());
        let thing = self.thing.as_ref().map(|thing| &thing.thing_name);
        let own = [thing, Some(&self.name), self.certificate_id.as_ref()].into_iter().flatten();
        let mut ids: Vec<String> = own.cloned().collect();
        let named = under(thing.unwrap_or(&self.name));
        ids.extend(
            allowed_ids(&named).filter(|name| is_literal_client_id(name)).map(str::to_owned),
        );
        self.client_id.clone().map_or(ids, |id| vec![id]).into_iter().find(|id| {
            let statements = under(id);
            allowed_ids(&statements).any(|name| matches_glob(name, id))
                && !may_deny(&statements, id)
        })
    }

    /// Resolves the statements for this device and client ID. If a value is unknown, an Allow is
    /// omitted and a Deny keeps the variable, which widens it.
    fn statements(&self, attached: &[Statement], id: &str, report: &mut Report) -> Vec<Statement> {
        let own = attached.iter().cloned().filter_map(|mut statement| {
            match self.meets_condition(&statement, id) {
                Some(true) => statement.condition.clear(),
                Some(false) => return None,
                None => {}
            }
            let allows = statement.effect == Effect::Allow;
            statement.replace_resources(|resource| {
                let own = substitute_variables(&resource, |name| {
                    self.variable_value(name, id).map(escape_literal)
                });
                if allows && own.contains("${iot:") {
                    let text = "Omitted: the device list has no value for a variable";
                    report.entry_for(Difference::Gap, text, format!("device {}: {own}", self.name));
                    return Vec::new();
                }
                vec![own]
            });
            Some(statement)
        });
        own.collect()
    }

    fn variable_value<'a>(&'a self, variable: &str, id: &'a str) -> Option<&'a str> {
        // AWS looks up the thing by client ID, unless the certificate is attached exclusively.
        let thing = self.thing.as_ref().filter(|thing| self.exclusive || thing.thing_name == id);
        match variable {
            "iot:ClientId" => Some(id),
            "iot:CertificateId" => self.certificate_id.as_deref(),
            "iot:Certificate.Subject.CommonName" => Some(&self.name),
            "iot:Connection.Thing.IsAttached" => {
                Some(if thing.is_some() { "true" } else { "false" })
            }
            "iot:Connection.Thing.ThingName" => Some(&thing?.thing_name),
            "iot:Connection.Thing.ThingTypeName" => thing?.thing_type_name.as_deref(),
            _ => {
                let key =
                    variable.strip_prefix("iot:Connection.Thing.Attributes[")?.strip_suffix(']')?;
                thing?.attributes.get(key).map(String::as_str)
            }
        }
    }

    /// Whether the device meets the statement's Condition; `None` if the list lacks the data.
    fn meets_condition(&self, statement: &Statement, id: &str) -> Option<bool> {
        let mut verdict = Some(true);
        for (operator, tests) in &statement.condition {
            for (variable, wanted) in tests.as_object()? {
                match self
                    .variable_value(variable, id)
                    .and_then(|value| evaluate_operator(operator, value, wanted))
                {
                    Some(true) => {}
                    Some(false) => return Some(false),
                    None => verdict = None,
                }
            }
        }
        verdict
    }
}

/// Evaluates one Condition operator; `None` if the operator is unsupported.
fn evaluate_operator(operator: &str, value: &str, wanted: &Value) -> Option<bool> {
    // Both prefixes make no difference for a single value.
    let operator = operator.trim_start_matches("ForAllValues:").trim_start_matches("ForAnyValue:");
    let mut is_passed = false;
    for wanted in wanted.as_array().map_or(std::slice::from_ref(wanted), Vec::as_slice) {
        let text = wanted.as_str().map_or_else(|| wanted.to_string(), str::to_owned);
        is_passed |= match operator {
            _ if text.contains("${") => return None,
            "StringEquals" => text == value,
            "Bool" => text.eq_ignore_ascii_case(value),
            "StringLike" => matches_glob(&text, value),
            _ => return None,
        };
    }
    Some(is_passed)
}
