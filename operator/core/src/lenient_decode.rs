//! Decodes one stored object, without the fields that don't fit its type. Pure.
//!
//! The API server holds objects that the CRDs of other versions admitted. Skipping one would look
//! like its deletion, so it is decoded as far as possible. If its spec lost a field, the object is
//! *unreadable*: check [`unreadable`] before acting on the spec.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Serialize as _;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::ser::{PrettyFormatter, Serializer};
use serde_json::{Error, Result, Value, json};

/// The deepest nesting of an object. serde_json stops at 128 levels, and the API server at 10,000.
pub const DEPTH_MAX: usize = 120;
/// Lists the dropped fields, in memory only. No stored annotation has a space in its key.
const DROPPED: &str = "unreadable fields";
/// After this many dropped values, whole spec or status fields are dropped. Each drop costs a
/// parse.
const DROPS_MAX: usize = 32;

/// Why the spec of a decoded object is unreadable, and what to do; `None` if it is complete.
#[must_use]
pub fn unreadable(metadata: &ObjectMeta) -> Option<String> {
    let fields = metadata.annotations.as_ref()?.get(DROPPED)?.replace('\n', ", ");
    Some(format!(
        "can't read {fields}: correct the value, or upgrade to a version that supports it"
    ))
}

/// Whether this field, such as `spec.authentication`, a part of it or a parent was dropped.
#[must_use]
pub fn is_dropped(metadata: &ObjectMeta, field: &str) -> bool {
    let fields = metadata.annotations.as_ref().and_then(|all| all.get(DROPPED));
    let mut paths =
        fields.into_iter().flat_map(|it| it.lines()).filter_map(|it| it.split(' ').next());
    paths.any(|path| path.starts_with(field) || field.starts_with(path))
}

/// Marks an object as readable, after its spec was replaced.
pub(crate) fn mark_readable(metadata: &mut ObjectMeta) {
    if let Some(annotations) = &mut metadata.annotations {
        annotations.remove(DROPPED);
    }
}

/// Decodes an object. Unreadable parts of its status and metadata count as absent.
///
/// # Errors
/// It is no Kubernetes object at all.
pub fn decode<K: DeserializeOwned>(object: &Value) -> Result<K> {
    if find_too_deep(object, DEPTH_MAX).is_none()
        && let Ok(typed) = K::deserialize(object)
    {
        return Ok(typed);
    }
    K::deserialize(&drop_invalid_fields(object.clone(), |text| {
        serde_json::from_str::<K>(text).map(drop)
    })?)
}

fn drop_invalid_fields(mut object: Value, parse: fn(&str) -> Result<()>) -> Result<Value> {
    let mut dropped = Vec::<String>::new();
    for round in 0.. {
        let Some((mut path, cause)) = first_invalid_value(&object, parse)? else { break };
        if round >= DROPS_MAX {
            path.truncate(2);
        }
        let field = field_name(&path);
        let missing = cause.strip_prefix("missing field ").map(|name| name.trim_matches('`'));
        let is_repaired = match (&*field, missing) {
            ("", Some("spec")) => insert(&mut object, "spec"),
            ("spec", Some(name)) => insert(&mut object["spec"], name),
            _ => remove(&mut object, &path).is_some(),
        };
        // Only a placeholder that doesn't fit gets this far.
        if !is_repaired || round > 8 * DROPS_MAX {
            return Err(Error::custom(format!("{field} ({cause})")));
        }
        let is_consequence = missing.is_some() && dropped.iter().any(|it| it.starts_with(&field));
        if field.starts_with("spec") && !is_consequence {
            dropped.push(format!("{field} ({cause})"));
        }
    }
    if !dropped.is_empty() && object["metadata"].is_object() {
        dropped.dedup();
        object["metadata"]["annotations"][DROPPED] = dropped.join("\n").into();
    }
    Ok(object)
}

