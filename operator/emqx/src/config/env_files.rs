//! Finds the env files with which `docker compose --env-file` would give other access settings.

use std::cell::Cell;

use operator_migration::Difference::{Different, Wider};
use operator_migration::yaml::{as_items, environment};
use operator_migration::{EXPANSION_BYTES_MAX, Input, Plan, file_name, may_deploy, resolve};
use serde_json::Value;

use super::overrides::mentions_settings;
use super::variables::{Variables, interpolate, read_env_file};

/// The parts of a service and of its env files that can restrict access, before interpolation.
fn restricting_texts(input: &Input<'_>, service: &Value, env_files: &[String]) -> Vec<String> {
    let variables = environment(service).into_iter().filter(|(name, _)| mentions_settings(name));
    let mut texts =
        Vec::from_iter(variables.map(|(name, value)| value.unwrap_or(format!("${name}"))));
    texts.extend(
        as_items(&service["volumes"])
            .map(Value::to_string)
            .filter(|it| ["/etc", "/opt/emqx/data"].iter().any(|dir| it.contains(dir))),
    );
    // The version determines the defaults.
    texts.push(service["image"].to_string());
    texts.extend(as_items(&service["env_file"]).map(Value::to_string));
    for text in env_files.iter().filter_map(|name| input.text(name).ok()) {
        texts.extend(text.lines().filter(|line| mentions_settings(line)).map(str::to_owned));
    }
    texts
}

/// `project` has the variables of the `.env` beside the Compose `file`, and `read` the env files in use.
pub(super) fn report_alternatives(
    input: &Input<'_>,
    file: &str,
    service: &Value,
    project: &Variables,
    read: &[String],
    plan: &mut Plan<'_>,
) {
    let (texts, room) = (restricting_texts(input, service, read), Cell::new(EXPANSION_BYTES_MAX));
    let expand = |variables: &Variables| {
        Vec::from_iter(texts.iter().map(|text| interpolate(text, variables, true, &room)))
    };
    let used = expand(project);
    let differs = |other: &Variables| {
        used.iter().zip(expand(other)).any(|(used, other)| used.is_some() && *used != other)
    };
    let mut shell = project.clone();
    shell.retain(|name, _| name == "PWD");
    if differs(&shell) {
        let text = "Access settings have values from this file. If production uses another, put it in this one's place and import again";
        plan.report.entry_for(Different, text, resolve(file, ".env").unwrap_or_default());
    }
    let compose = input.text(file).unwrap_or_default();
    let is_env_file = |name: &&str| {
        let has_word = |word| name.split(['/', '.', '-', '_']).any(|it| it == word);
        may_deploy(name)
            && has_word("env")
            && !has_word("template")
            && !read.iter().any(|it| it == name)
    };
    // A named file excludes its alternatives.
    for name in input.names().filter(is_env_file).filter(|_| input.main.is_none()) {
        // Such a file replaces `.env`. Another may belong to an application, and lack its variables.
        let is_whole = file_name(name).starts_with(".env.")
            && !compose.contains(file_name(name))
            && resolve(file, file_name(name)).as_deref() == Some(name);
        let mut other = if is_whole { shell.clone() } else { project.clone() };
        other.extend(read_env_file(name, &input.text(name).unwrap_or_default(), &shell));
        if differs(&other) {
            let advice = "These env files give other access settings. Copy production's to .env, and remove the others";
            plan.report.entry_for(Wider, advice, name);
        }
    }
}
