//! Finds settings that a running EMQX may apply although a file overrides them.

use operator_migration::{NodeValue, Setting};

/// Describes the dashboard's settings that have another value in the merged configuration.
pub(super) fn overridden_settings(dashboard: &Setting<'_>, merged: &Setting<'_>) -> Vec<String> {
    match dashboard.value() {
        Some(NodeValue::Map(_)) => {
            let members = dashboard.members();
            members
                .iter()
                .flat_map(|(key, own)| overridden_settings(own, &merged.member(key)))
                .collect()
        }
        Some(own) if !survives_merge(own, merged.value()) => vec![dashboard.describe()],
        _ => Vec::new(),
    }
}

fn survives_merge(own: &NodeValue, merged: Option<&NodeValue>) -> bool {
    match (own, merged) {
        (NodeValue::Map(own), Some(NodeValue::Map(merged))) => own
            .iter()
            .all(|(key, it)| survives_merge(&it.value, merged.get(key).map(|it| &it.value))),
        (NodeValue::List(own), Some(NodeValue::List(merged))) => {
            own.len() == merged.len()
                && own
                    .iter()
                    .zip(merged)
                    .all(|(own, it)| survives_merge(&own.value, Some(&it.value)))
        }
        (NodeValue::Text(own), Some(NodeValue::Text(merged))) => own == merged,
        (own, merged) => merged.map(std::mem::discriminant) == Some(std::mem::discriminant(own)),
    }
}
