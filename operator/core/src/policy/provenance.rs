//! The source object and last editor of each record, for the audit trail. Pure.

use std::collections::HashMap;

use broker_policy::records::{Kind as _, Provenance};
use broker_policy::team;
use broker_policy::{RecordKey, RecordKind, RecordSet};
use broker_revocation::Shard;

use super::enforcement_progress::{assignments, only_in};
use super::{ANONYMOUS_GROUP, CompiledPolicy, Editor, acl_of_role};
use crate::kinds::is_module_record;

/// The MqttCluster of a policy.
#[derive(Debug, Default)]
pub(crate) struct OwningCluster {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) editor: Editor,
}

/// Gives the provenance of a compiled policy's records.
#[derive(Debug)]
pub struct Provenances<'a> {
    owning_cluster: &'a OwningCluster,
    compiled: &'a CompiledPolicy,
    /// MqttUser keys by username, where the two differ.
    renamed: HashMap<&'a str, &'a str>,
}

impl<'a> Provenances<'a> {
    pub(crate) fn new(owning_cluster: &'a OwningCluster, compiled: &'a CompiledPolicy) -> Self {
        let users = compiled.users.iter();
        let renamed = users.filter(|(name, facts)| facts.has_record && **name != facts.username);
        let renamed = renamed.map(|(name, facts)| (&*facts.username, &**name)).collect();
        Self { owning_cluster, compiled, renamed }
    }

    /// The provenance of a record; `None` if the policy doesn't hold it.
    ///
    /// `before` are the brokers' records, if they are known. An edit of an MqttAcl changes the
    /// records of its subjects too, so the actor is the latest editor of the objects involved.
    /// Kubernetes doesn't say who deleted an object.
    #[must_use]
    pub fn of(&self, key: &RecordKey, before: Option<&RecordSet>) -> Option<Provenance> {
        self.compiled.records.get(key)?;
        let roles = assignments(&self.compiled.records, key);
        let first = roles.iter().find(|role| team::namespace_of_role(&role.name).is_none());
        let namespace = &self.owning_cluster.namespace;
        let (origin, editor) = match (key.kind(), first) {
            (RecordKind::Client, _) => {
                let name = self.renamed.get(key.name()).copied().unwrap_or(key.name());
                let editor = self.compiled.users.get(name).map(|facts| &facts.editor);
                let scope =
                    if name.contains('/') { String::new() } else { format!("{namespace}/") };
                (format!("MqttUser {scope}{name}"), editor)
            }
            (RecordKind::Role, _) => self.of_role(key.name()),
            (RecordKind::Group, _) if key.name() == ANONYMOUS_GROUP => self.of_cluster(),
            (RecordKind::Group, Some(role)) => self.of_role(&role.name),
            (RecordKind::Group, None) => (format!("spec.groups of MqttUsers in {namespace}"), None),
            (RecordKind::Settings, _) => self.of_cluster(),
            (RecordKind::Other, _)
                if [Shard::KIND, team::Quota::KIND].contains(&key.kind_name()) =>
            {
                self.of_cluster()
            }
            (RecordKind::Other, _) if is_module_record(key) => {
                (format!("spec.module of MqttExtensions in {namespace}"), None)
            }
            (RecordKind::Other, _) => {
                let facts = self.compiled.integrations.get(key)?;
                (format!("{} {namespace}/{}", facts.kind, key.name()), Some(&facts.editor))
            }
        };
        let before = before.filter(|before| before.get(key).is_some());
        let earlier = before.map_or(roles, |before| assignments(before, key));
        let mut moved = only_in(roles, earlier).chain(only_in(earlier, roles));
        let latest = moved.try_fold(editor, |latest, role| {
            let other = self.of_role(&role).1?;
            Some(latest.filter(|latest| latest.time > other.time).or(Some(other)))
        });
        let actor = latest.flatten().map(|editor| editor.name.to_string()).unwrap_or_default();
        Some(Provenance { origin, actor })
    }

    fn of_role(&self, role: &str) -> (String, Option<&'a Editor>) {
        let Some((namespace, name)) = acl_of_role(role) else { return self.of_cluster() };
        let facts = self.compiled.key_of_role(role).and_then(|key| self.compiled.acls.get(&key));
        (format!("MqttAcl {namespace}/{name}"), facts.map(|facts| &facts.editor))
    }

    fn of_cluster(&self) -> (String, Option<&'a Editor>) {
        let OwningCluster { namespace, name, editor } = self.owning_cluster;
        (format!("MqttCluster {namespace}/{name}"), Some(editor))
    }
}
