//! Reads the YAML files of a deployment.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::{Error, Input, Location, has_suffix};

/// Whether the name is a YAML file's.
#[must_use]
pub fn is_yaml(name: &str) -> bool {
    [".yaml", ".yml"].iter().any(|end| has_suffix(name, end))
}

/// A file's documents, with each Kubernetes list replaced by its items.
///
/// # Errors
/// The file cannot be read, or is not YAML.
pub fn documents(input: &Input<'_>, name: &str) -> Result<Vec<Value>, Error> {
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

/// The first line of each word in a file, since the YAML parser returns no positions.
pub struct Lines<'a> {
    file: Location,
    first: BTreeMap<&'a str, usize>,
}

impl<'a> Lines<'a> {
    /// Indexes the text of a file.
    #[must_use]
    pub fn new(file: &str, text: &'a str) -> Self {
        let mut first = BTreeMap::new();
        let lines = (1..).zip(text.lines());
        for (number, line) in lines.filter(|(_, line)| !line.trim_start().starts_with('#')) {
            for word in line.split(|it: char| !it.is_alphanumeric() && it != '_') {
                first.entry(word).or_insert(number);
            }
        }
        Self { file: Location::of(file), first }
    }

    /// The word's first line, or else the file as a whole.
    #[must_use]
    pub fn of(&self, word: &str) -> Location {
        self.file.plus(self.first.get(word).copied().unwrap_or(0))
    }
}

/// A value as text, unless it is null.
#[must_use]
pub fn scalar(value: &Value) -> Option<String> {
    (!value.is_null()).then(|| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// An array's items, or any other value as the only item. Nulls are skipped.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter()
        .filter(|it| !it.is_null())
}

/// A Compose service's own variables. One without a value comes from the project.
#[must_use]
pub fn environment(service: &Value) -> Vec<(String, Option<String>)> {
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
