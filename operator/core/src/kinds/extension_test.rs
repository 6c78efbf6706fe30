//! Tests of MqttExtensions, their modules and their images.

use std::cell::RefCell;
use std::path::Path;

use broker_config::ExtensionSpec;
use broker_extension::ExtensionRecord;
use broker_policy::records::Digest;
use broker_policy::{Record, RecordKey};
use operator_api::MqttExtension;
use serde_json::{Value, json};

use super::{Access, Declared as _, Find, Image, Module, ModuleCache, ModuleRequest, Next, Source};
use crate::cluster::SecretFiles;
use crate::policy::{Problem, ProblemReason};
use crate::user::SecretData;

/// The module request of an extension with these fields.
fn order(fields: &str) -> Result<ModuleRequest, Problem> {
    let text = format!("{{metadata: {{name: a}}, spec: {{clusterRef: {{name: c}}, {fields}}}}}");
    let object: MqttExtension = serde_yaml::from_str(&text).unwrap();
    let logins = json!({"auths": {"https://r.example/v2/": {"username": "u", "password": "p"}}});
    let secret = |name: &str| {
        let entries = [("token", "t".to_owned()), (".dockerconfigjson", logins.to_string())];
        let entries = entries.map(|(key, text)| (key.to_owned(), text.into_bytes()));
        (name == "s").then(|| SecretData::from(entries))
    };
    let given = RefCell::new(None);
    let module = |order: ModuleRequest| -> Result<Module, Problem> {
        given.replace(Some(order));
        Ok(small(0))
    };
    let find = Find { secret: &secret, config_map: &|_| None, module: &module };
    object.compile(&mut SecretFiles::with_prefix(Path::new("/etc"), "copy.", "spec"), find)?;
    Ok(given.take().unwrap())
}

fn small(byte: u8) -> Module {
    Module::new(&[byte], vec!["publish".into()]).unwrap()
}

fn key(name: &str) -> RecordKey {
    RecordKey::of::<ExtensionRecord>(name)
}

#[test]
fn quantities_become_numbers_and_each_secret_entry_becomes_a_file() {
    let fields = "module: {file: a}, secretRef: {name: s}, allow: {store: 1Mi}, order: -1";
    let given = order(&format!("{fields}, limits: {{memory: 64Ki, timeout: 1m20ms}}")).unwrap();
    let ExtensionSpec { allow, limits, secrets, order: place, .. } = &given.spec;
    assert_eq!((allow.store_bytes, limits.memory_bytes), (1 << 20, 64 << 10));
    assert_eq!((limits.timeout_ms, limits.fuel, *place), (60_020, 100_000_000, -1));
    assert!(secrets["token"].to_string_lossy().starts_with("/etc/copy.s.token."));
    assert!(secrets.keys().eq(given.secrets.keys()) && given.can_dry_run());
    assert!(!order(&format!("{fields}, limits: {{memory: 128Mi}}")).unwrap().can_dry_run());
}

#[test]
fn a_mistake_names_its_field() {
    for (fields, start) in [
        ("module: {file: a}, limits: {memory: 1Ti}", "InvalidSpec: spec.limits.memory: "),
        ("module: {file: a}, allow: {http: [a/b]}", "InvalidSpec: spec.allow.http: "),
        ("module: {file: a}, secretRef: {name: b}", "SecretMissing: spec.secretRef: "),
        ("module: {configMapRef: {name: b}}", "ConfigMapMissing: spec.module: "),
        ("module: {image: modbus}", "InvalidSpec: spec.module.image: begin with"),
        ("module: {url: 'https://a.example'}", "InvalidSpec: spec.module: "),
        (
            "module: {image: b.example/a, pullSecrets: [{name: s}]}",
            "SecretIncomplete: spec.module.",
        ),
        ("module: {image: b.example/a, caSecretRef: {name: s}}", "SecretIncomplete: spec.module."),
    ] {
        let problem = order(fields).err().unwrap().to_string();
        assert!(problem.starts_with(start), "{problem}");
    }
}

