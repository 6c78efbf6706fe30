//! Finds how EMQX is deployed, and reads its service in a Compose file.

use std::cell::Cell;
use std::collections::BTreeSet;

use operator_migration::Difference::Different;
use operator_migration::{Error, Input, Location, Plan, beside, file_name, has_suffix};
use serde_json::Value;

use super::resource;
use super::variables::{EXPANSION_BYTES_MAX, Variables, interpolate, read_env_file, uses_default};

const DEFAULTS: &str = "These variables have their defaults. If production sets other values, put them in .env and import again";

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

fn compose_services(document: &Value) -> impl Iterator<Item = &Value> {
    let services = document["services"].as_object().into_iter().flatten();
    let is_emqx = |(name, service): &(&String, &Value)| match service["image"].as_str() {
        // An initialisation container may use the same image.
        Some(image) if file_name(image).starts_with("emqx") => {
            !file_name(image).contains("exporter")
                && !name.contains("init")
                && service["restart"] != "no"
        }
        _ => {
            name.contains("emqx") && !service["build"].is_null()
                || service["environment"].to_string().contains("EMQX_NODE__")
        }
    };
    services.filter(is_emqx).map(|(_, service)| service)
}

/// A service's variables about authentication and authorisation.
fn access_variables(service: &Value) -> BTreeSet<String> {
    let all: Vec<_> = match service["environment"].as_object() {
        Some(pairs) => pairs
            .iter()
            .map(|(name, it)| format!("{name}={}", scalar(it).unwrap_or_default()))
            .collect(),
        None => list(&service["environment"]).filter_map(scalar).collect(),
    };
    all.into_iter().filter(|line| line.starts_with("EMQX_AUTH")).collect()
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
    let variants =
        BTreeSet::from_iter(documents.iter().flat_map(compose_services).map(access_variables));
    if variants.len() > 1 {
        return Err(Location::of(name).error("its EMQX services have different EMQX_AUTH… variables: remove all but one of the services"));
    }
    let mut resources = documents.iter().filter(|it| is_resource(it));
    match (
        resources.next(),
        resources.next(),
        documents.iter().find_map(|it| Some((compose_services(it).next()?, &it["configs"]))),
    ) {
        (Some(_), Some(_), _) => {
            Err(Location::of(name).error("it has several EMQX resources: import one at a time"))
        }
        (Some(resource), ..) => resource::read(input, name, &resource["spec"], plan),
        (.., Some((service, configs))) => read_service(input, name, service, configs, plan),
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

fn read_service(
    input: &mut Input<'_>,
    file: &str,
    service: &Value,
    configs: &Value,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let text = input.text(file)?;
    let mut project = match beside(file, ".env").filter(|name| input.has(name)) {
        Some(name) => read_env_file(&name, &input.text(&name)?),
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
            Some(name) => variables.extend(read_env_file(&name, &input.text(&name)?)),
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
    let volumes = list(&service["volumes"]).filter_map(|volume| {
        let both = match volume.is_object() {
            true => format!("{}:{}", scalar(&volume["source"])?, scalar(&volume["target"])?),
            false => scalar(volume)?,
        };
        let both = expand(&both).unwrap_or(both);
        // The target is the last absolute path.
        let (source, target) = both.rsplit_once(":/")?;
        Some((source.to_owned(), format!("/{}", target.split(':').next()?)))
    });
    let configs = list(&service["configs"]).filter_map(|config| {
        let name = config["source"].as_str()?;
        let source = scalar(&configs[name]["file"]).unwrap_or_else(|| format!("{file}/{name}"));
        Some((format!("./{source}"), scalar(&config["target"])?))
    });
    let mut mounts = Vec::new();
    for (source, target) in volumes.chain(configs) {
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
    gaps.extend(service.get("extends").map(|_| line_of(file, &text, "extends")));
    let image = scalar(&service["image"]).and_then(|image| expand(&image)).unwrap_or_default();
    Ok(Deployment { variables, image, mounts, gaps, ..Deployment::default() })
}
