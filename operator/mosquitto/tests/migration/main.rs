//! Imports and exports of files in memory.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

mod bridges;
mod decisions;
mod exports;
mod go_auth;
mod imports;

use std::net::IpAddr;

use broker_mosquitto::ConfSource;
use broker_policy::{PasswordHash, Policy};
use operator_api::admit::Admission;
use operator_api::{MqttAcl, MqttUser};
use operator_mosquitto::{
    Difference, Error, Files, ImportOptions, Imported, Manifests, Report, import,
};
use serde_json::json;

const WITH_FILES: &str = "listener 1883\npassword_file passwords\nacl_file acl\n";
const WITH_PLUGIN: &str =
    "listener 1883\nplugin mosquitto_dynamic_security.so\nplugin_opt_config_file json\n";

struct Memory<'a>(&'a [(&'a str, &'a [u8])]);

impl Files for Memory<'_> {
    fn bytes(&mut self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(self.0.iter().find(|(name, _)| *name == path).map(|(_, bytes)| bytes.to_vec()))
    }
}

impl ConfSource for Memory<'_> {
    fn read(&mut self, path: &str) -> Result<String, String> {
        self.bytes(path)?
            .map(broker_config::text_decoding::decode)
            .ok_or_else(|| "missing".to_owned())
    }

    fn list(&mut self, _: &str) -> Result<Vec<String>, String> {
        Err("missing".to_owned())
    }

    fn resolve(&mut self, _: &str) -> Result<IpAddr, String> {
        Err("unknown".to_owned())
    }
}

/// Imports the first file.
fn try_import(files: &[(&str, &[u8])]) -> Result<Imported, Error> {
    let options =
        ImportOptions { name: "m", version: "0.1.0", replicas: 3, ..ImportOptions::default() };
    import(files[0].0, &mut Memory(files), &options)
}

fn imported(files: &[(&str, &str)]) -> Imported {
    try_import(&files.iter().map(|(name, text)| (*name, text.as_bytes())).collect::<Vec<_>>())
        .unwrap()
}

fn hash() -> PasswordHash {
    PasswordHash::pbkdf2_sha512(b"secret", b"twelve bytes", 1).unwrap()
}

fn passwords(names: &[impl AsRef<str>]) -> String {
    let hash = hash();
    names.iter().map(|name| format!("{}:{}\n", name.as_ref(), hash.as_str())).collect()
}

fn policy(manifests: &Manifests) -> Policy {
    manifests.compile().records.into()
}

/// Asserts that the API server would admit the first objects of each kind.
fn assert_admitted(manifests: &Manifests) {
    let (users, acls) = (Admission::of::<MqttUser>(), Admission::of::<MqttAcl>());
    for user in manifests.users.iter().take(20) {
        users.admit::<MqttUser>(&json!(user), None).unwrap();
    }
    for acl in manifests.acls.iter().take(20) {
        acls.admit::<MqttAcl>(&json!(acl), None).unwrap();
    }
}

#[track_caller]
fn assert_says(report: &Report, kind: Difference, parts: &[&str]) {
    let list = report.bullets(kind, usize::MAX);
    for part in parts {
        assert!(list.contains(part), "{part:?} as {kind:?} in\n{}", report.render(20));
    }
}
