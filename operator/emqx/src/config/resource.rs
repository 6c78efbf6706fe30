//! Reads an `EMQX` resource, with its Secrets and ConfigMaps.

use data_encoding::BASE64;
use operator_migration::Difference::{Different, Translated, Unsupported};
use operator_migration::{Error, Input, Location, Plan};
use serde_json::{Value, json};

use super::deployment::{Deployment, documents, is_yaml, line_of, list, scalar};
use super::overrides;
use super::variables::{EXPANSION_BYTES_MAX, Variables};

/// The input's Secrets and ConfigMaps.
pub(super) fn objects(input: &Input<'_>) -> impl Iterator<Item = Value> {
    let files = input.names().filter(|file| is_yaml(file));
    let all = files.flat_map(|file| documents(input, file).unwrap_or_default());
    all.flat_map(|it| it["items"].as_array().cloned().unwrap_or_else(|| vec![it]))
        .filter(|it| it["kind"] == "Secret" || it["kind"] == "ConfigMap")
}

/// The entries of the Secret with the first name, or else of the ConfigMap with the second.
fn object_data(input: &Input<'_>, [secret, map]: [&Value; 2]) -> Vec<(String, Vec<u8>)> {
    let (kind, name) = if secret.is_null() { ("ConfigMap", map) } else { ("Secret", secret) };
    let is_meant =
        |it: &Value| name.is_string() && it["kind"] == kind && it["metadata"]["name"] == *name;
    let mut data = Vec::new();
    for object in objects(input).filter(is_meant) {
        let fields: &[_] = match object["kind"].as_str() {
            Some("Secret") => &[("data", true), ("stringData", false)],
            _ => &[("data", false)],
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
        let Some(path) = mount["mountPath"].as_str() else { continue };
        let mut data =
            object_data(input, [&volume["secret"]["secretName"], &volume["configMap"]["name"]]);
        let dir = format!("{file}/{}", volume["name"].as_str().unwrap_or_default());
        if !data.is_empty() {
            input.mount(
                path,
                format!("{dir}/{}", mount["subPath"].as_str().unwrap_or_default())
                    .trim_end_matches('/')
                    .to_owned(),
            );
        }
        if let Some(items) = volume["secret"].get("items").or(volume["configMap"].get("items")) {
            let project = |item: &Value| {
                let (_, content) = data.iter().find(|(key, _)| item["key"] == *key)?;
                Some((scalar(&item["path"])?, content.clone()))
            };
            data = list(items).filter_map(project).collect();
        }
        data.into_iter().for_each(|(key, content)| input.add(format!("{dir}/{key}"), content));
    }
}

/// The text of one entry of a Secret or ConfigMap.
fn stored(input: &Input<'_>, names: [&Value; 2], key: &Value) -> Option<String> {
    String::from_utf8(object_data(input, names).into_iter().find(|(own, _)| key == own)?.1).ok()
}

/// Replaces `$(NAME)` as the kubelet does. `None` if a value is unknown, or `room` is used up.
fn expand(mut text: &str, variables: &Variables, room: &mut usize) -> Option<String> {
    let mut made = String::new();
    while let Some((before, rest)) = text.split_once('$') {
        let value;
        (value, text) = match rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
            Some((name, after)) => (variables.get(name)?.0.as_deref()?, after),
            None => ("$", rest.strip_prefix('$').unwrap_or(rest)),
        };
        *room = room.checked_sub(value.len())?;
        made.extend([before, value]);
    }
    Some(made + text)
}

/// The container's variables, and the sources of variables that are not in the input.
fn environment(
    input: &Input<'_>,
    core: &Value,
    line_of: impl Fn(&str) -> Location,
) -> (Variables, Vec<Location>) {
    let (mut variables, mut gaps, mut room) = (Variables::new(), Vec::new(), EXPANSION_BYTES_MAX);
    for source in list(&core["envFrom"]) {
        let data = object_data(input, ["secretRef", "configMapRef"].map(|it| &source[it]["name"]));
        let (at, prefix) = (line_of("envFrom"), source["prefix"].as_str().unwrap_or_default());
        if data.is_empty() {
            gaps.push(at.clone());
        }
        for (name, value) in data {
            variables
                .insert(format!("{prefix}{name}"), (String::from_utf8(value).ok(), at.clone()));
        }
    }
    for variable in list(&core["env"]) {
        let [secret, map] =
            ["secretKeyRef", "configMapKeyRef"].map(|it| &variable["valueFrom"][it]);
        let value = match scalar(&variable["value"]) {
            Some(text) => expand(&text, &variables, &mut room),
            None => stored(
                input,
                [&secret["name"], &map["name"]],
                secret.get("key").unwrap_or(&map["key"]),
            ),
        };
        let name = scalar(&variable["name"]).unwrap_or_default();
        variables.insert(name.clone(), (value, line_of(&name)));
    }
    (variables, gaps)
}

/// The listeners' Service, which stays internal if what limits its reach would be lost.
fn service(template: &Value, plan: &mut Plan<'_>, line_of: impl Fn(&str) -> Location) -> Value {
    let spec = &template["spec"];
    let is_exposed = template["enabled"] != false
        && ["loadBalancerSourceRanges", "loadBalancerClass", "loadBalancerIP"]
            .into_iter()
            .filter(|key| list(&spec[key]).next().is_some())
            .all(|key| plan.keeps_without(key, "the Service's type is", line_of(key)));
    if list(&spec["ports"]).any(|it| it.get("targetPort").is_some_and(|to| *to != it["port"])) {
        let text = "A Service uses its listener's port. Change the listener's port to the one that clients use";
        plan.note_line(Different, text, &line_of("targetPort"));
    }
    let kind = is_exposed.then(|| &spec["type"]);
    json!({"type": kind, "annotations": template["metadata"]["annotations"]})
}

pub(super) fn read(
    input: &mut Input<'_>,
    file: &str,
    spec: &Value,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let (text, core) = (input.text(file)?, &spec["coreTemplate"]["spec"]);
    let (mut variables, gaps) = environment(input, core, |word| line_of(file, &text, word));
    mount_volumes(input, file, core);
    overrides::check_object_names(input, file, spec)?;
    overrides::commands(input, core, |word| line_of(file, &text, word), plan);
    overrides::replicants(spec, &line_of(file, &text, "replicantTemplate"), plan);
    let mut keys = String::new();
    for entry in list(&spec["bootstrapAPIKeys"]) {
        let [key, secret] = ["key", "secret"].map(|part| {
            let from = &entry["secretRef"][part];
            scalar(&entry[part])
                .or_else(|| stored(input, [&from["secretName"], &Value::Null], &from["secretKey"]))
        });
        match key.zip(secret) {
            Some((key, secret)) => keys += &format!("{}:{}\n", key.trim(), secret.trim()),
            None => plan.note_line(
                Unsupported,
                "These API keys are omitted. Add their Secrets to the input",
                &line_of(file, &text, "bootstrapAPIKeys"),
            ),
        }
    }
    if let keys @ [_, ..] = keys.as_bytes() {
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
    let service = service(&spec["listenersServiceTemplate"], plan, |it| line_of(file, &text, it));
    let mounts =
        list(&core["extraVolumeMounts"]).filter_map(|it| scalar(&it["mountPath"])).collect();
    let image = scalar(&spec["image"]).unwrap_or_default();
    Ok(Deployment { variables, config, image, service, mounts, gaps })
}
