//! Finds the ACL file that EMQX uses.

use operator_migration::Difference::Wider;
use operator_migration::yaml::is_yaml;
use operator_migration::{Error, Input, Plan, file_name};

use super::is_acl_file;
use crate::Source;
use crate::config::container_path;

/// The names and texts of the input's ACL files.
pub(super) fn list_acl_files<'a>(input: &'a Input<'_>) -> impl Iterator<Item = (&'a str, String)> {
    let names = input.names().filter(|name| name.contains("acl") || name.contains(".conf"));
    names.filter_map(|name| Some((name, input.text(name).ok().filter(|text| is_acl_file(text))?)))
}

/// Finds the ACL file. One that matches only by its name must be the input's only one, because a
/// deployment that the import does not know may install another.
pub(super) fn find_acl_file(
    source: &Source<'_>,
    path: &str,
    plan: &mut Plan<'_>,
) -> Result<Option<String>, Error> {
    let Some(name) = source.find_file(path)? else { return Ok(None) };
    let (input, full) = (&source.input, container_path(path, ""));
    let is_certain = source.has_mount_for(path)
        || input.main.as_ref() == Some(&name)
        || !input.is_mount_point(&full) && name.rsplit('/').take(2).eq(full.rsplit('/').take(2));
    // An unreadable file gets its own error.
    let text = input.text(&name)?;
    if !is_certain {
        input.check_same_text(&name, list_acl_files(input).map(|(other, _)| other))?;
    }
    // A named file excludes its alternatives.
    if input.main.is_none() {
        report_replacements(source, &full, &text, plan);
    }
    Ok(Some(name))
}

/// Reports the unread deployment files that name the ACL file, if the input has other rules for them
/// to install.
fn report_replacements(source: &Source<'_>, path: &str, used: &str, plan: &mut Plan<'_>) {
    let names_it = |text: &str| code_lines(text).any(|line| line.contains(file_name(path)));
    let has_other_rules = |text: &str| is_acl_file(text) && !has_same_rules(text, used);
    if source.input.deployment_files(has_other_rules).next().is_none() {
        return;
    }
    // A copy of a Compose file mounts the files beside it.
    let is_copy =
        |name: &str| !is_yaml(name) && source.input.text(name).is_ok_and(|it| source.has_read(&it));
    // The service's Dockerfile has become a mount, or a volume hides its copy.
    let is_read = |name: &str| {
        source.parsed_files.contains(name)
            || is_copy(name)
            || file_name(name) == "Dockerfile" && source.input.is_mounted(path)
    };
    for name in source.input.deployment_files(names_it).filter(|name| !is_read(name)) {
        let advice = "These files may install another of the input's ACL files. Keep only the one that EMQX uses";
        plan.report.entry_for(Wider, advice, name);
    }
}

/// The trimmed lines that are neither empty nor comments.
fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['%', '#']))
}

/// Whether a text, such as a ConfigMap, has the rules of an ACL file and no others.
fn has_same_rules(text: &str, acl: &str) -> bool {
    let [text, acl] = [text, acl].map(|it| Vec::from_iter(code_lines(it)).join("\n"));
    text.split_once(&acl).is_some_and(|(before, after)| !is_acl_file(before) && !is_acl_file(after))
}
