//! Parses manifests and broker configuration files for the `test` commands.

use std::path::Path;

use anyhow::{Result, anyhow};
use broker_config::RawConfig;
use serde_json::Value;

pub(super) fn is_toml(path: &Path) -> bool {
    path.extension().is_some_and(|end| end.eq_ignore_ascii_case("toml"))
}

/// Also accepts a file that contains only rule, sink and schema tables.
pub(super) fn parse_tables(text: &str) -> Result<RawConfig> {
    // Only the first error has the correct line number.
    Ok(RawConfig::parse(text).or_else(|error| {
        RawConfig::parse(&format!("data_dir = ''\nlisteners = []\n{text}")).or(Err(error))
    })?)
}

/// Parses the objects of all documents, including List items.
pub(super) fn parse_objects(text: &str) -> Result<Vec<Value>> {
    // A snippet could quote a Secret of the same file.
    let documents: Vec<Value> = serde_saphyr::from_multiple(text).map_err(|error| {
        let words =
            error.without_snippet().render_with_formatter(&serde_saphyr::UserMessageFormatter);
        anyhow!("invalid YAML: {}", broker_redact::parser_message(&words))
    })?;
    let objects = documents.into_iter().flat_map(|mut document| match document.get_mut("items") {
        Some(Value::Array(items)) => std::mem::take(items),
        _ => vec![document],
    });
    Ok(objects.collect())
}