/// Inserts a placeholder for a field that some kind's spec requires. Returns whether it was absent.
fn insert(parent: &mut Value, field: &str) -> bool {
    let placeholder = match field {
        "version" | "sql" => json!(""),
        "subjects" | "rules" | "actions" | "topics" => json!([]),
        "clusterRef" => json!({"name": ""}),
        "remote" => json!({"address": ""}),
        "retention" => json!({"bytes": ""}),
        _ => json!({}),
    };
    parent.as_object_mut().is_some_and(|map| map.insert(field.into(), placeholder).is_none())
}

/// The path of the first value that doesn't fit, and why. The value isn't quoted: it may be a secret.
fn first_invalid_value(
    object: &Value,
    parse: fn(&str) -> Result<()>,
) -> Result<Option<(Vec<String>, String)>> {
    if let Some(mut path) = find_too_deep(object, DEPTH_MAX) {
        path.truncate(2);
        return Ok(Some((path, format!("nested more than {DEPTH_MAX} levels deep"))));
    }
    // With one value on each line, the line of an error identifies the value. A deserialiser that
    // tracks paths would be compiled once more for each kind.
    let mut text = Vec::new();
    object
        .serialize(&mut Serializer::with_formatter(&mut text, PrettyFormatter::with_indent(b"")))?;
    let Err(error) = parse(&String::from_utf8_lossy(&text)) else { return Ok(None) };
    let message = error.to_string();
    let message = message.rsplit_once(" at line ").map_or(&*message, |(start, _)| start);
    let cause = match message.rsplit_once(", expected ") {
        Some((_, expected)) => format!("expected {expected}"),
        None if message.starts_with("missing field ") => message.to_owned(),
        None => "invalid value".to_owned(),
    };
    Ok(Some((path_on_line(object, &mut error.line()).unwrap_or_default(), cause)))
}

/// The first path that `find` gives for a child of a map or list, with that child's key in front.
fn find_in_children(
    value: &Value,
    find: &mut dyn FnMut(&Value) -> Option<Vec<String>>,
) -> Option<Vec<String>> {
    let (mut path, key) = match value {
        Value::Object(map) => map.iter().find_map(|(key, it)| Some((find(it)?, key.clone())))?,
        Value::Array(items) => {
            items.iter().enumerate().find_map(|(at, it)| Some((find(it)?, at.to_string())))?
        }
        _ => return None,
    };
    path.insert(0, key);
    Some(path)
}

fn find_too_deep(value: &Value, levels: usize) -> Option<Vec<String>> {
    let Some(levels) = levels.checked_sub(1) else { return Some(Vec::new()) };
    find_in_children(value, &mut |child| find_too_deep(child, levels))
}

/// The path of the value that opens or closes on a line of the pretty text. Counts `line` down.
fn path_on_line(value: &Value, line: &mut usize) -> Option<Vec<String>> {
    let step = |line: &mut usize| {
        *line = line.saturating_sub(1);
        (*line == 0).then(Vec::new)
    };
    let start = *line;
    let found =
        step(line).or_else(|| find_in_children(value, &mut |child| path_on_line(child, line)));
    let has_children = start - *line > 1;
    if found.is_none() && has_children { step(line) } else { found }
}

fn remove(value: &mut Value, path: &[String]) -> Option<Value> {
    match (value, path) {
        (Value::Object(map), [key]) => map.remove(key),
        (Value::Object(map), [key, rest @ ..]) => remove(map.get_mut(key)?, rest),
        (Value::Array(items), [at]) => Some(items.remove(at.parse().ok()?)),
        (Value::Array(items), [at, rest @ ..]) => {
            remove(items.get_mut(at.parse::<usize>().ok()?)?, rest)
        }
        _ => None,
    }
}

/// A path as Kubernetes writes it, such as `spec.rules[0].effect`.
fn field_name(path: &[String]) -> String {
    let step = |key: &String| match key.parse::<usize>() {
        Ok(at) => format!("[{at}]"),
        Err(_) => format!(".{key:.63}"),
    };
    path.iter().map(step).collect::<String>().trim_start_matches('.').to_owned()
}
