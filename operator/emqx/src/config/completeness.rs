//! Decides whether the input has all of a node's settings. Only then can an absent one be assumed to
//! have EMQX's default, which admits every client and allows every topic.

use operator_migration::Difference::{Different, Wider};
use operator_migration::{Input, Location, NodeValue, Plan, embedded, may_deploy};

use super::deployment::Deployment;
use super::variables::Variables;
use super::{HOME, LAYERS, OVERRIDES, overrides};
use crate::Source;

/// The prefixes of variables that can restrict access.
pub(super) const RESTRICTING: [&str; 6] = [
    "EMQX_AUTHENTICATION",
    "EMQX_AUTHORIZATION",
    "EMQX_LISTENERS__",
    "EMQX_MQTT__",
    "EMQX_ZONES__",
    "EMQX_EXHOOK__",
];

/// What a script can use to change the access settings of a running node.
const RUNTIME_CHANGES: [&str; 3] = ["api/v5/auth", "ctl conf load", "ctl data import"];

/// The files that may override settings, but that the input lacks.
pub(super) fn missing_config_files(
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
    let is_missing =
        |target: &&str| input.mounted_name(target).is_none_or(|name| !input.has(&name));
    gaps.extend(input.mount_points().filter(is_override).filter(is_missing).map(str::to_owned));
    gaps
}

/// Reports the other deployments in the input, of which the import reads none.
pub(super) fn report_other_deployments(source: &Source<'_>, plan: &mut Plan<'_>) {
    let deploys = |text: &str| ["/opt/emqx/", "emqxConfig"].iter().any(|it| text.contains(it));
    for name in
        source.input.deployment_files(deploys).filter(|it| !source.parsed_files.contains(*it))
    {
        let text = "These files may also configure EMQX. If production runs with other files than the ones that were read, import those";
        plan.report.entry_for(Different, text, name);
    }
}

/// Reports the restricting variables and sections in files that the import has not parsed. Returns those that are
/// gaps. One that replaces an access setting with another value stops the import.
pub(super) fn report_unread_variables(
    source: &Source<'_>,
    variables: &Variables,
    plan: &mut Plan<'_>,
) -> Vec<String> {
    let (input, read, mut gaps) = (&source.input, &source.parsed_files, Vec::new());
    let has_dashboard = read.iter().any(|name| name.ends_with("cluster.hocon"));
    for name in input.names().filter(|name| may_deploy(name)) {
        let Ok(text) = input.text(name) else {
            gaps.push(name.to_owned());
            continue;
        };
        // Without the dashboard's file, what a script has added is unknown.
        let change = RUNTIME_CHANGES.iter().find(|it| !has_dashboard && text.contains(*it));
        gaps.extend(change.map(|it| format!("{name} {it}")));
        let is_read = read.contains(name);
        let encoded =
            if is_read { Vec::new() } else { embedded::embedded_texts(input, name, &text) };
        let mut texts = encoded.iter().chain([&text]);
        if !is_read
            && texts.any(|it| has_access_section(it) && !source.has_read(it) || has_chart_key(it))
        {
            gaps.push(name.to_owned());
        }
        // An encoded variable has no line in the file.
        let in_secrets = encoded.iter().flat_map(|it| restricting_variables(it));
        let in_secrets = in_secrets.map(|(_, word, value)| (0, word, value));
        for (number, word, value) in restricting_variables(&text).chain(in_secrets) {
            let own = variables.get(word).map(|(value, _)| value.as_deref());
            let setting =
                source.config.root().get(&word["EMQX_".len()..].replace("__", ".").to_lowercase());
            let used = own.flatten().or(match setting.value() {
                Some(NodeValue::Text(text)) => Some(text),
                _ => None,
            });
            let is_used = |value: &str| {
                used.is_some_and(|it| {
                    it == value
                        || it == value.replace("$$", "$")
                        || embedded::decode_base64(value) == Some(it.into())
                })
            };
            // A named file excludes its alternatives.
            let is_rival = !is_read && input.main.is_none();
            let at = Location::of_file(name).plus_lines(number);
            match value {
                _ if own.is_some() && (!is_rival || value.is_none()) => {}
                Some(value) if is_rival && is_used(value) => {}
                Some(_) if is_rival && used.is_some() && decides_access(setting.path()) => {
                    plan.report_line(Wider, overrides::ADVICE, &at);
                }
                _ => gaps.push(format!("{at} {word}")),
            }
        }
    }
    gaps
}

fn decides_access(path: &str) -> bool {
    ["auth", "ssl_options.verify", "fail_if_no_peer_cert"].iter().any(|it| path.contains(it))
}

fn is_restricting(variable: &str) -> bool {
    let variable = variable.to_ascii_uppercase();
    RESTRICTING.iter().any(|it| variable.starts_with(it))
}

/// Whether the values of EMQX's chart have a restricting key that the chart turns into a variable.
fn has_chart_key(text: &str) -> bool {
    let variable = |line: &str| {
        let key = line.trim_start_matches([' ', '"']).trim_start_matches("emqx.");
        format!("EMQX_{}", key.replace('.', "__"))
    };
    text.contains("emqxConfig") && text.lines().any(|line| is_restricting(&variable(line)))
}

/// Whether a text, such as a template or a ConfigMap, has EMQX's section `authentication` or
/// `authorization`.
fn has_access_section(text: &str) -> bool {
    let is_section = |line: &str| {
        let rest = ["authentication", "authorization"]
            .iter()
            .find_map(|it| line.trim_start().strip_prefix(it));
        rest.is_some_and(|rest| rest.trim_start().starts_with(['.', '{', '[', '=', ':']))
    };
    ["mechanism", "no_match", "sources"].iter().any(|it| text.contains(it))
        && text.lines().any(is_section)
}

/// The restricting variables that a text names: each line number, name and assigned value.
fn restricting_variables(text: &str) -> impl Iterator<Item = (usize, &str, Option<&str>)> {
    let is_code =
        |(_, line): &(_, &str)| line.contains("EMQX_") && !line.trim_start().starts_with("//");
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or(line));
    let next_lines = lines.clone().skip(1).chain([""]);
    (1..).zip(lines).zip(next_lines).filter(move |(line, _)| is_code(line)).flat_map(
        |((number, code), next)| {
            code.match_indices("EMQX_").filter_map(move |(start, _)| {
                let (before, rest) = code.split_at(start);
                let (name, rest) = rest.split_at(
                    rest.find(|it: char| !it.is_ascii_alphanumeric() && it != '_')
                        .unwrap_or(rest.len()),
                );
                // An empty value stands for one that is elsewhere.
                let of_entry =
                    || entry_value(rest).or_else(|| entry_value(next)).unwrap_or_default();
                let value = assigned_value(rest).or_else(|| before.contains("name").then(of_entry));
                is_restricting(name).then_some((number, name, value))
            })
        },
    )
}

/// The value at the start of the text that follows a name.
fn assigned_value(text: &str) -> Option<&str> {
    let value = text.trim_start_matches([' ', '"', '\'']).strip_prefix(['=', ':'])?;
    Some(value.trim_matches([' ', '"', '\'', '\\', ',']))
}

/// The `value` that follows the `name` of an entry in a container's `env`.
fn entry_value(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches([' ', '"', '\'', ',']).strip_prefix("value")?;
    // In flow style, the entry's brace follows the value.
    let end = rest.rfind('}').filter(|_| rest.matches('}').count() > rest.matches('{').count());
    assigned_value(&rest[..end.unwrap_or(rest.len())])
}
