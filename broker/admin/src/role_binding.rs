//! Certificate role bindings: the record type and its routes.

use axum::Json;
use broker_admin_api::AdminRole::Administrator;
use broker_admin_api::{
    AdminRole, COMMON_NAME_BYTES_MAX, CertificateBinding, NameRequest, OPERATOR_COMMON_NAME,
    Reason, RoleChanged, is_common_name, path,
};
use broker_records::Kind;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::caller::TOKEN_PREFIX;
use super::route_definition::{Answer, Call, Route, get, post};
use super::{AdminContext, record_edits};

/// A stored [`CertificateBinding`]. Unlike a request, it may have fields of newer versions.
#[derive(Serialize, Deserialize)]
pub(super) struct Binding {
    pub(super) name: String,
    pub(super) role: Option<AdminRole>,
}

impl Kind for Binding {
    const KIND: &'static str = "admin-binding";

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        if self.name == OPERATOR_COMMON_NAME {
            Err(format!("name: {OPERATOR_COMMON_NAME} is the operator, which needs full access"))
        } else if self.name.starts_with(TOKEN_PREFIX) {
            Err("name: bindings do not apply to tokens; revoke the token instead".to_owned())
        } else if is_common_name(&self.name) {
            Ok(())
        } else {
            Err(format!(
                "name: must be 1 to {COMMON_NAME_BYTES_MAX} bytes without control characters"
            ))
        }
    }
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Administrator, path::BINDINGS, list, "Lists role bindings."),
        post(
            Administrator,
            path::BINDINGS,
            set,
            "Limits the role of a name's certificates and sessions.",
        ),
        post(Administrator, path::BINDINGS_REMOVE, remove, "Removes a binding."),
    ]
}

async fn list(context: AdminContext) -> Json<Vec<CertificateBinding>> {
    let shown = |Binding { name, role }| CertificateBinding { name, role };
    Json(context.records.current().all().map(shown).collect())
}

async fn set(Call(context, actor, body): Call<CertificateBinding>) -> Answer<RoleChanged> {
    let CertificateBinding { name, role } = body;
    if name == actor.name && role != Some(AdminRole::Administrator) {
        let message = format!("name: you are {name}, and could not undo this binding");
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    record_edits::put(&context, &actor, &Binding { name, role }, |_| Ok(())).await.map(Json)
}

async fn remove(Call(context, actor, body): Call<NameRequest>) -> Answer<RoleChanged> {
    record_edits::remove::<Binding>(&context, &actor, &body.name).await.map(Json)
}
