//! Reads the YAML files of a deployment.

use operator_migration::{Error, Input, Location, has_suffix};
use serde_json::Value;

pub(super) fn is_yaml(name: &str) -> bool {
    [".yaml", ".yml"].iter().any(|end| has_suffix(name, end))
}

/// A file's documents, with each Kubernetes list replaced by its items.
pub(super) fn documents(input: &Input<'_>, name: &str) -> Result<Vec<Value>, Error> {
    let options = serde_saphyr::options! { with_snippet: false };
    let all: Vec<Value> = serde_saphyr::from_str_multiple_with_options(&input.text(name)?, options)
        .map_err(|error| {
            Location::of(name).error(broker_redact::parser_message(&error.to_string()))
        })?;
    Ok(all
        .into_iter()
        .flat_map(|it| it["items"].as_array().cloned().unwrap_or_else(|| vec![it]))
        .collect())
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
