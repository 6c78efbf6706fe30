//! Describes the difference between two versions of a record, for the audit trail. Pure.
//!
//! Only listed fields are shown, so a new secret field or kind cannot leak by accident.

use std::collections::{BTreeSet, HashSet};

use broker_policy::realm::login_name;
use broker_policy::record::{AccessKind, PRIORITY_UNSET};
use broker_policy::{Client, Quotas, Record, Role, RoleAssignment, Settings};
use broker_records::audit::{Event, PendingAuditEntry};
use broker_records::{Actor, CONTENT_KIND, Kind as _};
use broker_revocation::{Shard, SpentToken};
use serde_json::{Map, Value};

/// Maximum diff size per entry. Further differences are only counted.
const DETAIL_BYTES: usize = 2_000;

/// Fields whose values are shown for non-policy kinds. Other fields are only named.
const OPEN_FIELDS: [&str; 3] = ["role", "expiresAt", "expires_at"];

/// The note for a change of one record; `None` if nothing changes.
pub(crate) fn audit_note_for(
    actor: &Actor,
    origin: &str,
    old: Option<&Record>,
    new: Option<&Record>,
) -> Option<PendingAuditEntry> {
    let key = new.or(old).filter(|_| old != new)?.key();
    // Not audited: the command counter; spent tokens, which would flood the trail; and the up to 32
    // pieces of a module, which the extension's own entry identifies.
    if [broker_control::State::KIND, SpentToken::KIND, CONTENT_KIND].contains(&key.kind_name()) {
        return None;
    }
    let [before, after] = [old, new].map(|record| record.map(record_facts).unwrap_or_default());
    let mut differences = only_in(&after, &before, '+');
    differences.extend(only_in(&before, &after, '-'));
    let event = match (old, new) {
        (Some(old), Some(new)) => {
            differences.splice(..0, hidden_changes(old, new));
            Event::Changed
        }
        (None, _) => Event::Created,
        (_, None) => Event::Removed,
    };
    if differences.is_empty() && before != after {
        differences.push("order changed".to_owned());
    }
    let note = PendingAuditEntry {
        event,
        kind: key.kind_name().to_owned(),
        subject: login_name(Some(key.name())).unwrap_or_default().to_owned(),
        origin: origin.to_owned(),
        ..PendingAuditEntry::action(actor.clone(), join_differences(differences))
    };
    Some(note.truncated())
}

/// Lists a record's non-secret properties.
pub fn record_facts(record: &Record) -> Vec<String> {
    match record {
        Record::Client(client) => client_facts(client),
        Record::Group(group) => role_assignment_facts(&group.roles)
            .chain(description_facts(&group.text_name, &group.text_description))
            .collect(),
        Record::Role(role) => role_facts(role),
        Record::Settings(settings) => settings_facts(settings),
        Record::Other(other) if other.kind == Shard::KIND => {
            let shard = other.read::<Shard>();
            shard.iter().flat_map(Shard::entries).map(ToString::to_string).collect()
        }
        Record::Other(other) if other.kind == "schema" => schema_facts(&fields(&other.body)),
        Record::Other(other) if other.kind == "extension" => extension_facts(&fields(&other.body)),
        Record::Other(other) => {
            let fields = fields(&other.body);
            let fact = |name: &&str| Some(format!("{name} {}", fields.get(*name)?));
            OPEN_FIELDS.iter().filter_map(fact).collect()
        }
    }
}

/// The definitions are too long to show.
fn schema_facts(fields: &Map<String, Value>) -> Vec<String> {
    let items = |name| fields.get(name).and_then(Value::as_array).into_iter().flatten();
    let topics = items("topics").filter_map(Value::as_str).map(|topic| format!("topic {topic}"));
    let versions = items("versions").map(|version| {
        let retired = if version["retired"] == true { " (retired)" } else { "" };
        format!("version {}{retired}", version["version"])
    });
    let words = [
        ("compatibility", fields.get("compatibility")),
        ("on failure", fields.get("on_failure").map(|outcome| &outcome["action"])),
    ];
    let words =
        words.into_iter().filter_map(|(of, word)| Some(format!("{of} {}", word?.as_str()?)));
    topics.chain(versions).chain(words).collect()
}

