//! The route definition from which both the router and the OpenAPI document are built.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{DefaultBodyLimit, FromRequest, FromRequestParts, Request};
use axum::handler::Handler;
use axum::http::{Method, request::Parts};
use axum::response::Response;
use axum::routing::{self, MethodRouter};
use broker_admin_api::{AdminRole, Reason};
use broker_records::Actor;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;

use super::AdminContext;
use super::api_error::ApiError;
use super::openapi::{Described, Operation};

pub(super) type Answer<T> = Result<Json<T>, ApiError>;
pub(super) type Body<T> = Result<Json<T>, JsonRejection>;

/// The arguments of an authenticated request: the context, the `Actor` or `Caller`, and the JSON body.
pub(super) struct Call<T, RuleSubject = Actor>(
    pub(super) AdminContext,
    pub(super) RuleSubject,
    pub(super) T,
);

impl<T: DeserializeOwned, RuleSubject: Send + Sync + 'static> FromRequest<AdminContext>
    for Call<T, RuleSubject>
{
    type Rejection = ApiError;

    async fn from_request(mut request: Request, context: &AdminContext) -> Result<Self, ApiError> {
        let who = request.extensions_mut().remove::<RuleSubject>();
        let who =
            who.ok_or_else(|| ApiError::new(Reason::Internal, "the route requires no role"))?;
        let Json(body) = Json::<T>::from_request(request, &()).await?;
        Ok(Self(context.clone(), who, body))
    }
}

impl FromRequestParts<Self> for AdminContext {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(_: &mut Parts, context: &Self) -> Result<Self, Self::Rejection> {
        Ok(context.clone())
    }
}

/// A method and a path, with the handler.
pub(super) struct Route {
    /// The minimum role; `None` if no authentication is required.
    pub(super) role: Option<AdminRole>,
    pub(super) method: Method,
    pub(super) path: &'static str,
    /// One sentence for the OpenAPI document.
    pub(super) summary: &'static str,
    pub(super) handler: MethodRouter<AdminContext>,
    /// Adds the handler's request and response types.
    pub(super) describe: fn(&mut Operation<'_>),
    /// Whether the default request timeout applies.
    pub(super) has_timeout: bool,
}

/// A route for `GET`.
pub(super) fn get<H: Handler<T, AdminContext> + Described<A>, T: 'static, A>(
    role: impl Into<Option<AdminRole>>,
    path: &'static str,
    handler: H,
    summary: &'static str,
) -> Route {
    let (role, handler, describe) = (role.into(), routing::get(Erased::new(handler)), H::describe);
    Route { role, method: Method::GET, path, summary, handler, describe, has_timeout: true }
}

/// A route for `POST`.
pub(super) fn post<H: Handler<T, AdminContext> + Described<A>, T: 'static, A>(
    role: impl Into<Option<AdminRole>>,
    path: &'static str,
    handler: H,
    summary: &'static str,
) -> Route {
    let (role, handler, describe) = (role.into(), routing::post(Erased::new(handler)), H::describe);
    Route { role, method: Method::POST, path, summary, handler, describe, has_timeout: true }
}

/// A type-erased handler. For each handler type, axum compiles a service stack, and the compiler
/// rechecks at every layer that [`AdminContext`] is `Send`.
#[derive(Clone)]
struct Erased(Arc<dyn Fn(Request, AdminContext) -> BoxFuture<'static, Response> + Send + Sync>);

impl Erased {
    fn new<T>(handler: impl Handler<T, AdminContext>) -> Self {
        Self(Arc::new(move |request, context| Box::pin(handler.clone().call(request, context))))
    }
}

impl Handler<Self, AdminContext> for Erased {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, context: AdminContext) -> Self::Future {
        self.0(request, context)
    }
}

impl Route {
    /// Overrides the default body limit of 2 MiB.
    pub(super) fn body_bytes_max(self, bytes: usize) -> Self {
        Self { handler: self.handler.layer(DefaultBodyLimit::max(bytes)), ..self }
    }

    /// Removes the body size and time limits. The handler limits each chunk.
    pub(super) fn streamed(self) -> Self {
        Self {
            handler: self.handler.layer(DefaultBodyLimit::disable()),
            has_timeout: false,
            ..self
        }
    }
}
