//! Imports of EMQX's files in memory.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

mod access;
mod acl_model;
mod archive;
mod bad_input;
mod configuration;
mod database;
mod deployment;
mod export;
mod hocon;
mod integrations;
mod report;
mod resource;
mod tls;
mod unread_files;
mod users;
mod workload;

use std::collections::BTreeMap;

use broker_policy::Policy;
use operator_migration::{Difference, Error, Imported, Input, Options};
use serde_json::{Value, json};

/// The time of every import, in Unix seconds.
const NOW: i64 = 1_800_000_000;
/// An authenticator with the users of `users.csv`.
const BUILT_IN: &str =
    "{mechanism = password_based, backend = built_in_database, bootstrap_file = users.csv}";

fn try_import(files: &[(&str, impl AsRef<[u8]>)], accepts_wider: bool) -> Result<Imported, Error> {
    import_with(files, Options { accepts_wider, ..Options::default() })
}

fn import_with(
    files: &[(&str, impl AsRef<[u8]>)],
    options: Options<'_>,
) -> Result<Imported, Error> {
    import_with_users(files, &[], options)
}

fn import_with_users(
    files: &[(&str, impl AsRef<[u8]>)],
    user_files: &[String],
    options: Options<'_>,
) -> Result<Imported, Error> {
    let files = BTreeMap::from_iter(files.iter().map(|(name, it)| (*name, it.as_ref())));
    let read = |name: &str| Ok(files[name].to_vec());
    let input = Input::new(files.keys().map(|name| (*name).to_owned()), None, &read);
    assert!(operator_emqx::is_emqx_input(&input));
    let now = jiff::Timestamp::from_second(NOW).unwrap();
    let options = Options { name: "e", version: "0.2.0", now, ..options };
    operator_emqx::import(input, user_files, options)
}

#[track_caller]
fn imported(files: &[(&str, &str)]) -> Imported {
    try_import(files, false).unwrap()
}

#[track_caller]
fn error(files: &[(&str, impl AsRef<[u8]>)]) -> String {
    try_import(files, false).err().unwrap().to_string()
}

fn spec(there: &Imported) -> Value {
    json!(there.manifests.cluster.spec)
}

fn policy(there: &Imported) -> Policy {
    there.manifests.compile().records.into()
}

fn has_password(there: &Imported, username: &str, password: &str) -> bool {
    let hash = policy(there).client(username).and_then(|client| client.password.clone());
    hash.is_some_and(|hash| hash.verify(password.as_bytes()))
}

/// Everything that the import writes, except for Secrets and the backup.
fn public_text(there: &Imported) -> String {
    let all = &there.manifests;
    let integrations = Vec::from_iter(all.integrations.iter().map(|it| it.to_json()));
    json!([all.cluster, all.users, all.acls, integrations]).to_string()
        + &there.report.render(usize::MAX)
}

#[track_caller]
fn assert_says(there: &Imported, kind: Difference, parts: &[&str]) {
    let list = there.report.bullets(kind, usize::MAX);
    for part in parts {
        assert!(list.contains(part), "{part:?} as {kind:?} in\n{}", there.report.render(20));
    }
}

/// Asserts the values at these JSON pointers.
#[track_caller]
fn assert_fields(object: &Value, expected: &Value) {
    for (pointer, value) in expected.as_object().unwrap() {
        assert_eq!(
            object.pointer(pointer).unwrap_or(&Value::Null),
            value,
            "{pointer} in {object:#}"
        );
    }
}
