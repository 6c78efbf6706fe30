//! Validates `spec.brokerConfig` and merges it into the generated broker configuration. Pure.

use broker_config::{ConfigError, KeyPath, RawConfig, Retained, Sessions, keys_of};
use serde_json::{Map, Value};

use super::{Problem, ProblemReason};

/// Tables and keys that `brokerConfig` may set without restriction.
const OPEN_KEYS: [&str; 11] = [
    "workers",
    "mqtt",
    "limits",
    "log",
    "sys",
    "redirect",
    "delayed",
    "devices",
    "rewrites",
    "auto_subscriptions",
    "durability_rules",
];

/// Restricted tables with their allowed keys. The spec or the operator sets the other keys.
fn restricted_tables() -> [(&'static str, Vec<String>); 3] {
    let without_field = |table: &'static str, mut keys: Vec<String>| {
        keys.retain(|key| spec_field_for(&format!("{table}.{key}")).is_none());
        (table, keys)
    };
    [
        ("cluster", vec!["feature_level_max".to_owned()]),
        without_field("sessions", keys_of::<Sessions>()),
        without_field("retained", keys_of::<Retained>()),
    ]
}

/// Configuration keys that have their own spec field.
const FIELDS: &[(&str, &str)] = &[
    ("authentication", "spec.authentication"),
    ("console", "spec.console"),
    ("control", "spec.policy.dynamicSecurityAdministrators"),
    ("durability", "spec.durability"),
    ("enrolment", "spec.enrolment"),
    ("partition_policy", "spec.partitionPolicy"),
    ("listeners", "spec.listeners"),
    ("peers", "spec.discovery"),
    ("tls", "spec.tls"),
    ("cluster.name", "metadata.name"),
    ("sessions.expiry_max_seconds", "spec.sessions.expiryMax"),
    ("sessions.inflight_max", "spec.sessions.inflightMax"),
    ("sessions.queued_messages_max", "spec.sessions.queuedMessagesMax"),
    ("sessions.queued_bytes_max", "spec.sessions.queuedBytesMax"),
    ("sessions.when_full", "spec.sessions.whenFull"),
    ("retained.messages_max", "spec.retained.messagesMax"),
    ("retained.bytes_max", "spec.retained.bytesMax"),
];

fn spec_field_for(key: &str) -> Option<&'static str> {
    FIELDS.iter().find(|(own, _)| *own == key).map(|(_, field)| *field)
}

/// The broker's validation error, prefixed with the corresponding spec field.
pub(super) fn validation_problem(error: ConfigError) -> Problem {
    let path = error.path().unwrap_or_default();
    match FIELDS.iter().find(|(key, _)| path.segments().starts_with(KeyPath::from(*key).segments()))
    {
        Some((_, field)) => invalid(format!("{field}: {error}")),
        None => invalid(error.to_string()),
    }
}

/// Merges `brokerConfig` into `raw`.
///
/// # Errors
/// [`ProblemReason::InvalidConfiguration`] for a forbidden or unknown key.
pub(super) fn apply_overlay(
    raw: RawConfig,
    overlay: &Map<String, Value>,
) -> Result<RawConfig, Problem> {
    if overlay.is_empty() {
        return Ok(raw);
    }
    overlay.iter().try_for_each(|(key, value)| check(key, value))?;
    if !raw.durability_rules.is_empty() && overlay.contains_key("durability_rules") {
        return Err(invalid(
            "brokerConfig.durability_rules and durabilityRules are both set: write all rules in \
             durabilityRules"
                .to_owned(),
        ));
    }
    let mut value = serde_json::to_value(raw).map_err(|error| invalid(error.to_string()))?;
    merge(&mut value, &Value::Object(overlay.clone()));
    serde_path_to_error::deserialize(value)
        .map_err(|error| invalid(format!("brokerConfig.{error}")))
}

