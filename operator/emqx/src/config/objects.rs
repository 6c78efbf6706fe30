//! The Secrets and ConfigMaps in the input's YAML files.

use std::collections::BTreeMap;

use operator_migration::embedded::decode_base64;
use operator_migration::yaml::{documents, is_yaml, scalar_text};
use operator_migration::{Error, Input, Location};
use serde_json::Value;

type Entries = BTreeMap<String, Vec<u8>>;

pub(super) struct Objects {
    /// The entries of each object, by kind and name.
    all: BTreeMap<(&'static str, String), Entries>,
    /// The files of the objects that the resource names.
    pub(super) files: Vec<String>,
}

impl Objects {
    /// Fails if a name in `spec`, which is in `file`, could mean several objects.
    pub(super) fn read(input: &Input<'_>, file: &str, spec: &Value) -> Result<Self, Error> {
        let (used, mut objects) = (spec.to_string(), BTreeMap::new());
        let read =
            |name| documents(input, name).unwrap_or_default().into_iter().map(move |it| (name, it));
        let (all, mut files) =
            (input.names().filter(|name| is_yaml(name)).flat_map(read), Vec::new());
        // An object that SOPS has encrypted is as good as missing.
        for (source, object) in all.filter(|(_, it)| it["sops"].is_null()) {
            let kind = ["Secret", "ConfigMap"].into_iter().find(|kind| object["kind"] == *kind);
            let name = &object["metadata"]["name"];
            let (Some(kind), Some(text)) = (kind, scalar_text(name)) else { continue };
            let own = decode(kind, &object);
            let earlier = objects.insert((kind, text), own.clone());
            let is_used = used.contains(&name.to_string());
            files.extend(is_used.then(|| source.to_owned()));
            if is_used && earlier.is_some_and(|it| it != own) {
                let advice = format!("several {kind}s are named {name}: remove all but one");
                return Err(Location::of_file(file).error(advice));
            }
        }
        Ok(Self { all: objects, files })
    }

    /// The entries of the Secret with the first name, or else of the ConfigMap with the second.
    pub(super) fn entries(&self, [secret, map]: [&Value; 2]) -> Option<&Entries> {
        let (kind, name) = if secret.is_null() { ("ConfigMap", map) } else { ("Secret", secret) };
        self.all.get(&(kind, scalar_text(name)?)).filter(|entries| !entries.is_empty())
    }

    /// The text of one entry.
    pub(super) fn entry_text(&self, names: [&Value; 2], key: &Value) -> Option<String> {
        String::from_utf8(self.entries(names)?.get(key.as_str()?)?.clone()).ok()
    }
}

/// As in Kubernetes, a Secret's `stringData` overrides its `data`.
fn decode(kind: &str, object: &Value) -> Entries {
    let fields: &[_] = if kind == "Secret" {
        &[("data", true), ("stringData", false)]
    } else {
        &[("data", false)]
    };
    let mut entries = Entries::new();
    for (field, is_encoded) in fields {
        for (key, value) in object[field].as_object().into_iter().flatten() {
            let Some(text) = value.as_str() else { continue };
            let content = if *is_encoded { decode_base64(text) } else { Some(text.into()) };
            entries.extend(content.map(|content| (key.clone(), content)));
        }
    }
    entries
}
