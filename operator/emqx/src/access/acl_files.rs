//! Finds the ACL file that EMQX uses.

use operator_migration::{Error, Input};

use super::is_acl_file;
use crate::Source;
use crate::config::container_path;

/// The names and texts of the input's ACL files.
pub(super) fn all<'a>(input: &'a Input<'_>) -> impl Iterator<Item = (&'a str, String)> {
    let names = input.names().filter(|name| name.contains("acl") || name.contains(".conf"));
    names.filter_map(|name| Some((name, input.text(name).ok().filter(|text| is_acl_file(text))?)))
}

/// Finds the ACL file. One that matches only by its name must be the input's only one, because a
/// deployment that the import does not know may install another.
pub(super) fn find(source: &Source<'_>, path: &str) -> Result<Option<String>, Error> {
    let Some(name) = source.find(path)? else { return Ok(None) };
    let (input, full) = (&source.input, container_path(path, ""));
    let is_certain = source.has_mount_for(path)
        || input.main.as_ref() == Some(&name)
        || !input.is_mount_point(&full) && name.rsplit('/').take(2).eq(full.rsplit('/').take(2));
    // An unreadable file gets its own error.
    input.text(&name)?;
    if !is_certain {
        input.check_same(&name, all(input).map(|(other, _)| other))?;
    }
    Ok(Some(name))
}
