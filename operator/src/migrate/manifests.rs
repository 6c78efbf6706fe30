//! Reads and writes YAML manifests for import and export. IO.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use operator_api::kinds::KINDS;
use operator_core::cluster::names::WATCH_LABEL;
use operator_core::kinds::Kind;
use operator_migration::Manifests;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The MqttCluster fields that an import sets. The others keep their defaults.
const CLUSTER_FIELDS: [&str; 10] = [
    "version",
    "replicas",
    "foundedFrom",
    "listeners",
    "authentication",
    "tls",
    "sessions",
    "retained",
    "policy",
    "brokerConfig",
];

/// Renders the import's files. `kubectl apply` sorts by name, so ACLs and Secrets precede users.
pub(super) fn render(manifests: &Manifests) -> Result<Vec<(&'static str, Vec<u8>)>> {
    let mut cluster = json!(manifests.cluster);
    if let Some(spec) = cluster["spec"].as_object_mut() {
        spec.retain(|field, _| CLUSTER_FIELDS.contains(&field.as_str()));
    }
    let secrets = manifests.secrets.iter().map(|(name, data)| {
        let data = data.iter().map(|(key, value)| (key.clone(), ByteString(value.clone())));
        let mut secret = Secret { data: Some(data.collect()), ..Secret::default() };
        secret.metadata.name = Some(name.clone());
        secret.metadata.namespace.clone_from(&manifests.cluster.metadata.namespace);
        secret.metadata.labels = Some([(WATCH_LABEL.to_owned(), "true".to_owned())].into());
        secret
    });
    let of_kind = |kind| {
        to_yaml(manifests.integrations.iter().filter(|it| it.kind() == kind).map(|it| it.to_json()))
    };
    let mut files = vec![
        ("acls.yaml", to_yaml(&manifests.acls)?),
        ("bridges.yaml", of_kind("MqttBridge")?),
        ("cluster.yaml", to_yaml([cluster])?),
        ("rules.yaml", of_kind("MqttRule")?),
        ("schemas.yaml", of_kind("MqttSchema")?),
        ("secrets.yaml", to_yaml(secrets)?),
        ("sinks.yaml", of_kind("MqttSink")?),
        ("users.yaml", to_yaml(&manifests.users)?),
    ];
    files.retain(|(_, content)| !content.is_empty());
    Ok(files)
}

pub(super) fn to_yaml(objects: impl IntoIterator<Item = impl Serialize>) -> Result<Vec<u8>> {
    let mut text = String::new();
    for object in objects {
        let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
        text += "---\n";
        text += &serde_saphyr::to_string_with_options(&serde_json::to_value(object)?, options)?;
    }
    Ok(text.into())
}

/// Objects by kind, namespace and name. An unset namespace is empty.
type Objects = BTreeMap<[String; 3], Value>;

/// Reads one cluster, plus the objects in its namespace or without a namespace.
pub(super) fn read(sources: &[PathBuf], wanted: Option<&str>) -> Result<Manifests> {
    let mut objects = Objects::new();
    for path in crate::manifest_files::expand_paths(sources)? {
        load_objects(&path, &mut objects)
            .with_context(|| format!("cannot read {}", path.display()))?;
    }
    let clusters = || objects.iter().filter(|([kind, ..], _)| kind == "MqttCluster");
    let full = |[_, namespace, name]: &[String; 3]| {
        format!("{namespace}/{name}").trim_start_matches('/').to_owned()
    };
    ensure!(
        clusters().next().is_some(),
        "the manifests have no MqttCluster: add it, as `kubectl get mqttclusters,mqttusers,mqttacls,secrets -o yaml` does"
    );
    let mut chosen = clusters()
        .filter(|(key, _)| wanted.is_none_or(|wanted| wanted == key[2] || wanted == full(key)));
    let (Some(cluster), None) = (chosen.next(), chosen.next()) else {
        let names: Vec<String> = clusters().map(|(key, _)| full(key)).collect();
        bail!("choose one MqttCluster with --cluster: {}", names.join(", "));
    };
    let home = if cluster.0[1].is_empty() { "default" } else { &cluster.0[1] };
    let of = |wanted: &'static str| {
        objects.iter().filter(move |([kind, namespace, _], _)| {
            kind == wanted && (namespace.is_empty() || namespace == home)
        })
    };
    let has_teams = cluster.1["spec"]["allowedNamespaces"][0].is_object();
    for ([kind, namespace, name], object) in of("MqttUser").chain(of("MqttAcl")) {
        ensure!(
            !(has_teams
                && namespace.is_empty()
                && object["spec"]["clusterRef"]["namespace"].is_string()),
            "{kind} {name} may belong to another namespace than its cluster: set metadata.namespace"
        );
    }
    let mut secrets = BTreeMap::new();
    for object @ ([.., name], _) in of("Secret") {
        // The cause would quote a value.
        let secret: Secret = typed(object).ok().with_context(|| {
            format!("Secret {name}: data must hold base64, and stringData strings")
        })?;
        let data = secret.data.into_iter().flatten().map(|(key, value)| (key, value.0));
        let strings =
            secret.string_data.into_iter().flatten().map(|(key, value)| (key, value.into()));
        secrets.insert(name.clone(), data.chain(strings).collect());
    }
    let declared = KINDS.iter().filter_map(|kind| Kind::named(kind.name())).flat_map(|kind| {
        of(kind.name()).map(|([_, _, name], object)| {
            (kind.parse)(object.clone()).with_context(|| format!("{} {name}", kind.name()))
        })
    });
    Ok(Manifests {
        cluster: typed(cluster)?,
        users: of("MqttUser").map(typed).collect::<Result<_>>()?,
        acls: of("MqttAcl").map(typed).collect::<Result<_>>()?,
        integrations: declared.collect::<Result<_>>()?,
        secrets,
    })
}

fn typed<T: DeserializeOwned>(([kind, _, name], object): (&[String; 3], &Value)) -> Result<T> {
    T::deserialize(object).with_context(|| format!("{kind} {name}"))
}

/// The file itself, or a directory's non-hidden files whose names satisfy `wanted`.
pub(super) fn list_files(source: &Path, wanted: fn(&str) -> bool) -> Result<Vec<PathBuf>> {
    if !source.is_dir() {
        return Ok(vec![source.to_owned()]);
    }
    let listed =
        std::fs::read_dir(source).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> =
        listed.with_context(|| format!("cannot read {}", source.display()))?;
    paths.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        !name.starts_with('.') && wanted(&name)
    });
    paths.sort();
    Ok(paths)
}

fn load_objects(path: &Path, objects: &mut Objects) -> Result<()> {
    let mut bytes = Vec::new();
    match path == Path::new("-") {
        true => std::io::stdin().read_to_end(&mut bytes)?,
        false => std::fs::File::open(path)?.read_to_end(&mut bytes)?,
    };
    // A list of ten thousand users is beyond the parser's usual budget.
    let options = serde_saphyr::options! { with_snippet: false, budget: None };
    let documents: Vec<Value> = serde_saphyr::from_str_multiple_with_options(
        &broker_config::text_decoding::decode(bytes),
        options,
    )
    .map_err(|error| anyhow::Error::msg(broker_redact::parser_message(&error.to_string())))?;
    for mut document in documents {
        let items = document.get_mut("items").and_then(Value::as_array_mut).map(std::mem::take);
        for object in items.unwrap_or_else(|| vec![document]) {
            let key =
                [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]];
            objects.insert(key.map(|part| part.as_str().unwrap_or_default().to_owned()), object);
        }
    }
    Ok(())
}
