//! Finds how EMQX is deployed: by a Compose file, an `EMQX` resource, or another [`workload`].

use std::collections::BTreeSet;

use operator_migration::Difference::Different;
use operator_migration::yaml::{Lines, documents, is_yaml};
use operator_migration::{Error, Input, Location, Plan};
use serde_json::Value;

use super::variables::Variables;
use super::{compose, overrides, resource, workload};

/// The configuration inside a resource.
pub(super) struct InlineConfig {
    pub(super) text: String,
    pub(super) at: Location,
    /// Whether the operator writes it to `base.hocon`, which the dashboard overrides.
    pub(super) is_base: bool,
}

/// How EMQX is run.
#[derive(Default)]
pub(super) struct Deployment {
    pub(super) variables: Variables,
    pub(super) config: Option<InlineConfig>,
    pub(super) image: String,
    /// The Service of the listeners.
    pub(super) service: Value,
    /// The other files that it takes variables from.
    pub(super) files: Vec<String>,
    /// Where it takes settings from something that is not in the input.
    pub(super) gaps: Vec<Location>,
}

/// Reports an object's fields other than those that are `read`.
pub(super) fn report_unread(object: &Value, read: &[&str], lines: &Lines<'_>, plan: &mut Plan<'_>) {
    let text = "These deployment settings are not imported, because the operator manages the brokers' pods, volumes and Services. See the production guide";
    let keys = object.as_object().into_iter().flat_map(|fields| fields.keys());
    for key in keys.filter(|key| !read.contains(&key.as_str())) {
        plan.report.entry_for(Different, text, format!("{} {key}", lines.locate(key)));
    }
}

fn is_emqx_resource(document: &Value) -> bool {
    document["kind"] == "EMQX"
}

/// Whether the file deploys EMQX. A damaged one counts if it mentions EMQX's settings.
pub(super) fn deploys_emqx(input: &Input<'_>, name: &str) -> bool {
    let text = if is_yaml(name) { input.text(name).unwrap_or_default() } else { String::new() };
    text.to_ascii_lowercase().contains("emqx")
        && match documents(input, name) {
            Ok(all) => all
                .iter()
                .any(|it| is_emqx_resource(it) || compose::emqx_services(it).next().is_some()),
            Err(_) => text.contains("EMQX_") || text.contains("apps.emqx.io"),
        }
}

pub(super) fn read_deployment(
    input: &mut Input<'_>,
    name: &str,
    plan: &mut Plan<'_>,
) -> Result<Deployment, Error> {
    let documents = documents(input, name)?;
    let variants = BTreeSet::from_iter(
        documents.iter().flat_map(compose::emqx_services).map(compose::access_signature),
    );
    if variants.len() > 1 {
        return Err(Location::of_file(name).error("its EMQX services have different profiles, configuration files or access variables: remove all but one of the services"));
    }
    if documents.iter().flat_map(compose::emqx_services).count() > 1 {
        overrides::check_dashboards(input)?;
    }
    let mut resources = documents.iter().filter(|it| is_emqx_resource(it));
    match (
        resources.next(),
        resources.next(),
        documents.iter().find_map(|it| Some((compose::emqx_services(it).next()?, it))),
    ) {
        (Some(_), Some(_), _) => {
            Err(Location::of_file(name)
                .error("it has several EMQX resources: import one at a time"))
        }
        (Some(resource), ..) => resource::read_resource(input, name, resource, plan),
        (.., Some((service, document))) => {
            overrides::report_compose_files(input, name, service.0, plan);
            compose::read_service(input, name, service, document, plan)
        }
        _ => workload::read_workload(input, name, &documents, plan),
    }
}
