//! Finds access settings that a running EMQX may apply although a file overrides them.

use operator_migration::{Node, NodeValue};

/// Describes the dashboard's access settings that have another value in the merged configuration.
pub(super) fn overridden(dashboard: &Node, merged: &Node) -> Vec<String> {
    ["authentication", "authorization.sources", "authorization.no_match"]
        .into_iter()
        .map(|path| [dashboard, merged].map(|config| config.root().get(path)))
        .filter(|[own, other]| own.value().is_some_and(|own| !is_kept(own, other.value())))
        .map(|[own, _]| own.describe())
        .collect()
}

fn is_kept(own: &NodeValue, merged: Option<&NodeValue>) -> bool {
    match (own, merged) {
        (NodeValue::Map(own), Some(NodeValue::Map(merged))) => {
            own.iter().all(|(key, it)| is_kept(&it.value, merged.get(key).map(|it| &it.value)))
        }
        (NodeValue::List(own), Some(NodeValue::List(merged))) => {
            own.len() == merged.len()
                && own.iter().zip(merged).all(|(own, it)| is_kept(&own.value, Some(&it.value)))
        }
        (NodeValue::Text(own), Some(NodeValue::Text(merged))) => own == merged,
        (own, merged) => merged.map(std::mem::discriminant) == Some(std::mem::discriminant(own)),
    }
}
