//! Handles record names that another writer already owns. Pure.

use std::collections::BTreeMap;

use broker_policy::records::Owner;
use broker_policy::{RecordKey, RecordKind};

use super::enforcement_progress::assignments;
use super::{CompiledPolicy, Problem, ProblemReason, dynsec_admin_role};

impl CompiledPolicy {
    /// The policy without the records that others own. The affected objects report a problem.
    pub(crate) fn without_foreign(&self, foreign: &BTreeMap<RecordKey, Owner>) -> Self {
        let mut rest = self.clone();
        // Removals alone can't be invalid.
        if let Ok(records) =
            self.records.with_changes(Vec::new(), foreign.keys().cloned().collect::<Vec<_>>())
        {
            rest.records = records;
        }
        for facts in rest.users.values_mut().filter(|facts| facts.has_record) {
            if let Some((key, owner)) = foreign.get_key_value(&RecordKey::client(&facts.username)) {
                facts.has_record = false;
                facts.problems.push(ownership_problem("spec.username", key, *owner));
            }
        }
        for (key, owner) in foreign {
            if let Some(facts) = rest.integrations.get_mut(key) {
                facts.problem = Some(ownership_problem("metadata.name", key, *owner));
                continue;
            }
            let (field, roles) = match key.kind() {
                RecordKind::Client => continue,
                RecordKind::Group => {
                    let roles = assignments(&self.records, key).iter().map(|role| &*role.name);
                    ("spec.subjects", roles.collect())
                }
                RecordKind::Role => ("metadata.name", vec![key.name()]),
                RecordKind::Settings | RecordKind::Other => {
                    rest.problems.push(ownership_problem("spec.policy", key, *owner));
                    continue;
                }
            };
            for role in roles {
                match self.key_of_role(role).and_then(|key| rest.acls.get_mut(&key)) {
                    Some(facts) => facts.problems.push(ownership_problem(field, key, *owner)),
                    None => {
                        rest.problems.push(ownership_problem(dynsec_admin_role::FIELD, key, *owner))
                    }
                }
            }
        }
        rest
    }
}

fn ownership_problem(field: &str, key: &RecordKey, owner: Owner) -> Problem {
    let effect = match key.kind() {
        RecordKind::Group => ", so only its MqttUsers get these permissions",
        _ => "",
    };
    let (kind, name) = (key.kind_name(), key.name());
    let message = format!(
        "{field}: {kind} {name:?} belongs to {owner}{effect}; delete it there, or choose another name"
    );
    Problem::new(ProblemReason::OwnedByAnother, message)
}
