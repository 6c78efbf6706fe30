//! Renders a user, group or role as equivalent Kubernetes manifests. Pure.

use broker_control::OPERATOR_PREFIX;
use broker_policy::{AclType, Client, Digest, Group, Record, RecordKey, Role, realm};

use super::read::referrers;
use super::record_snapshot::View;

/// Maximum subjects or rules per `MqttAcl`, and maximum manifests rendered.
const ITEMS_MAX: usize = 64;
const TOPICS_IN_RULE_MAX: usize = 32;
const NAME_CHARACTERS_MAX: usize = 63;

impl View {
    pub(super) fn manifest(&self, record: &Record) -> String {
        let lines = match record {
            Record::Client(client) => self.user_lines(client),
            Record::Group(group) => self.group_lines(group),
            Record::Role(role) => {
                let key = RecordKey::role(&role.name);
                let (users, groups) = referrers(&self.policy, &key);
                let users =
                    users.map(|name| format!("{{user: {}}}", quoted(&self.user_name(name))));
                let subjects = groups.map(|name| self.group_subject(name)).chain(users);
                let subjects: Vec<_> = subjects.take(ITEMS_MAX + 1).collect();
                self.acl_lines(&self.object_name(&key, &role.name), role, &subjects, 0)
            }
            Record::Settings(_) | Record::Other(_) => Vec::new(),
        };
        lines.join("\n") + "\n"
    }

    /// The name of the record's source resource, or one derived from `name`.
    pub(super) fn object_name(&self, key: &RecordKey, name: &str) -> String {
        let held = self.policy.records().ownership(key).filter(|_| self.cluster.is_some());
        let origin = held.map(|held| held.origin).unwrap_or_default();
        kubernetes_name(origin.rsplit_once('/').map_or(name, |(_, object)| object))
    }

    fn user_name(&self, username: &str) -> String {
        let name = realm::login_name(Some(username)).unwrap_or_default();
        self.object_name(&RecordKey::client(username), name)
    }

    fn group_subject(&self, name: &str) -> String {
        match self.policy.settings().anonymous_group.as_deref() == Some(name) {
            true => "{anonymous: true}".to_owned(),
            false => format!("{{group: {}}}", quoted(name)),
        }
    }

    pub(super) fn header_lines(&self, kind: &str, name: &str) -> Vec<String> {
        let cluster = match &self.cluster {
            Some(name) => format!("{{name: {}}}", quoted(name)),
            None => "{name: fleet} # Name your MqttCluster.".to_owned(),
        };
        vec![
            "apiVersion: mqtt.dunlin.io/v1alpha1".to_owned(),
            format!("kind: {kind}"),
            format!("metadata: {{name: {}}}", quoted(name)),
            "spec:".to_owned(),
            format!("  clusterRef: {cluster}"),
        ]
    }

    fn user_lines(&self, client: &Client) -> Vec<String> {
        let mut lines = self.header_lines("MqttUser", &self.user_name(&client.username));
        let name = realm::login_name(Some(&client.username)).unwrap_or_default();
        lines.push(format!("  username: {}", quoted(name)));
        lines.push(match (client.certificate && client.password.is_none(), &client.scram) {
            (true, _) => "  authentication: {x509: {}}".to_owned(),
            (false, scram) => format!(
                "  authentication: {{password: {{{}}}}} # A new one, unless you add secretRef.",
                if scram.is_some() { "scram: true" } else { "" }
            ),
        });
        let groups = client.groups.iter().map(|group| group.name.clone());
        let groups = groups.filter(|name| !name.starts_with(OPERATOR_PREFIX)).collect();
        let client_ids: Vec<_> = client.client_ids.iter().map(ToString::to_string).collect();
        for (key, names) in [("clientIDs", client_ids), ("groups", groups)] {
            lines.extend((!names.is_empty()).then(|| format!("  {key}: {}", yaml_list(&names))));
        }
        let quotas = [
            client.quotas.connections.map(|most| format!("connections: {most}")),
            client.quotas.publishes_per_second.map(|most| format!("publishesPerSecond: {most}")),
            client.quotas.bytes_per_second.map(|most| format!("bytesPerSecond: \"{most}\"")),
        ];
        let quotas = Vec::from_iter(quotas.into_iter().flatten()).join(", ");
        lines.extend((!quotas.is_empty()).then(|| format!("  quotas: {{{quotas}}}")));
        lines.extend(client.disabled.then(|| "  suspended: true".to_owned()));
        let roles: Vec<_> = client.roles.iter().map(|role| &role.name).collect();
        let advice =
            || format!("# Its ACLs are in the manifests of its roles: {}", yaml_list(&roles));
        lines.extend((!roles.is_empty()).then(advice));
        lines
    }

