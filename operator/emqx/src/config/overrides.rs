//! Finds the parts of a deployment that can replace settings which the import has read. Nothing
//! narrower can be assumed about those, so each stops the import unless the user accepts it.

use operator_migration::Difference::{Unsupported, Wider};
use operator_migration::yaml::{Lines, documents, is_yaml};
use operator_migration::{Error, Input, Location, Plan, file_name, resolve};
use serde_json::Value;

use super::completeness::RESTRICTING;
use super::deployment::deploys_emqx;

pub(super) const ADVICE: &str = "These can replace the access settings that the import has read. Put their result into the files or variables, and remove them";
/// The fields of a service or pod template that run code.
pub(super) const COMMANDS: [&str; 7] = [
    "command",
    "entrypoint",
    "post_start",
    "args",
    "lifecycle",
    "initContainers",
    "extraContainers",
];
/// The fields that supply settings.
const SETTINGS: [&str; 11] = [
    "extends",
    "environment",
    "env_file",
    "volumes",
    "volumes_from",
    "configs",
    "secrets",
    "env",
    "envFrom",
    "extraVolumes",
    "extraVolumeMounts",
];
const FILES: [&str; 4] = ["acl.conf", "emqx.conf", ".hocon", "ctl conf"];

/// Whether the text names a file or variable that can restrict access.
pub(super) fn mentions_settings(text: &str) -> bool {
    let upper = text.to_ascii_uppercase();
    RESTRICTING.iter().any(|it| upper.contains(it)) || FILES.iter().any(|it| text.contains(it))
}

/// Whether a command names such settings, itself or in one of the input's scripts.
fn can_replace_settings(input: &Input<'_>, command: &str) -> bool {
    let scripts = input.names().filter(|name| command.contains(file_name(name)));
    mentions_settings(command)
        || scripts.filter_map(|name| input.text(name).ok()).any(|it| mentions_settings(&it))
}

/// Returns the sources and targets of the files that a service's Dockerfile copies, and reports its
/// other instructions that can replace settings. `None` if the input lacks the Dockerfile.
pub(super) fn scan_dockerfile(
    input: &Input<'_>,
    file: &str,
    build: &Value,
    plan: &mut Plan<'_>,
) -> Option<Vec<(String, String)>> {
    if build.is_null() {
        return Some(Vec::new());
    }
    let context = build.as_str().or(build["context"].as_str()).unwrap_or(".");
    let path = format!("{context}/{}", build["dockerfile"].as_str().unwrap_or("Dockerfile"));
    let name = resolve(file, &path)?;
    let (mut copies, text) = (Vec::new(), input.text(&name).ok()?);
    let instruction =
        |line: &str| line.split_whitespace().next().unwrap_or("#").to_ascii_uppercase();
    let has_stages = text.lines().filter(|line| instruction(line) == "FROM").count() > 1;
    for (line, number) in text.lines().zip(1..) {
        let is_option = |word: &&str| word.starts_with("--ch") || *word == "--link";
        let is_copy = ["COPY", "ADD"].contains(&&*instruction(line));
        match line.split_whitespace().filter(|word| !is_option(word)).collect::<Vec<_>>()[..] {
            [_, source, target]
                if is_copy && target.starts_with('/') && !source.contains('*') && !has_stages =>
            {
                let source = format!("./{context}/{source}");
                let is_file = resolve(file, &source).is_some_and(|it| input.has(&it));
                let is_dir =
                    ["", "etc", "certs", "data", "configs", "authz"].contains(&file_name(target));
                let target = match is_file && is_dir {
                    true => format!("{}/{}", target.trim_end_matches('/'), file_name(&source)),
                    false => target.to_owned(),
                };
                copies.push((source, target));
            }
            [first, ..]
                if is_copy || !first.starts_with('#') && can_replace_settings(input, line) =>
            {
                plan.report_line(Wider, ADVICE, &Location::of_file(&name).plus_lines(number));
            }
            _ => {}
        }
    }
    Some(copies)
}

/// Reports a container's commands.
pub(super) fn report_commands(
    input: &Input<'_>,
    container: &Value,
    lines: &Lines<'_>,
    plan: &mut Plan<'_>,
) {
    for key in COMMANDS {
        let Some(command) = container.get(key).map(Value::to_string) else { continue };
        if can_replace_settings(input, &command) {
            plan.report_line(Wider, ADVICE, &lines.locate(key));
        } else {
            let text =
                "These commands are not run, so any users or settings that they add are missing";
            plan.report_line(Unsupported, text, &lines.locate(key));
        }
    }
}

/// Reports the Compose files next to `file` that add settings to its service, without being a
/// deployment of their own.
pub(super) fn report_compose_files(
    input: &Input<'_>,
    file: &str,
    service: &str,
    plan: &mut Plan<'_>,
) {
    let is_beside = |name: &&str| resolve(file, file_name(name)).as_deref() == Some(name);
    for name in input.names().filter(|name| *name != file && is_yaml(name)).filter(is_beside) {
        for document in documents(input, name).unwrap_or_default() {
            let own = &document["services"][service];
            let is_partial = !deploys_emqx(input, name) || name.contains(".override.");
            let matters = |key: &&str| match (*key, own.get(key)) {
                ("environment", Some(all)) => all.to_string().contains("EMQX_"),
                (_, value) => value.is_some(),
            };
            if is_partial && SETTINGS.iter().chain(&COMMANDS).any(matters) {
                let text = input.text(name).unwrap_or_default();
                plan.report_line(Wider, ADVICE, &Lines::new(name, &text).locate("services"));
            }
        }
    }
}

/// Reports replicants whose settings differ from the cores', since clients connect to them.
pub(super) fn report_replicants(spec: &Value, at: &Location, plan: &mut Plan<'_>) {
    let [core, replicant] = ["coreTemplate", "replicantTemplate"].map(|it| &spec[it]["spec"]);
    let differs = |key: &&str| replicant[key] != core[key];
    if !replicant.is_null()
        && replicant["replicas"] != 0
        && SETTINGS.iter().chain(&COMMANDS).any(differs)
    {
        plan.report_line(Wider, ADVICE, at);
    }
}

/// Rejects an input whose services have different dashboard settings, and so are not one cluster.
pub(super) fn check_dashboards(input: &Input<'_>) -> Result<(), Error> {
    let mut all = input.names().filter(|name| file_name(name) == "cluster.hocon");
    all.next().map_or(Ok(()), |first| input.check_same_text(first, all))
}
