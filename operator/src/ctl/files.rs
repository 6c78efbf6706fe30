//! The files that trials read: manifests, and a broker's configuration.

use std::path::Path;

use anyhow::{Result, anyhow};
use broker_config::RawConfig;
use serde_json::Value;

pub(super) fn is_toml(path: &Path) -> bool {
    path.extension().is_some_and(|end| end.eq_ignore_ascii_case("toml"))
}

/// The file may hold only the tables of rules, sinks and schemas.
pub(super) fn tables(text: &str) -> Result<RawConfig> {
    // The first error has the right line.
    Ok(RawConfig::parse(text).or_else(|error| {
        RawConfig::parse(&format!("data_dir = ''\nlisteners = []\n{text}")).or(Err(error))
    })?)
}

/// The objects of all documents, also those in a List.
pub(super) fn objects(text: &str) -> Result<Vec<Value>> {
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
