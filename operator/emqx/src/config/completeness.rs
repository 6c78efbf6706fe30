//! Decides whether the input has all of a node's settings. Only then can an absent one be assumed to
//! have EMQX's default, which admits every client and allows every topic.

use operator_migration::{Input, Location, may_deploy};

use super::deployment::Deployment;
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
    let is_unread = |word: &&str| {
        RESTRICTING.iter().any(|it| word.starts_with(it))
            && !deployment.variables.contains_key(*word)
    };
    for name in input.names().filter(|name| may_deploy(name)) {
        let text = input.text(name).unwrap_or_default();
        for (line, number) in text.lines().zip(1..) {
            let code = line.split('#').next().unwrap_or(line);
            let words = code.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
            gaps.extend(words.filter(is_unread).map(|word| format!("{name}:{number} {word}")));
        }
    }
    gaps
}
