//! Imports of HiveMQ's files in memory.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

mod config;
mod data_hub;
mod rbac;
mod rbac_listeners;

use std::collections::BTreeMap;

use operator_migration::{Difference, Error, Imported, Input, Options};
use serde_json::{Value, json};

fn try_import(files: &[(&str, &str)], accepts_wider: bool) -> Result<Imported, Error> {
    import_with(files, Options { accepts_wider, ..Options::default() })
}

fn import_with(files: &[(&str, &str)], options: Options<'_>) -> Result<Imported, Error> {
    let files = BTreeMap::from_iter(files.iter().copied());
    let read = |name: &str| Ok(files[name].into());
    let input = Input::new(files.keys().map(|name| (*name).to_owned()), None, &read);
    assert!(operator_hivemq::is_hivemq_input(&input));
    let options = Options { name: "h", version: "0.2.0", ..options };
    operator_hivemq::import(&input, options)
}

#[track_caller]
fn imported(files: &[(&str, &str)]) -> Imported {
    try_import(files, false).unwrap()
}

#[track_caller]
fn error(files: &[(&str, &str)]) -> String {
    try_import(files, false).err().unwrap().to_string()
}

fn spec(there: &Imported) -> Value {
    json!(there.manifests.cluster.spec)
}

#[track_caller]
fn assert_says(there: &Imported, kind: Difference, part: &str) {
    let list = there.report.bullets(kind, usize::MAX);
    assert!(list.contains(part), "{part:?} as {kind:?} in\n{}", there.report.render(20));
}
