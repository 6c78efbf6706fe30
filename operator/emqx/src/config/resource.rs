//! Reads an `EMQX` resource, with its Secrets and ConfigMaps.

use data_encoding::BASE64;
use operator_migration::Difference::Translated;
use operator_migration::{Error, Input, Location, Plan};
use serde_json::{Value, json};

use super::deployment::{Deployment, documents, is_yaml, line_of, list, scalar};
use super::variables::Variables;

/// The entries of the input's Secret or ConfigMap with this name.
fn object_data(input: &Input<'_>, name: &Value) -> Vec<(String, Vec<u8>)> {
    let all = input
        .names()
        .filter(|file| is_yaml(file))
        .flat_map(|file| documents(input, file).unwrap_or_default());
    let all = all.flat_map(|it| it["items"].as_array().cloned().unwrap_or_else(|| vec![it]));
    let mut data = Vec::new();
    for object in all.filter(|it| name.is_string() && it["metadata"]["name"] == *name) {
        let fields: &[_] = match object["kind"].as_str() {
            Some("Secret") => &[("data", true), ("stringData", false)],
            Some("ConfigMap") => &[("data", false)],
            _ => &[],
        };
        for (field, is_encoded) in fields {
            data.extend(object[field].as_object().into_iter().flatten().filter_map(
                |(key, value)| {
                    let bytes = value.as_str()?.as_bytes();
                    Some((
                        key.clone(),
                        if *is_encoded { BASE64.decode(bytes).ok()? } else { bytes.to_vec() },
                    ))
                },
            ));
        }
    }
    data
}

/// Adds the entries of mounted Secrets and ConfigMaps to the input.
fn mount_volumes(input: &mut Input<'_>, file: &str, core: &Value) {
    for mount in list(&core["extraVolumeMounts"]) {
        let volume = list(&core["extraVolumes"])
            .find(|it| it["name"] == mount["name"])
            .unwrap_or(&Value::Null);
        let name = volume["secret"].get("secretName").unwrap_or(&volume["configMap"]["name"]);
        let (Some(path), Some(object)) = (mount["mountPath"].as_str(), name.as_str()) else {
            continue;
        };
        let data = object_data(input, name);
        if !data.is_empty() {
            input.mount(
                path,
                format!("{file}/{object}/{}", mount["subPath"].as_str().unwrap_or_default())
                    .trim_end_matches('/')
                    .to_owned(),
            );
        }
        data.into_iter()
            .for_each(|(key, content)| input.add(format!("{file}/{object}/{key}"), content));
    }
}

pub(super) fn read(
    input: &mut Input<'_>,
    file: &str,
    spec: &Value,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let (text, core) = (input.text(file)?, &spec["coreTemplate"]["spec"]);
    let (mut variables, mut gaps) = (Variables::new(), Vec::new());
    for source in list(&core["envFrom"]) {
        let data =
            object_data(input, &source.get("secretRef").unwrap_or(&source["configMapRef"])["name"]);
        let at = line_of(file, &text, "envFrom");
        if data.is_empty() {
            gaps.push(at.clone());
        }
        variables.extend(
            data.into_iter()
                .map(|(name, value)| (name, (String::from_utf8(value).ok(), at.clone()))),
        );
    }
    for variable in list(&core["env"]) {
        let from = variable["valueFrom"]
            .get("secretKeyRef")
            .unwrap_or(&variable["valueFrom"]["configMapKeyRef"]);
        let stored =
            object_data(input, &from["name"]).into_iter().find(|(key, _)| from["key"] == *key);
        let value = scalar(&variable["value"]).or_else(|| String::from_utf8(stored?.1).ok());
        let name = scalar(&variable["name"]).unwrap_or_default();
        variables.insert(name.clone(), (value, line_of(file, &text, &name)));
    }
    mount_volumes(input, file, core);
    let keys = list(&spec["bootstrapAPIKeys"])
        .filter_map(|it| Some(format!("{}:{}\n", scalar(&it["key"])?, scalar(&it["secret"])?)));
    if let keys @ [_, ..] = keys.collect::<String>().as_bytes() {
        let name = format!("{file}/bootstrapAPIKeys");
        variables.insert(
            "EMQX_API_KEY__BOOTSTRAP_FILE".to_owned(),
            (Some(name.clone()), line_of(file, &text, "bootstrapAPIKeys")),
        );
        input.add(name, keys.to_vec());
    }
    let counts = [core, &spec["replicantTemplate"]["spec"]].map(|it| it["replicas"].as_u64());
    if plan.options.replicas.is_none() && counts != [None, None] {
        let count = counts.into_iter().flatten().fold(0, u64::saturating_add);
        plan.set("replicas", if count == 1 { 1 } else { count.clamp(3, 15) });
        plan.note_line(
            Translated,
            "The number of brokers, which is 1, or 3 to 15",
            &line_of(file, &text, "replicas"),
        );
    }
    let config =
        spec["config"]["data"].as_str().or(spec["bootstrapConfig"].as_str()).map(|config| {
            let (skipped, first) = config
                .lines()
                .enumerate()
                .find(|(_, line)| !line.trim().is_empty())
                .unwrap_or_default();
            let line = text.lines().position(|line| line.trim() == first.trim());
            (
                config.to_owned(),
                Location::of(file)
                    .plus(line.map_or(1, |index| (index + 1).saturating_sub(skipped))),
            )
        });
    let service = &spec["listenersServiceTemplate"];
    let service =
        json!({"type": service["spec"]["type"], "annotations": service["metadata"]["annotations"]});
    let mounts =
        list(&core["extraVolumeMounts"]).filter_map(|it| scalar(&it["mountPath"])).collect();
    let image = scalar(&spec["image"]).unwrap_or_default();
    Ok(Deployment { variables, config, image, service, mounts, gaps })
}
