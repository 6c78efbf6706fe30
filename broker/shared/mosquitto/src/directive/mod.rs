//! `mosquitto.conf` directives: their value types, scopes and support levels. Pure.

mod table;

use broker_config::nearest;

pub use table::DIRECTIVES;

/// The value type of a directive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    /// `true`, `false`, `1` or `0`. Trailing text is ignored.
    Bool,
    /// An integer in this range. Trailing text is ignored.
    Integer(i64, i64),
    /// The rest of the line.
    Text,
    /// One of these words. Trailing text is ignored.
    Word(&'static [&'static str]),
    /// Like [`ValueType::Text`], but repeatable.
    Repeated,
    /// Any value, or none.
    Any,
}

/// The section in which a directive is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Anywhere; applies to the whole broker.
    Global,
    /// After `listener`, or before the first one for the default listener.
    Listener,
    /// As [`Scope::Listener`] where `per_listener_settings` is true, else as [`Scope::Global`].
    Security,
    /// After `plugin`, `plugin_load` or `plugin_use`.
    Plugin,
    /// After `connection`.
    Bridge,
}

/// How Dunlin supports a directive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// Behaves as in Mosquitto.
    Applied,
    /// Ignored, with no effect that clients or administrators would notice.
    Harmless,
    /// Ignored with a warning.
    Warned(&'static str),
    /// Like [`Support::Warned`], except for this value, which matches Dunlin's behaviour.
    WarnedUnless(&'static str, &'static str),
    /// Prevents startup, because ignoring it would weaken security.
    Refused(&'static str),
    /// Like [`Support::Refused`], except for this value, which matches Dunlin's behaviour.
    RefusedUnless(&'static str, &'static str),
}

/// One directive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Directive {
    /// Its name.
    pub name: &'static str,
    /// The value type.
    pub value_type: ValueType,
    /// The section in which it is valid.
    pub scope: Scope,
    /// The support level.
    pub support: Support,
}

/// Prefixes of plugin options. The plugin defines the rest of the name.
const PLUGIN_OPTIONS: [&str; 2] = ["plugin_opt_", "auth_opt_"];

/// The directive with this name.
pub fn find(name: &str) -> Option<&'static Directive> {
    if plugin_option(name).is_some() {
        return find_exactly("plugin_opt_*");
    }
    find_exactly(name)
}

fn find_exactly(name: &str) -> Option<&'static Directive> {
    let at = DIRECTIVES.binary_search_by(|directive| directive.name.cmp(name)).ok()?;
    DIRECTIVES.get(at)
}

/// Strips the plugin option prefix: `config_file` for `plugin_opt_config_file`.
pub(crate) fn plugin_option(name: &str) -> Option<&str> {
    let option = PLUGIN_OPTIONS.iter().find_map(|prefix| name.strip_prefix(prefix))?;
    (!option.is_empty() && option != "*").then_some(option)
}

/// The longest unknown name that gets a suggestion. The longest directive has 30 bytes.
const UNKNOWN_BYTES_MAX: usize = 64;

/// Suggests the directive most similar to an unknown name.
pub(crate) fn nearest_name(name: &str) -> Option<&'static str> {
    if name.len() > UNKNOWN_BYTES_MAX {
        return None;
    }
    let names: Vec<&'static str> = DIRECTIVES.iter().map(|directive| directive.name).collect();
    nearest(name, &names)
}