#[test]
fn an_image_gets_the_login_of_its_registry() {
    let given = order("module: {image: 'oci://R.example/a/b', pullSecrets: [{name: s}]}").unwrap();
    assert_eq!(given.image().unwrap(), "r.example/a/b:latest");
    assert!(
        matches!(given.source, Source::Image { logins, .. } if logins == [("u".into(), "p".into())])
    );
    let pinned = format!("localhost:5000/a@sha256:{}", Digest::of(b""));
    assert_eq!(Image::parse(&pinned.replace('@', ":1@")).unwrap().to_string(), pinned);
    for wrong in ["iot/a", "r.example/", "r.example/../a", "r.example/a:b?c", "r.example/a@md5:0"] {
        assert!(Image::parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn the_module_is_found_in_the_manifests_of_the_usual_tools() {
    let (wanted, other) =
        (Digest::of(b"a"), json!({"digest": format!("sha256:{}", Digest::of(b""))}));
    let next = |list: &str, mut entry: Value| {
        entry["digest"] = format!("sha256:{wanted}").into();
        Next::of(json!({list: [other, entry, other]}).to_string().as_bytes())
    };
    for layer in [
        json!({"mediaType": "application/wasm"}),
        json!({"mediaType": "application/vnd.module.wasm.content.layer.v1+wasm"}),
        json!({"annotations": {"org.opencontainers.image.title": "a.wasm"}}),
    ] {
        assert_eq!(next("layers", layer), Ok(Next::Layer(wanted)));
    }
    let platform = json!({"platform": {"architecture": "wasm"}});
    assert_eq!(next("manifests", platform), Ok(Next::Manifest(wanted)));
    for wrong in ["<html>", "[]", r#"{"layers": [{"digest": "sha256:../a"}]}"#] {
        assert!(Next::of(wrong.as_bytes()).is_err(), "{wrong}");
    }
}

#[test]
fn a_cached_module_needs_no_fetch_until_its_reference_changes() {
    let pulled = order("module: {image: 'r.example/a:1'}").unwrap();
    let mut module = Module::new(&vec![7; 600 << 10], vec!["publish".into()]).unwrap();
    module.image = pulled.image();
    let before = ModuleCache { modules: [(key("a"), module.clone())].into(), is_complete: true };
    let sent = before.records(|_| true);
    assert_eq!((sent.len(), before.records(|_| false).len()), (3, 0));

    let mut stock = ModuleCache::default();
    let record = Record::of(&ExtensionRecord::new(&pulled.spec, module.metadata.clone())).unwrap();
    stock.recover_module(&record, &mut sent.records().map(|one| Record::clone(one)).collect());
    assert_eq!(stock.cached_module(&pulled).unwrap().bytes().unwrap().len(), 600 << 10);
    assert_eq!(stock.records(|_| true).revision(), sent.revision());
    assert!(stock.cached_module(&order("module: {image: 'r.example/a:2'}").unwrap()).is_none());

    let pinned = ModuleRequest { sha256: Some(small(0).metadata.sha256), ..pulled };
    assert!(stock.cached_module(&pinned).is_none());
    let by_url = ModuleRequest { source: Source::Url(String::new(), Access::default()), ..pinned };
    assert!(stock.cached_module(&by_url).is_none());
    assert!(
        stock
            .cached_module(&ModuleRequest { sha256: Some(module.metadata.sha256), ..by_url })
            .is_some()
    );
}

#[test]
fn the_limit_counts_a_shared_module_once_and_a_replaced_one_not_at_all() {
    let large = |byte: u8| {
        let mut module = small(byte);
        module.metadata.bytes = 16 << 20;
        module
    };
    let modules = [("a", 1), ("b", 2), ("c", 3)].map(|(name, byte)| (key(name), large(byte)));
    let (stock, coming) = (ModuleCache { modules: modules.into(), is_complete: true }, large(4));
    let refusal =
        |name, byte| stock.admit_module(name, large(byte), &[&coming]).err().map(|it| it.reason);
    assert_eq!(refusal("e", 5), Some(ProblemReason::LimitReached));
    assert_eq!([refusal("e", 1), refusal("a", 5)], [None, None]);
}
