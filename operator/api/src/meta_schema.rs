//! Schemas of the Kubernetes types that the custom resources contain. Pure.
//!
//! The `schemars` feature of k8s-openapi has them too, but it compiles a schema for every type of the API.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

/// The schema of a `meta/v1` `Time`, for `#[schemars(with)]`.
pub(crate) enum Time {}

impl JsonSchema for Time {
    fn schema_name() -> Cow<'static, str> {
        "Time".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "format": "date-time"})
    }
}

/// A list of `meta/v1` conditions, with one for each type.
pub(crate) fn conditions(_: &mut SchemaGenerator) -> Schema {
    let text = |description: &str| json_schema!({"type": "string", "description": description});
    json_schema!({
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["type"],
        "items": {
            "description": "One aspect of the resource's state.",
            "type": "object",
            "required": ["lastTransitionTime", "message", "reason", "status", "type"],
            "properties": {
                "lastTransitionTime":
                    {"type": "string", "format": "date-time", "description": "When the status last changed."},
                "message": text("The details, and what to do about a problem."),
                "observedGeneration":
                    {"type": "integer", "format": "int64", "description": "The generation of the spec that the condition describes."},
                "reason": text("The cause, as a CamelCase identifier that the runbook explains."),
                "status": text("True, False or Unknown."),
                "type": text("The aspect, such as Ready."),
            },
        },
    })
}
