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
            Location::of_file(name).error(broker_redact::parser_message(&error.to_string()))
        })?;
    Ok(all
        .into_iter()
        .flat_map(|it| it["items"].as_array().cloned().unwrap_or_else(|| vec![it]))
        .collect())
}

/// The lines of the words in a part of a file, since the YAML parser returns no positions.
#[derive(Clone)]
pub struct Lines<'a> {
    file: Location,
    /// The numbers and texts of the part's lines, without comments and blank lines.
    part: Vec<(usize, &'a str)>,
    numbers: BTreeMap<&'a str, usize>,
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start_matches([' ', '-']).len()
}

impl<'a> Lines<'a> {
    /// Indexes the text of a file.
    #[must_use]
    pub fn new(file: &str, text: &'a str) -> Self {
        let has_content = |line: &str| line.trim_start().starts_with(|it| it != '#');
        let all = (1..).zip(text.lines()).filter(|(_, line)| has_content(line)).collect();
        Self { file: Location::of_file(file), part: Vec::new(), numbers: BTreeMap::new() }
            .prefer_part(all)
    }

    /// Prefers the words of `part`: its outermost keys, and then the first occurrence. Other words
    /// keep their lines, because an alias can bring them in.
    fn prefer_part(&self, part: Vec<(usize, &'a str)>) -> Self {
        let mut numbers = self.numbers.clone();
        for (number, line) in part.iter().rev() {
            let words = line.split(|it: char| !it.is_alphanumeric() && it != '_');
            numbers.extend(words.map(|word| (word, *number)));
        }
        let mut by_depth = part.clone();
        by_depth.sort_by_key(|(_, line)| indent(line));
        for (number, line) in by_depth.into_iter().rev() {
            let key = line[indent(line)..].split_once([':', '=']);
            numbers.extend(key.map(|(key, _)| (key.trim_matches(['"', '\'']), number)));
        }
        Self { file: self.file.clone(), part, numbers }
    }

    /// Narrows the part to the document of that kind.
    #[must_use]
    pub fn in_document(&self, kind: &str) -> Self {
        let is_kind = |(_, line): &(usize, &str)| {
            line.strip_prefix("kind:").is_some_and(|it| it.trim_matches([' ', '"', '\'']) == kind)
        };
        let mut documents = self.part.split(|(_, line)| line.starts_with("---"));
        self.prefer_part(documents.find(|it| it.iter().any(is_kind)).unwrap_or(&self.part).to_vec())
    }

    /// Narrows the part to the value at a path such as `/spec/config`.
    #[must_use]
    pub fn within(&self, pointer: &str) -> Self {
        pointer.split('/').skip(1).fold(self.clone(), |outer, key| {
            let number = outer.numbers.get(key);
            let mut rest = outer.part.iter().copied().skip_while(|(at, _)| Some(at) != number);
            let Some(first) = rest.next() else { return outer };
            let block = Vec::from_iter(rest.take_while(|(_, line)| indent(line) > indent(first.1)));
            outer.prefer_part(if block.is_empty() { vec![first] } else { block })
        })
    }

    /// The word's line, or else the file as a whole.
    #[must_use]
    pub fn locate(&self, word: &str) -> Location {
        self.file.plus_lines(self.numbers.get(word).copied().unwrap_or(0))
    }
}

/// A value as text, unless it is null.
#[must_use]
pub fn scalar_text(value: &Value) -> Option<String> {
    (!value.is_null()).then(|| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// An array's items, or any other value as the only item. Nulls are skipped.
pub fn as_items(value: &Value) -> impl Iterator<Item = &Value> {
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
            pairs.iter().map(|(name, value)| (name.clone(), scalar_text(value))).collect()
        }
        lines => as_items(lines)
            .filter_map(scalar_text)
            .map(|line| match line.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (line, None),
            })
            .collect(),
    }
}