/// Lists the module and its permissions. Settings may be secret, so they are omitted.
fn extension_facts(fields: &Map<String, Value>) -> Vec<String> {
    let [spec, module] = ["spec", "module"].map(|name| fields.get(name).unwrap_or(&Value::Null));
    let each = |label: &str, value: &Value| -> Vec<String> {
        match value {
            Value::Bool(true) => vec![label.to_owned()],
            Value::String(text) => vec![format!("{label} {text}")],
            Value::Number(number) if number.as_u64() != Some(0) => {
                vec![format!("{label} {number}")]
            }
            Value::Array(items) => {
                items.iter().filter_map(Value::as_str).map(|it| format!("{label} {it}")).collect()
            }
            _ => Vec::new(),
        }
    };
    let shown = [
        ("module", &module["sha256"]),
        ("hook", &module["hooks"]),
        ("topic", &spec["topics"]),
        ("event", &spec["events"]),
        ("on failure", &spec["on_failure"]),
        ("order", &spec["order"]),
    ];
    let grants = spec["allow"].as_object().into_iter().flatten();
    let grants = grants.flat_map(|(name, value)| each(&format!("allow {name}"), value));
    shown.into_iter().flat_map(|(label, value)| each(label, value)).chain(grants).collect()
}

fn client_facts(client: &Client) -> Vec<String> {
    let flags = [
        (client.disabled, "disabled"),
        (client.password.is_some(), "password"),
        (client.scram.is_some(), "SCRAM"),
        (client.previous_password.is_some(), "previous password"),
        (client.certificate, "certificate"),
        (client.pinned_key.is_some(), "pinned key"),
    ];
    let Quotas { connections, publishes_per_second, bytes_per_second } = client.quotas;
    let numbers = [
        ("certificates since", client.certificates_since.map(|since| since.get().into())),
        ("connections", connections.map(u64::from)),
        ("publishes a second", publishes_per_second.map(u64::from)),
        ("bytes a second", bytes_per_second),
    ];
    enabled_flags(flags)
        .chain(role_assignment_facts(&client.roles))
        .chain(
            client
                .groups
                .iter()
                .map(|group| label_with_priority("group", &group.name, group.priority)),
        )
        .chain(client.client_ids.iter().map(|id| format!("client id {id}")))
        .chain(numbers.into_iter().filter_map(|(name, value)| Some(format!("{name} {}", value?))))
        .chain(description_facts(&client.text_name, &client.text_description))
        .collect()
}

fn role_facts(role: &Role) -> Vec<String> {
    let rules = role.acls.iter().map(|acl| {
        let effect = if acl.allow { "allow" } else { "deny" };
        let priority = if acl.priority == 0 { PRIORITY_UNSET } else { acl.priority };
        label_with_priority(&format!("{effect} {}", acl.acl_type.as_str()), &acl.topic, priority)
    });
    let flags = [
        (!role.allow_wildcard_subscriptions, "no wildcard subscriptions"),
        (role.extends_to_shared, "rules cover shared subscriptions"),
    ];
    rules
        .chain(enabled_flags(flags))
        .chain(description_facts(&role.text_name, &role.text_description))
        .collect()
}

fn settings_facts(settings: &Settings) -> Vec<String> {
    let Settings { default_access, anonymous_group, guest_group, realms } = settings;
    let realms = realms.iter().map(|(name, own)| {
        (format!(" in {name}"), &own.default_access, &own.anonymous_group, &own.guest_group)
    });
    let everywhere = (String::new(), default_access, anonymous_group, guest_group);
    let mut facts = Vec::new();
    for (place, access, anonymous, guest) in std::iter::once(everywhere).chain(realms) {
        let allowed = AccessKind::ALL.into_iter().filter(|kind| access.allows(*kind));
        facts.extend(allowed.map(|kind| format!("allow {} by default{place}", kind.as_str())));
        facts.extend(anonymous.iter().map(|group| format!("anonymous group {group}{place}")));
        facts.extend(guest.iter().map(|group| format!("guest group {group}{place}")));
    }
    facts
}

/// Names the fields that changed and whose values are not shown.
fn hidden_changes(old: &Record, new: &Record) -> Vec<String> {
    fn differ<T: PartialEq>(old: Option<&T>, new: Option<&T>) -> bool {
        old.zip(new).is_some_and(|(old, new)| old != new)
    }
    match (old, new) {
        (Record::Client(old), Record::Client(new)) => {
            let is_new = differ(old.password.as_ref(), new.password.as_ref())
                || differ(old.scram.as_ref(), new.scram.as_ref());
            enabled_flags([(is_new, "password changed")]).collect()
        }
        (Record::Other(old), Record::Other(new)) if new.kind != Shard::KIND => {
            let [old, new] = [old, new].map(|record| {
                let mut fields = fields(&record.body);
                // The keys of an extension are one level down.
                match fields.get_mut("spec").filter(|_| record.kind == "extension") {
                    Some(Value::Object(spec)) => std::mem::take(spec),
                    _ => fields,
                }
            });
            let mut names: BTreeSet<&str> = old.keys().chain(new.keys()).map(|k| &**k).collect();
            names.retain(|name| old.get(*name) != new.get(*name) && !OPEN_FIELDS.contains(name));
            names.into_iter().map(|name| format!("{name} changed")).collect()
        }
        _ => Vec::new(),
    }
}

