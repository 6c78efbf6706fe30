//! Generates the OpenAPI document from the route table and the handler signatures, so it always
//! matches them.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, Request};
use axum::http::HeaderMap;
use axum::response::{Redirect, Response};
use axum::{Extension, Json};
use broker_admin_api::ErrorBody;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Value, json};

use super::api_error::ApiError;
use super::route_definition::{Body, Call, Route};

/// The document, as JSON.
#[must_use]
pub fn openapi() -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into());
    // Requests may omit fields that responses always have, so they share no schema.
    let inline = settings.clone().with(|settings| settings.inline_subschemas = true);
    let mut requests = inline.into_generator();
    let mut answers = settings.for_serialize().into_generator();
    let mut paths = json!({});
    for route in super::router::route_table() {
        let operation = Operation::of(&route, &mut requests, &mut answers);
        paths[route.path][route.method.as_str().to_lowercase()] = operation;
    }
    let error = json!({"description": "An error.", "content": content::<ErrorBody>(&mut answers)});
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Dunlin's admin API", "version": "1", "license": {"name": "Apache-2.0"}},
        "security": [{"token": []}, {"certificate": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer"},
                "certificate": {"type": "mutualTLS"},
            },
            "responses": {"Refusal": error},
            "schemas": answers.take_definitions(true),
        },
    })
}

/// Builder for one route's description.
pub(super) struct Operation<'a> {
    path: &'static str,
    value: Value,
    requests: &'a mut SchemaGenerator,
    responses: &'a mut SchemaGenerator,
}

impl<'a> Operation<'a> {
    fn of(
        route: &Route,
        requests: &'a mut SchemaGenerator,
        responses: &'a mut SchemaGenerator,
    ) -> Value {
        let mut value = json!({
            "summary": route.summary,
            "responses": {"default": {"$ref": "#/components/responses/Refusal"}},
        });
        match route.role {
            Some(role) => value["x-role"] = json!(role),
            None => value["security"] = json!([]),
        }
        let mut operation = Self { path: route.path, value, requests, responses };
        (route.describe)(&mut operation);
        operation.value
    }

    fn set_response(&mut self, content: Value) {
        self.value["responses"]["200"] = json!({"description": "Success.", "content": content});
    }
}

fn content<T: JsonSchema>(generator: &mut SchemaGenerator) -> Value {
    json!({"application/json": {"schema": generator.subschema_for::<T>()}})
}

/// A handler whose arguments are `A`.
pub(super) trait Described<A> {
    fn describe(operation: &mut Operation<'_>);
}

macro_rules! described {
    ($($argument:ident),*) => {
        impl<F, R, $($argument: Input),*> Described<($($argument,)*)> for F
        where
            F: FnOnce($($argument),*) -> R,
            R: Future<Output: Output>,
        {
            fn describe(operation: &mut Operation<'_>) {
                $($argument::describe(operation);)*
                <R::Output as Output>::describe(operation);
            }
        }
    };
}

described!();
described!(A);
described!(A, B);
described!(A, B, C);
described!(A, B, C, D);
described!(A, B, C, D, E);

/// An argument of a handler.
pub(super) trait Input {
    fn describe(_operation: &mut Operation<'_>) {}
}

impl Input for super::AdminContext {}
impl<T> Input for Extension<T> {}
impl Input for HeaderMap {}

impl<T: JsonSchema> Input for Body<T> {
    fn describe(operation: &mut Operation<'_>) {
        let content = content::<T>(operation.requests);
        operation.value["requestBody"] = json!({"required": true, "content": content});
    }
}

impl<T: JsonSchema, RuleSubject> Input for Call<T, RuleSubject> {
    fn describe(operation: &mut Operation<'_>) {
        <Body<T> as Input>::describe(operation);
    }
}

impl Input for Request {
    fn describe(operation: &mut Operation<'_>) {
        let content = json!({"application/octet-stream": {}});
        operation.value["requestBody"] = json!({"required": true, "content": content});
    }
}

impl<T: JsonSchema> Input for Result<Query<T>, QueryRejection> {
    fn describe(operation: &mut Operation<'_>) {
        let schema = operation.requests.subschema_for::<T>();
        let fields = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
        let query = |(name, schema)| json!({"name": name, "in": "query", "schema": schema});
        operation.value["parameters"] = fields.map(query).collect();
    }
}

impl Input for Path<String> {
    fn describe(operation: &mut Operation<'_>) {
        let name = operation.path.split(['{', '}']).nth(1);
        operation.value["parameters"] =
            json!([{"name": name, "in": "path", "required": true, "schema": {"type": "string"}}]);
    }
}

/// The result of a handler.
pub(super) trait Output {
    fn describe(operation: &mut Operation<'_>);
}

impl<T: JsonSchema> Output for Json<T> {
    fn describe(operation: &mut Operation<'_>) {
        let content = content::<T>(operation.responses);
        operation.set_response(content);
    }
}

impl<T: Output> Output for Result<T, ApiError> {
    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
    }
}

impl<T: Output> Output for (HeaderMap, T) {
    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
    }
}

impl Output for Response {
    fn describe(operation: &mut Operation<'_>) {
        operation.set_response(json!({"application/octet-stream": {}}));
    }
}

impl Output for Redirect {
    fn describe(operation: &mut Operation<'_>) {
        operation.value["responses"]["303"] = json!({"description": "A browser redirect."});
    }
}
