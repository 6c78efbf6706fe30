//! Reads an `EMQX` resource, with its Secrets and ConfigMaps.

use operator_migration::Difference::{Different, Translated, Unsupported};
use operator_migration::yaml::{Lines, as_items, scalar_text};
use operator_migration::{EXPANSION_BYTES_MAX, Error, Input, Location, Plan};
use serde_json::{Value, json};

use super::deployment::{Deployment, InlineConfig, report_unread};
use super::objects::Objects;
use super::overrides;
use super::variables::Variables;

/// The fields that limit who can reach a Service.
const SERVICE_RESTRICTIONS: [&str; 3] =
    ["loadBalancerSourceRanges", "loadBalancerClass", "loadBalancerIP"];

/// Adds the entries of mounted Secrets and ConfigMaps to the input.
fn mount_volumes(input: &mut Input<'_>, objects: &Objects, file: &str, core: &Value) {
    for mount in as_items(&core["extraVolumeMounts"]) {
        let volume = as_items(&core["extraVolumes"])
            .find(|it| it["name"] == mount["name"])
            .unwrap_or(&Value::Null);
        let Some(path) = mount["mountPath"].as_str() else { continue };
        let names = [&volume["secret"]["secretName"], &volume["configMap"]["name"]];
        let Some(entries) = objects.entries(names) else {
            input.mount(path, None);
            continue;
        };
        let dir = format!("{file}/{}", volume["name"].as_str().unwrap_or_default());
        let name = format!("{dir}/{}", mount["subPath"].as_str().unwrap_or_default());
        input.mount(path, Some(name.trim_end_matches('/').to_owned()));
        let project = |item: &Value| {
            Some((scalar_text(&item["path"])?, entries.get(item["key"].as_str()?)?.clone()))
        };
        let files = match volume["secret"].get("items").or(volume["configMap"].get("items")) {
            Some(items) => as_items(items).filter_map(project).collect(),
            None => entries.clone(),
        };
        files.into_iter().for_each(|(key, content)| input.add(format!("{dir}/{key}"), content));
    }
}

