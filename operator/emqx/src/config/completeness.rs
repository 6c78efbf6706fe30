//! Decides whether the input has all of a node's settings. Only then can an absent one be assumed to
//! have EMQX's default, which admits every client and allows every topic.

use operator_migration::{Input, Location, NodeValue, Setting, may_deploy};

use super::deployment::Deployment;
use super::variables::Variables;
use super::yaml::is_yaml;
use super::{HOME, LAYERS, OVERRIDES};

/// The prefixes of variables that can restrict access.
pub(super) const RESTRICTING: [&str; 6] = [
    "EMQX_AUTHENTICATION",
    "EMQX_AUTHORIZATION",
    "EMQX_LISTENERS__",
    "EMQX_MQTT__",
    "EMQX_ZONES__",
    "EMQX_EXHOOK__",
];

/// The files and variables that may override settings, but that the import has not read.
pub(super) fn gaps(
    input: &Input<'_>,
    deployment: &Deployment,
    layers: &[Option<String>],
) -> Vec<String> {
    let mut gaps = Vec::from_iter(deployment.gaps.iter().map(Location::to_string));
    for (layer, _) in LAYERS.iter().zip(layers).filter(|(_, found)| found.is_none()) {
        // A mounted directory need not have the optional layers.
        let is_named = input.mount_points().any(|target| target.ends_with(layer));
        if is_named || *layer == LAYERS[2] && input.is_mounted(&format!("{HOME}/{layer}")) {
            gaps.push(format!("{HOME}/{layer}"));
        }
    }
    let is_override = |target: &&str| OVERRIDES.iter().any(|it| target.ends_with(it));
    let is_missing = |target: &&str| input.mounted(target).is_none_or(|name| !input.has(&name));
    gaps.extend(input.mount_points().filter(is_override).filter(is_missing).map(str::to_owned));
    for name in input.names().filter(|name| may_set_variables(name)) {
        let Ok(text) = input.text(name) else {
            gaps.push(name.to_owned());
            continue;
        };
        let unread =
            restricting(&text).filter(|(.., word)| !deployment.variables.contains_key(*word));
        gaps.extend(unread.map(|(number, _, word)| format!("{name}:{number} {word}")));
    }
    gaps
}

/// The lines of unread files whose restricting variable contradicts a setting that was read.
pub(super) fn contradictions(
    input: &Input<'_>,
    variables: &Variables,
    config: &Setting<'_>,
) -> Vec<Location> {
    let mut lines = Vec::new();
    // A named file excludes its alternatives, and YAML may encode a value or put it on another line.
    let compares = |name: &&str| input.main.is_none() && may_set_variables(name) && !is_yaml(name);
    for name in input.names().filter(compares) {
        for (number, line, word) in restricting(&input.text(name).unwrap_or_default()) {
            let setting = config.get(&word["EMQX_".len()..].replace("__", ".").to_lowercase());
            let is_own = variables.get(word).is_some_and(|(_, at)| *at.file == *name);
            if !is_own && matches!(setting.value(), Some(NodeValue::Text(it)) if !line.contains(it))
            {
                lines.push(Location::of(name).plus(number));
            }
        }
    }
    lines
}

/// The tables of an export hold only data.
fn may_set_variables(name: &str) -> bool {
    may_deploy(name) && !name.contains("/mnesia/")
}

/// The restricting variables that a text names, each after its line number and line.
fn restricting(text: &str) -> impl Iterator<Item = (usize, &str, &str)> {
    (1..).zip(text.lines()).filter(|(_, line)| line.contains("EMQX_")).flat_map(|(number, line)| {
        let code = line.split('#').next().unwrap_or(line);
        let words = code.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        let words = words.filter(|word| RESTRICTING.iter().any(|it| word.starts_with(it)));
        words.map(move |word| (number, line, word))
    })
}
