//! Reads EMQX's service in a Compose file.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;

use operator_migration::Difference::Different;
use operator_migration::yaml::{Lines, as_items, environment, scalar_text};
use operator_migration::{EXPANSION_BYTES_MAX, Error, Input, Location, Plan, file_name, resolve};
use serde_json::Value;

use super::deployment::{Deployment, report_unread};
use super::variables::{Variables, interpolate, read_env_file, uses_default};
use super::{env_files, overrides};

const DEFAULTS: &str = "These variables have their defaults. If production sets other values, put them in .env and import again";

const LOOPBACK: &str = "Some of these ports are published only on loopback. Do not expose their listeners outside the Kubernetes cluster";

const MAIN_FILE: &str = "/opt/emqx/etc/emqx.conf";

/// The fields of a service that are read or have their own report entry, apart from commands.
const READ: [&str; 9] = [
    "image",
    "build",
    "environment",
    "env_file",
    "volumes",
    "configs",
    "secrets",
    "extends",
    "volumes_from",
];

/// The services that run EMQX.
pub(super) fn emqx_services(document: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let services = document["services"].as_object().into_iter().flatten();
    let is_emqx = |(name, service): &(&String, &Value)| match service["image"].as_str() {
        Some(image) if file_name(image).starts_with("emqx") => {
            !file_name(image).contains("exporter")
        }
        _ => {
            name.contains("emqx") && !service["build"].is_null()
                || service["environment"].to_string().contains("EMQX_NODE__")
                || service["volumes"].to_string().contains("/opt/emqx/etc")
                    && !(service["image"].is_null() && service["build"].is_null())
        }
    };
    // An initialisation container may use the same image as the broker.
    let (others, brokers): (Vec<_>, Vec<_>) = services
        .filter(is_emqx)
        .partition(|(name, service)| name.contains("init") || service["restart"] == "no");
    if brokers.is_empty() { others } else { brokers }.into_iter()
}

/// What can make a service's access settings differ from another's.
pub(super) fn access_signature((_, service): (&String, &Value)) -> BTreeSet<String> {
    let all =
        environment(service).into_iter().filter(|(name, _)| overrides::mentions_settings(name));
    let all = all.map(|(name, value)| format!("{name}={}", value.unwrap_or_default()));
    let volumes = as_items(&service["volumes"]).filter_map(scalar_text);
    let volumes = volumes.filter(|it| overrides::mentions_settings(it) || it.contains("emqx/etc"));
    let others = ["profiles", "env_file", "configs", "secrets", "build"].into_iter();
    all.chain(volumes)
        .chain(others.flat_map(|key| as_items(&service[key]).filter_map(scalar_text)))
        .collect()
}

/// The sources and targets of a service's `volumes`.
fn volumes(service: &Value, expand: impl Fn(&str) -> Option<String>) -> Vec<(String, String)> {
    let split = |volume: &Value| {
        let both = match volume.is_object() {
            true => {
                format!("{}:{}", scalar_text(&volume["source"])?, scalar_text(&volume["target"])?)
            }
            false => scalar_text(volume)?,
        };
        let both = expand(&both).unwrap_or(both);
        // The target is the last absolute path.
        let (source, target) = both.rsplit_once(":/")?;
        Some((source.to_owned(), format!("/{}", target.split(':').next()?)))
    };
    as_items(&service["volumes"]).filter_map(split).collect()
}

/// The sources and targets of a service's `configs` and `secrets`.
fn mounted_files(file: &str, service: &Value, document: &Value) -> Vec<(String, String)> {
    let mut files = Vec::new();
    for (section, dir) in [("configs", ""), ("secrets", "/run/secrets")] {
        for entry in as_items(&service[section]) {
            let name = entry.get("source").unwrap_or(entry).as_str().unwrap_or_default();
            let source = scalar_text(&document[section][name]["file"]);
            let source = source.unwrap_or_else(|| format!("{file}/{name}"));
            let target = match entry["target"].as_str().unwrap_or(name) {
                path if path.starts_with('/') => path.to_owned(),
                name => format!("{dir}/{name}"),
            };
            files.push((format!("./{source}"), target));
        }
    }
    files
}

