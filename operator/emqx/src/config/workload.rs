//! Reads Helm values, a Flux HelmRelease, a Deployment or a StatefulSet, by rewriting it as an
//! `EMQX` resource.

use operator_migration::Difference::Different;
use operator_migration::yaml::{as_items, documents, is_yaml, scalar_text};
use operator_migration::{Error, Input, Location, Plan, file_name};
use serde_json::{Value, json};

use super::deployment::Deployment;
use super::resource::read_resource;

fn is_emqx_image(image: &Value) -> bool {
    let name = image.as_str().map(|it| file_name(it).split([':', '@']).next().unwrap_or_default());
    matches!(name, Some("emqx" | "emqx-enterprise"))
}

/// The `spec` of an equivalent resource, if the document runs EMQX.
fn as_spec(document: &Value) -> Option<Value> {
    let spec = &document["spec"];
    match document["kind"].as_str() {
        Some("Deployment" | "StatefulSet") => {
            let pod = &spec["template"]["spec"];
            let container = as_items(&pod["containers"]).find(|it| is_emqx_image(&it["image"]))?;
            let mut core = json!({"replicas": spec["replicas"].as_u64().unwrap_or(1), "extraVolumes": pod["volumes"], "extraVolumeMounts": container["volumeMounts"]});
            for key in ["env", "envFrom", "command", "args"]
                .into_iter()
                .filter(|key| !container[key].is_null())
            {
                core[key] = container[key].clone();
            }
            Some(json!({"image": container["image"], "coreTemplate": {"spec": core}}))
        }
        Some("HelmRelease") if is_emqx_image(&spec["chart"]["spec"]["chart"]) => {
            let mut converted = from_values(&spec["values"], &spec["chart"]["spec"]["version"]);
            // Values from elsewhere are as unknown as a missing Secret.
            if !spec["valuesFrom"].is_null() {
                converted["coreTemplate"]["spec"]["envFrom"] = json!([{}]);
            }
            Some(converted)
        }
        None if document["emqxConfig"].is_object()
            || is_emqx_image(&document["image"]["repository"]) =>
        {
            Some(from_values(document, &Value::Null))
        }
        _ => None,
    }
}

fn from_values(values: &Value, chart_version: &Value) -> Value {
    let variable = |(key, value): (&String, &Value)| {
        let key = key.trim().to_ascii_uppercase();
        let name = key.trim_start_matches("EMQX_").trim_start_matches("EMQX.").replace('.', "__");
        // The chart renders each value as a template.
        let text =
            scalar_text(value).filter(|it| !it.contains("{{")).map(|it| it.replace('$', "$$"));
        json!({"name": format!("EMQX_{name}"), "value": text})
    };
    let config =
        values["emqxConfig"].as_object().into_iter().flatten().filter(|it| !it.1.is_null());
    let image = scalar_text(&values["image"]["tag"])
        .or(scalar_text(chart_version))
        .map(|tag| format!("emqx:{tag}"));
    let service = &values["service"];
    let fields = [
        "type",
        "externalTrafficPolicy",
        "loadBalancerSourceRanges",
        "loadBalancerClass",
        "loadBalancerIP",
    ];
    let fields =
        fields.into_iter().filter(|key| service["type"] != "ClusterIP" && !service[key].is_null());
    json!({
        "image": image,
        "coreTemplate": {"spec": {
            "replicas": values["replicaCount"].as_u64().unwrap_or(3),
            "env": Value::from_iter(config.map(variable)),
            "envFrom": values["envFromSecret"].as_str().map(|name| json!([{"secretRef": {"name": name}}])),
            "extraVolumes": values["extraVolumes"],
            "extraVolumeMounts": values["extraVolumeMounts"],
        }},
        "listenersServiceTemplate": {
            "metadata": {"annotations": service["annotations"]},
            "spec": Value::from_iter(fields.map(|key| (key, service[key].clone()))),
        },
    })
}

/// Whether the file has Helm values or a workload for EMQX.
pub(super) fn runs_emqx(input: &Input<'_>, name: &str) -> bool {
    is_yaml(name)
        && input.text(name).is_ok_and(|text| text.contains("emqx"))
        && documents(input, name).is_ok_and(|all| all.iter().any(|it| as_spec(it).is_some()))
}

pub(super) fn read_workload(
    input: &mut Input<'_>,
    name: &str,
    documents: &[Value],
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let mut specs = documents.iter().filter_map(as_spec);
    let (Some(spec), None) = (specs.next(), specs.next()) else {
        let advice = "it must have one EMQX resource, Compose service, workload or set of Helm values for EMQX";
        return Err(Location::of_file(name).error(advice));
    };
    let text = "Only the image, replicas, variables and volumes of these deployments are imported, and the Service's type from Helm values. See the production guide";
    plan.report.entry_for(Different, text, name);
    read_resource(input, name, &json!({"spec": spec}), plan)
}
