//! Finds how EMQX is deployed, and reads its service in a Compose file.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;

use operator_migration::Difference::Different;
use operator_migration::{Error, Input, Location, Plan, beside, file_name, has_suffix};
use serde_json::Value;

use super::variables::{EXPANSION_BYTES_MAX, Variables, interpolate, read_env_file, uses_default};
use super::{overrides, resource};

const DEFAULTS: &str = "These variables have their defaults. If production sets other values, put them in .env and import again";

const LOOPBACK: &str = "Some of these ports are published only on loopback. Do not expose their listeners outside the Kubernetes cluster";

/// How EMQX is run.
#[derive(Default)]
pub(super) struct Deployment {
    pub(super) variables: Variables,
    /// The configuration inside a resource.
    pub(super) config: Option<(String, Location)>,
    pub(super) image: String,
    /// The Service of the listeners.
    pub(super) service: Value,
    /// The container's paths that are mounted from elsewhere.
    pub(super) mounts: Vec<String>,
    /// Where it takes settings from something that is not in the input.
    pub(super) gaps: Vec<Location>,
}

pub(super) fn is_yaml(name: &str) -> bool {
    [".yaml", ".yml"].iter().any(|end| has_suffix(name, end))
}

pub(super) fn documents(input: &Input<'_>, name: &str) -> Result<Vec<Value>, Error> {
    let options = serde_saphyr::options! { with_snippet: false };
    serde_saphyr::from_str_multiple_with_options(&input.text(name)?, options).map_err(|error| {
        Location::of(name).error(broker_redact::parser_message(&error.to_string()))
    })
}

fn is_resource(document: &Value) -> bool {
    document["kind"] == "EMQX"
}

