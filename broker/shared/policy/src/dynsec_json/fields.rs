//! Reads the fields of a document or a command as Mosquitto does. Pure.

use serde_json::{Map, Value};

use crate::record::clamp_priority;

/// Looks up a field case-insensitively, as Mosquitto's parser does.
pub fn field<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let any_case = || object.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
    object.get(name).or_else(|| any_case().map(|(_, value)| value))
}

/// Reads a string field.
pub fn text<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    field(object, name).and_then(Value::as_str)
}

pub(super) fn texts(object: &Map<String, Value>) -> (String, String) {
    let owned = |name| text(object, name).unwrap_or_default().to_owned();
    (owned("textname"), owned("textdescription"))
}

/// The objects in a list, with their indices.
pub fn objects<'a>(
    object: &'a Map<String, Value>,
    name: &str,
) -> impl Iterator<Item = (usize, &'a Map<String, Value>)> {
    let list = field(object, name).and_then(Value::as_array);
    let entries = list.into_iter().flatten().enumerate();
    entries.filter_map(|(index, entry)| Some((index, entry.as_object()?)))
}

/// The names in a list of `{key: name}` objects, even if it lacks the list or the objects.
pub(super) fn names<'a>(value: Option<&'a Value>, key: &str) -> Vec<&'a str> {
    match value {
        Some(Value::String(name)) => vec![name],
        Some(Value::Object(entry)) => names(field(entry, key), key),
        Some(Value::Array(items)) => items.iter().flat_map(|item| names(Some(item), key)).collect(),
        _ => Vec::new(),
    }
}

/// The field `priority`, clamped.
pub fn priority(object: &Map<String, Value>, unset: i32) -> i32 {
    // Read as a float, so that numbers too large for an integer are clamped too.
    let number = field(object, "priority").and_then(Value::as_f64);
    number.map_or(unset, |number| clamp_priority(number as i64))
}

/// An ACL without `allow` denies.
pub fn allows(acl: &Map<String, Value>) -> bool {
    flag(acl, "allow").unwrap_or(false)
}

/// Reads a boolean field.
pub fn flag(object: &Map<String, Value>, name: &str) -> Option<bool> {
    field(object, name).and_then(Value::as_bool)
}

/// Turns every number into an integer. Mosquitto's parser reads `101.0` and `1.01e2` as 101.
pub(super) fn truncate_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            *number = (number.as_f64().unwrap_or_default() as i64).into();
        }
        Value::Array(items) => items.iter_mut().for_each(truncate_numbers),
        Value::Object(fields) => fields.values_mut().for_each(truncate_numbers),
        _ => {}
    }
}