/// Replaces `$(NAME)` as the kubelet does. `None` if a value is unknown, or `room` is used up.
fn expand_variables(mut text: &str, variables: &Variables, room: &mut usize) -> Option<String> {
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
fn environment(objects: &Objects, core: &Value, lines: &Lines<'_>) -> (Variables, Vec<Location>) {
    let (mut variables, mut gaps, mut room) = (Variables::new(), Vec::new(), EXPANSION_BYTES_MAX);
    for source in as_items(&core["envFrom"]) {
        let data = objects.entries(["secretRef", "configMapRef"].map(|it| &source[it]["name"]));
        let (at, prefix) = (lines.locate("envFrom"), source["prefix"].as_str().unwrap_or_default());
        if data.is_none() {
            gaps.push(at.clone());
        }
        for (name, value) in data.into_iter().flatten() {
            variables.insert(
                format!("{prefix}{name}"),
                (String::from_utf8(value.clone()).ok(), at.clone()),
            );
        }
    }
    for variable in as_items(&core["env"]) {
        let [secret, map] =
            ["secretKeyRef", "configMapKeyRef"].map(|it| &variable["valueFrom"][it]);
        let value = match scalar_text(&variable["value"]) {
            Some(text) => expand_variables(&text, &variables, &mut room),
            None => objects.entry_text(
                [&secret["name"], &map["name"]],
                secret.get("key").unwrap_or(&map["key"]),
            ),
        };
        let name = scalar_text(&variable["name"]).unwrap_or_default();
        variables.insert(name.clone(), (value, lines.locate(&name)));
    }
    (variables, gaps)
}

/// The listeners' Service, which stays internal if what limits its reach would be lost.
fn listener_service(template: &Value, plan: &mut Plan<'_>, lines: &Lines<'_>) -> Value {
    let spec = &template["spec"];
    let is_exposed = template["enabled"] != false
        && SERVICE_RESTRICTIONS
            .into_iter()
            .filter(|key| as_items(&spec[key]).next().is_some())
            .all(|key| plan.may_omit_limit(key, "the Service's type is", lines.locate(key)));
    if as_items(&spec["ports"]).any(|it| it.get("targetPort").is_some_and(|to| *to != it["port"])) {
        let text = "A Service uses its listener's port. Change the listener's port to the one that clients use";
        plan.report_line(Different, text, &lines.locate("targetPort"));
    }
    let kind = is_exposed.then(|| &spec["type"]);
    // Bans and services rely on the client's address, which only `Local` preserves.
    let policy = is_exposed.then(|| &spec["externalTrafficPolicy"]);
    json!({"type": kind, "externalTrafficPolicy": policy, "annotations": template["metadata"]["annotations"]})
}

fn report_unread_spec(spec: &Value, lines: &Lines<'_>, plan: &mut Plan<'_>) {
    let templates = ["coreTemplate", "replicantTemplate", "listenersServiceTemplate"];
    let own = ["image", "config", "bootstrapConfig", "bootstrapAPIKeys"];
    let pod = ["replicas", "env", "envFrom", "extraVolumes", "extraVolumeMounts"];
    let pod = [&pod[..], &overrides::COMMANDS].concat();
    let objects: [(_, &[_]); 9] = [
        ("", &[&own[..], &templates].concat()),
        ("/config", &["data"]),
        ("/coreTemplate", &["spec"]),
        ("/coreTemplate/spec", &pod),
        ("/replicantTemplate", &["spec"]),
        ("/replicantTemplate/spec", &pod),
        ("/listenersServiceTemplate", &["enabled", "metadata", "spec"]),
        ("/listenersServiceTemplate/metadata", &["annotations"]),
        (
            "/listenersServiceTemplate/spec",
            &[&["type", "externalTrafficPolicy"], &SERVICE_RESTRICTIONS[..]].concat(),
        ),
    ];
    for (pointer, read) in objects {
        let object = spec.pointer(pointer).unwrap_or(&Value::Null);
        report_unread(object, read, &lines.within(pointer), plan);
    }
}

fn inline_config(file: &str, text: &str, resource: &Value) -> Option<InlineConfig> {
    let spec = &resource["spec"];
    let config = spec["config"]["data"].as_str().or(spec["bootstrapConfig"].as_str())?;
    let (skipped, first) =
        config.lines().enumerate().find(|(_, line)| !line.trim().is_empty()).unwrap_or_default();
    let line = text.lines().position(|line| line.trim() == first.trim());
    let at = Location::of_file(file)
        .plus_lines(line.map_or(1, |index| (index + 1).saturating_sub(skipped)));
    let is_base = resource["apiVersion"] == "apps.emqx.io/v2";
    Some(InlineConfig { text: config.to_owned(), at, is_base })
}

pub(super) fn read_resource(
    input: &mut Input<'_>,
    file: &str,
    resource: &Value,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let spec = &resource["spec"];
    let (text, core) = (input.text(file)?, &spec["coreTemplate"]["spec"]);
    let lines = Lines::new(file, &text).in_document("EMQX").within("/spec");
    let (core_lines, objects) =
        (lines.within("/coreTemplate/spec"), Objects::read(input, file, spec)?);
    let (mut variables, gaps) = environment(&objects, core, &core_lines);
    mount_volumes(input, &objects, file, core);
    overrides::report_commands(input, core, &core_lines, plan);
    overrides::report_replicants(spec, &lines.locate("replicantTemplate"), plan);
    let mut keys = String::new();
    for entry in as_items(&spec["bootstrapAPIKeys"]) {
        let [key, secret] = ["key", "secret"].map(|part| {
            let from = &entry["secretRef"][part];
            scalar_text(&entry[part]).or_else(|| {
                objects.entry_text([&from["secretName"], &Value::Null], &from["secretKey"])
            })
        });
        match key.zip(secret) {
            Some((key, secret)) => keys += &format!("{}:{}\n", key.trim(), secret.trim()),
            None => plan.report_line(
                Unsupported,
                "These API keys are omitted. Add their Secrets to the input",
                &lines.locate("bootstrapAPIKeys"),
            ),
        }
    }
    if let keys @ [_, ..] = keys.as_bytes() {
        let name = format!("{file}/bootstrapAPIKeys");
        variables.insert(
            "EMQX_API_KEY__BOOTSTRAP_FILE".to_owned(),
            (Some(name.clone()), lines.locate("bootstrapAPIKeys")),
        );
        input.add(name, keys.to_vec());
    }
    let counts = [core, &spec["replicantTemplate"]["spec"]].map(|it| it["replicas"].as_u64());
    if plan.options.replicas.is_none() && counts != [None, None] {
        let count = counts.into_iter().flatten().fold(0, u64::saturating_add);
        plan.set_spec("replicas", if count == 1 { 1 } else { count.clamp(3, 15) });
        plan.report_line(
            Translated,
            "The number of brokers, which is 1, or 3 to 15",
            &core_lines.locate("replicas"),
        );
    }
    let config = inline_config(file, &text, resource);
    let service = listener_service(
        &spec["listenersServiceTemplate"],
        plan,
        &lines.within("/listenersServiceTemplate"),
    );
    report_unread_spec(spec, &lines, plan);
    let image = scalar_text(&spec["image"]).unwrap_or_default();
    Ok(Deployment { variables, config, image, service, files: objects.files, gaps })
}