fn compose_services(document: &Value) -> impl Iterator<Item = (&String, &Value)> {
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
fn variant((_, service): (&String, &Value)) -> BTreeSet<String> {
    let all = environment(service).into_iter().filter(|(name, _)| overrides::names_settings(name));
    let all = all.map(|(name, value)| format!("{name}={}", value.unwrap_or_default()));
    let volumes = list(&service["volumes"]).filter_map(scalar);
    let volumes = volumes.filter(|it| overrides::names_settings(it) || it.contains("emqx/etc"));
    let others = ["profiles", "env_file", "configs", "secrets", "build"].into_iter();
    all.chain(volumes)
        .chain(others.flat_map(|key| list(&service[key]).filter_map(scalar)))
        .collect()
}

/// Whether the file deploys EMQX. A damaged one counts if it mentions EMQX's settings.
pub(super) fn deploys_emqx(input: &Input<'_>, name: &str) -> bool {
    let text = if is_yaml(name) { input.text(name).unwrap_or_default() } else { String::new() };
    text.to_ascii_lowercase().contains("emqx")
        && match documents(input, name) {
            Ok(all) => {
                all.iter().any(|it| is_resource(it) || compose_services(it).next().is_some())
            }
            Err(_) => text.contains("EMQX_") || text.contains("apps.emqx.io"),
        }
}

/// The first line that has this word, since the YAML parser returns no positions.
pub(super) fn line_of(file: &str, text: &str, word: &str) -> Location {
    let has_it =
        |line: &str| line.split(|it: char| !it.is_alphanumeric() && it != '_').any(|it| it == word);
    let line = text.lines().position(|line| !line.trim_start().starts_with('#') && has_it(line));
    Location::of(file).plus(line.map_or(0, |index| index + 1))
}

pub(super) fn scalar(value: &Value) -> Option<String> {
    (!value.is_null()).then(|| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

pub(super) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter()
        .filter(|it| !it.is_null())
}

pub(super) fn read(
    input: &mut Input<'_>,
    name: &str,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let documents = documents(input, name)?;
    let variants = BTreeSet::from_iter(documents.iter().flat_map(compose_services).map(variant));
    if variants.len() > 1 {
        return Err(Location::of(name).error("its EMQX services have different profiles, configuration files or access variables: remove all but one of the services"));
    }
    if documents.iter().flat_map(compose_services).count() > 1 {
        overrides::check_dashboards(input)?;
    }
    let mut resources = documents.iter().filter(|it| is_resource(it));
    match (
        resources.next(),
        resources.next(),
        documents.iter().find_map(|it| Some((compose_services(it).next()?, it))),
    ) {
        (Some(_), Some(_), _) => {
            Err(Location::of(name).error("it has several EMQX resources: import one at a time"))
        }
        (Some(resource), ..) => resource::read(input, name, &resource["spec"], plan),
        (.., Some(((service_name, service), document))) => {
            overrides::compose_files(input, name, service_name, plan);
            read_service(input, name, service, document, plan)
        }
        _ => Err(Location::of(name)
            .error("it has no EMQX resource, and no Compose service with an emqx image")),
    }
}

/// A service's own variables. One without a value comes from the project.
fn environment(service: &Value) -> Vec<(String, Option<String>)> {
    match &service["environment"] {
        Value::Object(pairs) => {
            pairs.iter().map(|(name, value)| (name.clone(), scalar(value))).collect()
        }
        lines => list(lines)
            .filter_map(scalar)
            .map(|line| match line.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (line, None),
            })
            .collect(),
    }
}

/// The sources and targets of a service's `volumes`.
fn volumes(service: &Value, expand: impl Fn(&str) -> Option<String>) -> Vec<(String, String)> {
    let split = |volume: &Value| {
        let both = match volume.is_object() {
            true => format!("{}:{}", scalar(&volume["source"])?, scalar(&volume["target"])?),
            false => scalar(volume)?,
        };
        let both = expand(&both).unwrap_or(both);
        // The target is the last absolute path.
        let (source, target) = both.rsplit_once(":/")?;
        Some((source.to_owned(), format!("/{}", target.split(':').next()?)))
    };
    list(&service["volumes"]).filter_map(split).collect()
}

/// The sources and targets of a service's `configs` and `secrets`.
fn mounted_files(file: &str, service: &Value, document: &Value) -> Vec<(String, String)> {
    let mut files = Vec::new();
    for (section, dir) in [("configs", ""), ("secrets", "/run/secrets")] {
        for entry in list(&service[section]) {
            let name = entry.get("source").unwrap_or(entry).as_str().unwrap_or_default();
            let source = scalar(&document[section][name]["file"]);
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

fn read_service(
    input: &mut Input<'_>,
    file: &str,
    service: &Value,
    document: &Value,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let text = input.text(file)?;
    let mut project = match beside(file, ".env").filter(|name| input.has(name)) {
        Some(name) => read_env_file(&name, &input.text(&name)?, &Variables::new()),
        None => Variables::new(),
    };
    project.insert("PWD".to_owned(), (Some(".".to_owned()), Location::of(file)));
    let room = Cell::new(EXPANSION_BYTES_MAX);
    let expand = |value: &str| interpolate(value, &project, false, &room);
    let (mut variables, mut gaps) = (Variables::new(), Vec::new());
    for entry in list(&service["env_file"]) {
        let path = scalar(entry.get("path").unwrap_or(entry))
            .and_then(|path| beside(file, &expand(&path)?));
        match path.filter(|name| input.has(name)) {
            Some(name) => {
                let (text, mut outer) = (input.text(&name)?, variables.clone());
                outer.extend(project.clone());
                if uses_default(&text, &outer) {
                    plan.report.about(Different, DEFAULTS, &name);
                }
                variables.extend(read_env_file(&name, &text, &outer));
            }
            None => gaps.push(line_of(file, &text, "env_file")),
        }
    }
    for (name, value) in environment(service) {
        let (value, at) =
            (value.unwrap_or_else(|| format!("${name}")), line_of(file, &text, &name));
        if name.starts_with("EMQX_") && uses_default(&value, &project) {
            plan.note_line(Different, DEFAULTS, &at);
        }
        variables.insert(name, (expand(&value), at));
    }
    let copies = overrides::dockerfile(input, file, &service["build"], plan);
    gaps.extend(copies.is_none().then(|| line_of(file, &text, "build")));
    let (mut files, volumes) = (copies.unwrap_or_default(), volumes(service, expand));
    // A volume hides the image's files.
    files
        .retain(|(_, copy)| !volumes.iter().any(|(_, target)| Path::new(copy).starts_with(target)));
    files.extend(volumes);
    files.extend(mounted_files(file, service, document));
    let mut mounts = Vec::new();
    for (source, target) in files {
        // A file from outside the input may have been copied into it.
        let name = beside(file, &source).unwrap_or_else(|| source.clone());
        let is_copied = source.starts_with('.') && input.names().any(|it| it.starts_with(&name));
        if is_copied || source.starts_with("./") {
            input.mount(&target, name);
        }
        mounts.push(target);
    }
    // A built image may have its own configuration file.
    mounts.extend(service.get("build").map(|_| "/opt/emqx/etc/emqx.conf".to_owned()));
    let unread = ["extends", "volumes_from"].into_iter().filter(|key| service.get(key).is_some());
    gaps.extend(unread.map(|key| line_of(file, &text, key)));
    overrides::commands(input, service, |word| line_of(file, &text, word), plan);
    if ["127.0.0.1", "::1"].iter().any(|it| service["ports"].to_string().contains(it)) {
        plan.note_line(Different, LOOPBACK, &line_of(file, &text, "ports"));
    }
    let image = scalar(&service["image"]).and_then(|image| expand(&image)).unwrap_or_default();
    Ok(Deployment { variables, image, mounts, gaps, ..Deployment::default() })
}