    /// An `MqttAcl` for each role, with priorities that keep their order.
    fn group_lines(&self, group: &Group) -> Vec<String> {
        let mut lines =
            vec!["# A group is not a resource: MqttUsers and MqttAcls reference it.".to_owned()];
        let roles = group.roles.iter().filter_map(|role| self.record(&RecordKey::role(&role.name)));
        let subjects = [self.group_subject(&group.name)];
        for (place, role) in roles.take(ITEMS_MAX).enumerate() {
            let Record::Role(role) = role else { continue };
            let name = kubernetes_name(&format!("{}-{}", group.name, role.name));
            lines.push("---".to_owned());
            lines.extend(self.acl_lines(
                &name,
                role,
                &subjects,
                group.roles.len().min(ITEMS_MAX) - 1 - place,
            ));
        }
        lines.extend(truncation_comment(group.roles.len(), "roles"));
        lines
    }

    fn acl_lines(
        &self,
        name: &str,
        role: &Role,
        subjects: &[String],
        priority: usize,
    ) -> Vec<String> {
        let mut lines = self.header_lines("MqttAcl", name);
        lines.extend((priority > 0).then(|| format!("  priority: {priority}")));
        let (shown, advice) = (&subjects[..subjects.len().min(ITEMS_MAX)], " # Add at least one.");
        let advice = if shown.is_empty() { advice } else { "" };
        lines.push(format!("  subjects: [{}]{advice}", shown.join(", ")));
        lines.extend(truncation_comment(subjects.len(), "subjects"));
        lines.push("  rules:".to_owned());
        let rules = rule_lines(role);
        lines.extend(rules.iter().take(ITEMS_MAX).cloned());
        lines.extend(truncation_comment(rules.len(), "rules"));
        let advice =
            "# The role also denies subscriptions with wildcards. An MqttAcl cannot express that.";
        let warning = "# Incomplete: the rules lack their conditions. See the original MqttAcl.";
        lines.extend(role.has_conditions().then(|| warning.to_owned()));
        lines.extend((!role.allow_wildcard_subscriptions).then(|| advice.to_owned()));
        lines
    }
}

/// In a role the first matching ACL wins, but in an `MqttAcl` a `Deny` wins. Each run of ACLs with
/// the same effect therefore gets a higher priority than later runs.
fn rule_lines(role: &Role) -> Vec<String> {
    let action = |acl_type| match acl_type {
        AclType::PublishClientSend => "Publish",
        AclType::PublishClientReceive => "Receive",
        AclType::SubscribeLiteral | AclType::SubscribePattern => "Subscribe",
        AclType::UnsubscribeLiteral | AclType::UnsubscribePattern => "Unsubscribe",
        AclType::Replay => "Replay",
    };
    let mut lines = Vec::new();
    for acls in role.acls.chunk_by(|one, next| action(one.acl_type) == action(next.acl_type)) {
        let runs =
            acls.chunk_by(|one, next| (one.acl_type, one.allow) == (next.acl_type, next.allow));
        let count = runs.clone().count();
        for (run, priority) in runs.zip((0..count).rev()) {
            let (first, rank) = (&run[0], format!(", priority: {priority}"));
            lines.extend(run.chunks(TOPICS_IN_RULE_MAX).map(|acls| {
                format!(
                    "    - {{effect: {}, actions: [{}], topics: {}{}{}}}",
                    if first.allow { "Allow" } else { "Deny" },
                    action(first.acl_type),
                    yaml_list(&Vec::from_iter(acls.iter().map(|acl| &acl.topic))),
                    if first.acl_type.is_literal() { ", match: Literal" } else { "" },
                    if priority > 0 { rank.as_str() } else { "" },
                )
            }));
        }
    }
    lines
}

fn truncation_comment(count: usize, what: &str) -> Option<String> {
    (count > ITEMS_MAX)
        .then(|| format!("# Incomplete: only the first {ITEMS_MAX} {what} are here."))
}

/// A valid Kubernetes name. Altered names get a digest suffix to stay unique.
fn kubernetes_name(name: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let all: String = name.chars().map(plain).collect();
    let all = all.trim_matches('-');
    if all == name && (1..=NAME_CHARACTERS_MAX).contains(&all.len()) {
        return all.to_owned();
    }
    let digest = Digest::of(name.as_bytes()).to_string();
    format!("{all:.56}-{digest:.6}").trim_start_matches('-').to_owned()
}

pub(super) fn yaml_list(texts: &[impl AsRef<str>]) -> String {
    format!("[{}]", Vec::from_iter(texts.iter().map(|text| quoted(text.as_ref()))).join(", "))
}

/// A scalar on one line, whatever the text. Spec: YAML 1.2 section 7.3.1.
pub(super) fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        ' '..='~' => c.to_string(),
        _ if c.is_alphanumeric() => c.to_string(),
        _ => format!("\\U{:08x}", u32::from(c)),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
