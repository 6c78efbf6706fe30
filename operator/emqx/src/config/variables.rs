//! `EMQX_…` environment variables, env files, and Compose's interpolation.

use std::cell::Cell;
use std::collections::BTreeMap;

use operator_migration::Difference::Different;
use operator_migration::{
    DEPTH_MAX, EXPANSION_BYTES_MAX, Error, Location, Node, NodeValue, Plan, is_secret_reference,
};

use super::hocon::{
    array_index, mark_as_replacement, merge, nest_at_path, parse_value, single_word,
};

/// Environment variables by name. A value is `None` if it is not in the input.
pub(super) type Variables = BTreeMap<String, (Option<String>, Location)>;

/// Reads `NAME=VALUE` lines, with optional `export` and quotes. References prefer `outer`, which
/// also supplies the value of a bare name.
pub(super) fn read_env_file(file: &str, text: &str, outer: &Variables) -> Variables {
    let (mut own, mut variables) = (Variables::new(), outer.clone());
    let (mut rest, room) = (text, Cell::new(EXPANSION_BYTES_MAX));
    let mut at = Location::of_file(file).plus_lines(1);
    while !rest.is_empty() {
        let mut end = rest.find('\n').unwrap_or(rest.len());
        let line = &rest[..end];
        if line.starts_with("EMQX_") && !line.contains(['=', ':']) {
            let value = outer.get(line.trim()).and_then(|(value, _)| value.clone());
            own.insert(line.trim().to_owned(), (value, at.clone()));
        } else if let Some((name, value)) =
            line.split_once(['=', ':']).filter(|(name, _)| !name.contains('#'))
        {
            let start = end - value.trim_start().len();
            let value = match parse_quoted(&rest[start..]) {
                Some((value, length)) => {
                    end = rest[start + length..]
                        .find('\n')
                        .map_or(rest.len(), |more| start + length + more);
                    if rest[start..].starts_with('"') {
                        interpolate(&value, &variables, true, &room)
                    } else {
                        Some(value)
                    }
                }
                None => interpolate(
                    value.split(" #").next().unwrap_or(value).trim(),
                    &variables,
                    true,
                    &room,
                ),
            };
            let name = name.trim().trim_start_matches("export ").trim();
            if !outer.contains_key(name) {
                variables.insert(name.to_owned(), (value.clone(), at.clone()));
            }
            own.insert(name.to_owned(), (value, at.clone()));
        }
        at.line += rest[..end].matches('\n').count() + 1;
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    own
}

/// The content of the quotes that start the text, and their length.
fn parse_quoted(text: &str) -> Option<(String, usize)> {
    let mut characters = text.char_indices();
    let (_, quote) = characters.next().filter(|(_, first)| ['"', '\''].contains(first))?;
    let mut content = String::new();
    while let Some((at, next)) = characters.next() {
        match next {
            _ if next == quote => return Some((content, at + 1)),
            '\\' if quote == '"' => match characters.next()?.1 {
                'n' => content.push('\n'),
                escaped @ ('"' | '\\') => content.push(escaped),
                '$' => content += "$$",
                other => content.extend(['\\', other]),
            },
            _ => content.push(next),
        }
    }
    None
}

/// Replaces `$NAME`, `${NAME}`, `${NAME:-DEFAULT}` and `${NAME:+OTHER}`. `None` if a value is unknown.
///
/// Docker passes an env file on as it is, so `is_lenient` keeps an unknown lower-case name, such
/// as EMQX's `${username}`.
pub(super) fn interpolate(
    mut text: &str,
    variables: &Variables,
    is_lenient: bool,
    room: &Cell<usize>,
) -> Option<String> {
    let mut made = String::new();
    while let Some((before, rest)) = text.split_once('$') {
        made += before;
        let name_length = |text: &str| {
            text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(text.len())
        };
        let (inner, after) = match rest.strip_prefix('{') {
            Some(braced) => braced.split_once('}').filter(|(inner, _)| !inner.contains("${"))?,
            None => rest.split_at(name_length(rest)),
        };
        let (name, modifier) = inner.split_at(name_length(inner));
        let default = modifier.trim_start_matches(':').strip_prefix('-');
        text = after;
        match variables.get(name).map(|(value, _)| value.as_deref()) {
            _ if name.is_empty() || name.starts_with(|first: char| first.is_ascii_digit()) => {
                made.push('$');
                text = rest.strip_prefix('$').unwrap_or(rest);
            }
            Some(Some("")) if modifier.starts_with(":-") => made += default?,
            Some(value) if modifier.trim_start_matches(':').starts_with('+') => {
                if !value?.is_empty() || modifier.starts_with('+') {
                    made +=
                        modifier.split_once('+').map(|it| it.1).filter(|it| !it.contains('$'))?;
                }
            }
            Some(value) => {
                room.set(room.get().checked_sub(value?.len())?);
                made += value?;
            }
            None if is_lenient
                && default.is_none()
                && name.contains(|it: char| it.is_ascii_lowercase()) =>
            {
                made.extend(["$", &rest[..rest.len() - after.len()]]);
            }
            None => made += default.filter(|it| !it.contains('$'))?,
        }
    }
    Some(made + text)
}

/// Whether [`interpolate`] takes the default of a variable that is not set.
pub(super) fn uses_default(text: &str, variables: &Variables) -> bool {
    let references = text.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
    references.filter_map(|(inner, _)| inner.split_once('-')).any(|(name, _)| {
        match variables.get(name.trim_end_matches(':')) {
            Some((value, _)) => name.ends_with(':') && value.as_deref() == Some(""),
            None => true,
        }
    })
}

/// Whether a path continues into an array without a position.
fn lacks_array_index(node: &Node, path: &[String]) -> bool {
    let Some((key, rest)) = path.split_first() else { return false };
    let child = match (&node.value, array_index(key)) {
        (NodeValue::List(_), None) => return true,
        (NodeValue::List(items), Some(at)) => items.get(at),
        (NodeValue::Map(members), _) => members.get(key),
        _ => None,
    };
    child.is_some_and(|child| lacks_array_index(child, rest))
}

/// Rejects a path that EMQX's schema lacks, if it would replace other settings.
fn check_path(config: &Node, path: &[String]) -> Result<(), &'static str> {
    const POSITION: &str = "add the item's position, as in EMQX_AUTHENTICATION__1__BACKEND";
    match Vec::from_iter(path.iter().map(String::as_str))[..] {
        ["authentication", _, "verify_claims", _, ..] => Err("set VERIFY_CLAIMS as a whole"),
        // These are arrays even if no file says so.
        ["authentication", key, ..] | ["authorization", "sources", key, ..]
            if array_index(key).is_none() =>
        {
            Err(POSITION)
        }
        _ if lacks_array_index(config, path) => Err(POSITION),
        _ => Ok(()),
    }
}