/// Checks that `brokerConfig` may set this key.
fn check(key: &str, value: &Value) -> Result<(), Problem> {
    if OPEN_KEYS.contains(&key) {
        return Ok(());
    }
    let partly_open = restricted_tables();
    let Some((_, open)) = partly_open.iter().find(|(table, _)| *table == key) else {
        let tables = partly_open.iter().map(|(table, _)| *table);
        let open: Vec<&str> = OPEN_KEYS.into_iter().chain(tables).collect();
        return Err(forbidden_key_problem(key, &open.join(", ")));
    };
    let Value::Object(table) = value else {
        return Err(invalid(format!(
            "brokerConfig.{key} must be a table: its keys are {}",
            open.join(", ")
        )));
    };
    match table.keys().find(|name| !open.contains(name)) {
        Some(name) => Err(forbidden_key_problem(&format!("{key}.{name}"), &open.join(", "))),
        None => Ok(()),
    }
}

fn forbidden_key_problem(path: &str, open: &str) -> Problem {
    if let Some(field) = spec_field_for(path) {
        return invalid(format!("brokerConfig.{path} cannot be set here: set {field} instead"));
    }
    invalid(format!(
        "brokerConfig.{path} cannot be set here: the allowed keys are {open}; the others are \
         derived from the rest of the spec"
    ))
}

fn invalid(message: String) -> Problem {
    Problem::new(ProblemReason::InvalidConfiguration, message)
}

/// Applies an overlay: maps are merged, and other values are replaced.
fn merge(value: &mut Value, overlay: &Value) {
    match (value, overlay) {
        (Value::Object(value), Value::Object(overlay)) => {
            for (key, above) in overlay {
                merge(value.entry(key.clone()).or_insert(Value::Null), above);
            }
        }
        (value, overlay) => *value = overlay.clone(),
    }
}

#[cfg(test)]
mod tests {
    use broker_config::Config;

    use crate::cluster::configuration::{Placement, render};
    use crate::cluster::fixture::validated;

    /// Why a cluster with this `brokerConfig` is refused.
    fn refused(overlay: &str) -> String {
        let mut cluster = validated("{version: 0.1.0}");
        cluster.broker_config = serde_yaml::from_str(overlay).unwrap();
        render(&cluster, &Placement::kubernetes(&cluster)).unwrap_err().message
    }

    #[test]
    fn a_broker_setting_is_merged_and_checked() {
        let cluster = validated("{version: 0.1.0, brokerConfig: {log: {level: debug}}}");
        let rendered = render(&cluster, &Placement::kubernetes(&cluster)).unwrap();
        assert!(rendered.text.contains("level = \"debug\""));
    }

    #[test]
    fn the_feature_level_cap_is_the_only_key_of_its_table_that_can_be_overridden() {
        let cluster =
            validated("{version: 0.1.0, brokerConfig: {cluster: {feature_level_max: 1}}}");
        let rendered = render(&cluster, &Placement::kubernetes(&cluster)).unwrap();
        let config = Config::parse(&rendered.text).unwrap().cluster.unwrap();
        assert_eq!((config.feature_level_max, &*config.id), (Some(1), "01KABCDEF"));
        for (overlay, said) in [
            (
                "{cluster: {id: mine}}",
                "cluster.id cannot be set here: the allowed keys are feature",
            ),
            ("{cluster: {name: mine}}", "cluster.name cannot be set here: set metadata.name"),
            ("{cluster: null}", "cluster must be a table: its keys are"),
            ("{cluster: {feature_level_max: 0}}", "cluster.feature_level_max"),
        ] {
            assert!(refused(overlay).contains(said), "{}", refused(overlay));
        }
    }

