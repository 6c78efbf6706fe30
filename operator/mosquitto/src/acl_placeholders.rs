//! Helpers for the `%u` and `%c` placeholders in ACL topics.

/// Whether the text contains `%u` or `%c`.
pub(crate) fn has_placeholder(text: &str) -> bool {
    text.contains("%u") || text.contains("%c")
}

/// Whether the topic has this level.
pub(crate) fn has_level(topic: &str, level: &str) -> bool {
    topic.split('/').any(|own| own == level)
}

/// The topic with each level replaced.
pub(crate) fn map_levels(topic: &str, map: impl FnMut(&str) -> String) -> String {
    topic.split('/').map(map).collect::<Vec<_>>().join("/")
}

/// The topic with `new` in the place of each level `old`.
pub(crate) fn replace_level(topic: &str, old: &str, new: &str) -> String {
    map_levels(topic, |level| if level == old { new } else { level }.to_owned())
}
