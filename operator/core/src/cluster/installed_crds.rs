//! Finds the fields that the installed CRDs lack. The API server silently drops their values. Pure.

use operator_api::kinds::KINDS;
use serde_json::{Value, json};

use super::{Problem, ProblemReason};

/// The number of fields that a message names.
const NAMED_MAX: usize = 3;
/// Without `--force-conflicts`, kubectl refuses to change CRDs that Helm created.
const REMEDY: &str =
    "run `mqtt-operator crds | kubectl apply --server-side --force-conflicts -f -`";

/// The fields of this operator that the installed CRDs lack, as `MqttCluster spec.jobs`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingFields(Vec<String>);

impl MissingFields {
    /// Compares with the API group's OpenAPI v3 document. Kinds that are not installed are ignored.
    #[must_use]
    pub fn of(document: &Value) -> Self {
        let mut missing = Vec::new();
        let schemas = document["components"]["schemas"].as_object();
        for kind in KINDS.iter() {
            let end = format!(".{}.{}", operator_api::VERSION, kind.name());
            let installed = schemas.into_iter().flatten().find(|(name, _)| name.ends_with(&end));
            let Some((_, installed)) = installed else { continue };
            let built = json!((kind.crd)().spec.versions.first().and_then(|it| it.schema.as_ref()));
            for part in ["spec", "status"] {
                let [built, installed] =
                    [&built["openAPIV3Schema"], installed].map(|it| &it["properties"][part]);
                collect_missing(built, installed, &format!("{} {part}", kind.name()), &mut missing);
            }
        }
        Self(missing)
    }

    /// Why no cluster is `Ready`, if a field is missing.
    #[must_use]
    pub fn problem(&self) -> Option<Problem> {
        let mut fields =
            self.0.get(..self.0.len().min(NAMED_MAX)).filter(|it| !it.is_empty())?.join(", ");
        if let more @ 1.. = self.0.len().saturating_sub(NAMED_MAX) {
            fields += &format!(" and {more} more");
        }
        let message = format!("the CRDs are older than the operator, and lack {fields}: {REMEDY}");
        Some(Problem::new(ProblemReason::CrdsOutdated, message))
    }
}

fn collect_missing(built: &Value, installed: &Value, path: &str, missing: &mut Vec<String>) {
    if installed["x-kubernetes-preserve-unknown-fields"] == true {
        return;
    }
    for (name, field) in built["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        match installed["properties"].get(name) {
            Some(known) => collect_missing(field, known, &path, missing),
            None => missing.push(path),
        }
    }
    for inner in ["items", "additionalProperties"] {
        if built[inner].is_object() {
            collect_missing(&built[inner], &installed[inner], path, missing);
        }
    }
}

#[cfg(test)]
mod tests {
    use operator_api::MqttAcl;

    use super::*;

    #[test]
    fn a_crd_that_would_drop_the_conditions_of_an_acl_is_reported() {
        let mut schema = json!(operator_api::crd::<MqttAcl>().spec.versions[0].schema);
        let schema = &mut schema["openAPIV3Schema"];
        schema["properties"]["spec"]["properties"].as_object_mut().unwrap().remove("when");
        let document =
            json!({"components": {"schemas": {"io.dunlin.mqtt.v1alpha1.MqttAcl": schema}}});
        let message = MissingFields::of(&document).problem().unwrap().message;
        assert!(message.contains("lack MqttAcl spec.when: run"), "{message}");
    }
}