fn fields(body: &str) -> Map<String, Value> {
    serde_json::from_str(body).unwrap_or_default()
}

fn enabled_flags<const N: usize>(flags: [(bool, &str); N]) -> impl Iterator<Item = String> {
    flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned())
}

fn role_assignment_facts(roles: &[RoleAssignment]) -> impl Iterator<Item = String> {
    roles.iter().map(|role| label_with_priority("role", &role.name, role.priority))
}

fn label_with_priority(label: &str, name: &str, priority: i32) -> String {
    match priority {
        PRIORITY_UNSET => format!("{label} {name}"),
        _ => format!("{label} {name} (priority {priority})"),
    }
}

fn description_facts<'a>(title: &'a str, description: &'a str) -> impl Iterator<Item = String> {
    let both = [("title", title), ("description", description)].into_iter();
    both.filter(|(_, text)| !text.is_empty()).map(|(label, text)| format!("{label} {text:?}"))
}

fn only_in(these: &[String], others: &[String], sign: char) -> Vec<String> {
    let others: HashSet<&String> = others.iter().collect();
    these.iter().filter(|fact| !others.contains(fact)).map(|fact| format!("{sign}{fact}")).collect()
}

/// Joins the differences, without letting a long one crowd out later short ones.
fn join_differences(mut differences: Vec<String>) -> String {
    let (count, mut bytes_left) = (differences.len(), DETAIL_BYTES);
    differences.retain(|one| {
        bytes_left.checked_sub(one.len() + 2).map(|left| bytes_left = left).is_some()
    });
    if differences.len() < count {
        differences.push(format!("{} more", count - differences.len()));
    }
    differences.join("; ")
}

#[cfg(test)]
mod tests {
    use broker_policy::{Acl, AclType};
    use broker_records::{Opaque, Via};
    use serde_json::json;

    use super::*;

    fn detail(old: Option<&Record>, new: Option<&Record>) -> Option<String> {
        audit_note_for(&Actor::new(Via::Control, "admin"), "", old, new).map(|note| note.detail)
    }

    fn role(topics: &[&str]) -> Record {
        let acl_type = AclType::PublishClientSend;
        let acl = |topic: &&str| Acl {
            acl_type,
            topic: (*topic).into(),
            priority: 0,
            allow: true,
            conditions: None,
        };
        Record::Role(Role { acls: topics.iter().map(acl).collect(), ..Role::new("pumps") })
    }

    #[test]
    fn a_diff_lists_added_and_removed_rules() {
        let to = |topics: &[&str]| detail(Some(&role(&["a", "b"])), Some(&role(topics)));
        let expected = "+allow publishClientSend c; -allow publishClientSend a";
        assert_eq!(to(&["b", "c"]).unwrap(), expected);
        assert_eq!(to(&["b", &"x".repeat(9_000), "c"]).unwrap(), format!("{expected}; 1 more"));
        assert_eq!(to(&["b", "a"]).unwrap(), "order changed");
        assert_eq!(to(&["a", "b"]), None);
    }

    #[test]
    fn an_extension_shows_its_module_and_grants_but_no_setting_and_no_code() {
        let record = |kind: &str, body: Value| {
            Record::Other(Opaque { kind: kind.into(), name: "e".into(), body: body.to_string() })
        };
        let extension = |digest: &str, key: &str| {
            let allow = json!({"log": false, "http": ["a"], "store_bytes": 0});
            let spec = json!({"settings": {"key": key}, "allow": allow});
            record("extension", json!({"spec": spec, "module": {"sha256": digest}}))
        };
        let (old, new) = (extension("01", "hunter2"), extension("02", "hunter3"));
        assert_eq!(detail(None, Some(&old)).unwrap(), "+module 01; +allow http a");
        let expected = "settings changed; +module 02; -module 01";
        assert_eq!(detail(Some(&old), Some(&new)).unwrap(), expected);
        assert_eq!(detail(None, Some(&record(CONTENT_KIND, json!({})))), None);
    }

    #[test]
    fn a_diff_of_other_record_kinds_shows_no_potentially_secret_value() {
        let token = |hash: &str| {
            let body = format!(r#"{{"role":"viewer","hash":"{hash}"}}"#);
            Record::Other(Opaque { kind: "token".into(), name: "ci".into(), body })
        };
        assert_eq!(detail(None, Some(&token("a"))).unwrap(), "+role \"viewer\"");
        assert_eq!(detail(Some(&token("a")), Some(&token("b"))).unwrap(), "hash changed");
    }
}