pub(super) fn read_service(
    input: &mut Input<'_>,
    file: &str,
    (name, service): (&String, &Value),
    document: &Value,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let text = input.text(file)?;
    let lines = Lines::new(file, &text).within(&format!("/services/{name}"));
    let mut project = match resolve(file, ".env").filter(|name| input.has(name)) {
        Some(name) => read_env_file(&name, &input.text(&name)?, &Variables::new()),
        None => Variables::new(),
    };
    project.insert("PWD".to_owned(), (Some(".".to_owned()), Location::of_file(file)));
    let room = Cell::new(EXPANSION_BYTES_MAX);
    let expand = |value: &str| interpolate(value, &project, false, &room);
    let (mut variables, mut gaps) = (Variables::new(), Vec::new());
    let mut read_files = Vec::from_iter(resolve(file, ".env"));
    for entry in as_items(&service["env_file"]) {
        let path = scalar_text(entry.get("path").unwrap_or(entry))
            .and_then(|path| resolve(file, &expand(&path)?));
        match path.filter(|name| input.has(name)) {
            Some(name) => {
                let (text, mut outer) = (input.text(&name)?, variables.clone());
                outer.extend(project.clone());
                if uses_default(&text, &outer) {
                    plan.report.entry_for(Different, DEFAULTS, &name);
                }
                variables.extend(read_env_file(&name, &text, &outer));
                read_files.push(name);
            }
            None => gaps.push(lines.locate("env_file")),
        }
    }
    for (name, value) in environment(service) {
        let (value, at) = (value.unwrap_or_else(|| format!("${name}")), lines.locate(&name));
        if name.starts_with("EMQX_") && uses_default(&value, &project) {
            plan.report_line(Different, DEFAULTS, &at);
        }
        variables.insert(name, (expand(&value), at));
    }
    env_files::report_alternatives(input, file, service, &project, &read_files, plan);
    let copies = overrides::scan_dockerfile(input, file, &service["build"], plan);
    gaps.extend(copies.is_none().then(|| lines.locate("build")));
    let (mut files, volumes) = (copies.unwrap_or_default(), volumes(service, expand));
    // A volume hides the image's files.
    files
        .retain(|(_, copy)| !volumes.iter().any(|(_, target)| Path::new(copy).starts_with(target)));
    files.extend(volumes);
    files.extend(mounted_files(file, service, document));
    for (source, target) in files {
        // A file from outside the input may have been copied into it.
        let name = resolve(file, &source).unwrap_or_else(|| source.clone());
        let is_copied = source.starts_with('.') && input.names().any(|it| it.starts_with(&name));
        input.mount(&target, (is_copied || source.starts_with("./")).then_some(name));
    }
    // A built image may have its own configuration file.
    if service.get("build").is_some() && !input.is_mounted(MAIN_FILE) {
        input.mount(MAIN_FILE, None);
    }
    let unread = ["extends", "volumes_from"].into_iter().filter(|key| service.get(key).is_some());
    gaps.extend(unread.map(|key| lines.locate(key)));
    overrides::report_commands(input, service, &lines, plan);
    let read = [&READ[..], &overrides::COMMANDS].concat();
    report_unread(service, &read, &lines, plan);
    if ["127.0.0.1", "::1"].iter().any(|it| service["ports"].to_string().contains(it)) {
        plan.report_line(Different, LOOPBACK, &lines.locate("ports"));
    }
    let image = scalar_text(&service["image"]).and_then(|image| expand(&image)).unwrap_or_default();
    Ok(Deployment { variables, image, files: read_files, gaps, ..Deployment::default() })
}