    #[test]
    fn limits_without_a_spec_field_can_be_set_and_the_others_name_their_field() {
        let cluster = validated(
            "{version: 0.1.0, sessions: {inflightMax: 7}, brokerConfig: {
                sessions: {queued_bytes_total_max: 2000000, queued_messages_total_max: 3000,
                    subscriptions_max: 4, durable_max: 5, durable_bytes_max: 6000000,
                    durable_cache_bytes: 7000000},
                retained: {expiry_max_seconds: 8}}}",
        );
        let rendered = render(&cluster, &Placement::kubernetes(&cluster)).unwrap();
        let config = Config::parse(&rendered.text).unwrap();
        let sessions = config.sessions;
        assert_eq!(
            (sessions.subscription_limit(), sessions.durable_max, sessions.durable_cache_bytes),
            (4, 5, 7_000_000)
        );
        assert_eq!(sessions.inflight_max, 7, "the field stays");
        assert_eq!(config.retained.expiry_max_seconds, 8);
        for (overlay, said) in [
            ("{sessions: {expiry_max_seconds: 1}}", "here: set spec.sessions.expiryMax instead"),
            ("{retained: {bytes_max: 1}}", "here: set spec.retained.bytesMax instead"),
            ("{partition_policy: serve}", "here: set spec.partitionPolicy instead"),
            (
                "{devices: {silent_alert_seconds: 5m}}",
                "brokerConfig.devices.silent_alert_seconds: ",
            ),
            ("{sessions: {durable_maxx: 1}}", "durable_maxx cannot be set here: the allowed keys"),
        ] {
            assert!(refused(overlay).contains(said), "{}", refused(overlay));
        }
    }

    #[test]
    fn each_key_of_a_partly_overridable_table_is_overridable_or_has_a_spec_field() {
        let [_, (_, sessions), (_, retained)] = super::restricted_tables();
        let keys =
            super::keys_of::<super::Sessions>().len() + super::keys_of::<super::Retained>().len();
        let fields = super::FIELDS
            .iter()
            .filter(|(key, _)| key.starts_with("sessions.") || key.starts_with("retained."));
        assert_eq!(sessions.len() + retained.len() + fields.count(), keys, "a field names no key");
        assert!(sessions.contains(&"inflight_bytes_max".to_owned()), "it is left out by default");
    }

    #[test]
    fn a_broker_config_error_names_the_spec_field_that_its_key_comes_from() {
        let mut cluster = validated("{version: 0.1.0}");
        cluster.sessions.queued_bytes_max = 10;
        let said = render(&cluster, &Placement::kubernetes(&cluster)).unwrap_err().message;
        let expected = "spec.sessions.queuedBytesMax: sessions.queued_bytes_max is 10 and";
        assert!(said.starts_with(expected), "{said}");
        let said = refused("{sessions: {subscriptions_max: 0}}");
        assert!(said.starts_with("sessions.subscriptions_max is 0"), "it has no field: {said}");
    }

    #[test]
    fn broker_config_sets_sys_redirects_delays_rewrites_and_auto_subscriptions() {
        let cluster = validated(
            "{version: 0.1.0, brokerConfig: {
                sys: {interval_seconds: 0}, redirect: {server_reference: b}, delayed: {messages_max: 7},
                rewrites: [{source: a/+, destination: b/$1}], auto_subscriptions: [{filter: to/%c}]}}",
        );
        let rendered = render(&cluster, &Placement::kubernetes(&cluster)).unwrap();
        let config = Config::parse(&rendered.text).unwrap();
        assert_eq!((config.sys.interval_seconds, config.delayed.messages_max), (0, 7));
        assert_eq!(config.redirect.server_reference.as_deref(), Some("b"));
        assert_eq!(config.rewrites[0].destination, "b/$1");
        assert_eq!(&*config.auto_subscriptions[0].filter, "to/%c");
    }

    #[test]
    fn settings_that_the_broker_would_reject_fail_validation() {
        assert!(refused("{data_dir: /tmp}").contains("brokerConfig.data_dir cannot be set here"));
        assert!(refused("{log: {levle: debug}}").contains("levle"));
        assert!(refused("{mqtt: {receive_maximum: 0}}").contains("receive_maximum"));
        let said = refused("{rewrites: [{source: a, destination: b/$1}]}");
        assert!(said.contains("rewrites[0].destination is \"b/$1\""), "{said}");
    }
}