/// Replaces settings and whole objects. In a name, `__` separates the keys.
pub(super) fn apply_overrides(variables: &Variables, config: &mut Node) -> Result<(), Error> {
    let mut all = Vec::from_iter(variables.iter().filter_map(|(name, value)| {
        let keys = name.strip_prefix("EMQX_")?.split("__").filter(|key| !key.is_empty());
        let path = Vec::from_iter(keys.map(str::to_lowercase));
        (!path.is_empty()).then_some((path, value))
    }));
    // Items are appended in order, and a member overrides its whole object.
    all.sort_by_cached_key(|(path, _)| {
        Vec::from_iter(path.iter().map(|key| (key.parse::<u32>().ok(), key.clone())))
    });
    for (path, (value, at)) in all {
        if path.len() > DEPTH_MAX {
            return Err(at.error(format!("the variable's name has more than {DEPTH_MAX} parts")));
        }
        check_path(config, &path).map_err(|advice| {
            at.error(format!("EMQX ignores this variable: remove it, or {advice}"))
        })?;
        let value = match value.as_ref().filter(|it| !is_secret_reference(it)) {
            Some(text) => parse_value(text, at)?,
            None => Node::new(NodeValue::Unresolved(String::new()), at.clone()),
        };
        merge(config, nest_at_path(path, mark_as_replacement(value)));
    }
    Ok(())
}

/// Reports the values that end at a comment, which may be an accident in a secret.
pub(super) fn report_comments(variables: &Variables, plan: &mut Plan<'_>) {
    let is_cut = |value: &str| single_word(value).is_some_and(|it| it != value.trim());
    for (name, (value, at)) in variables {
        if name.starts_with("EMQX_") && value.as_deref().is_some_and(is_cut) {
            let text = "EMQX ends these values at # or //, and so does the import. Replace a secret that is then too short";
            plan.report.entry_for(Different, text, format!("{at} {name}"));
        }
    }
}
