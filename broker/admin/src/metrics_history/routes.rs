//! Route that returns the cluster's metrics history.

use std::sync::Arc;

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{Gathered, HistoryRequest, MetricsHistory, Reason, path};
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::{RANGE_SECONDS, Row, Window, unix_time};
use crate::AdminContext;
use crate::api_error::ApiError;
use crate::peer_query::{PeerQuery, QueryHandler, query_all};
use crate::route_definition::{Answer, Call, Route, post};

pub(crate) fn routes() -> Vec<Route> {
    vec![post(Viewer, path::METRICS_HISTORY, history, "Returns up to 7 days of metrics.")]
}

pub(crate) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Samples>()]
}

#[derive(Serialize, Deserialize)]
struct Samples {
    window: Window,
    broker: Option<String>,
}

impl PeerQuery for Samples {
    const NAME: &'static str = "history";
    type Part = Vec<Option<Row>>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        if self.broker.is_some_and(|name| name != context.links.name()) {
            return Ok(Vec::new());
        }
        let history = Arc::clone(&context.history);
        Ok(spawn_blocking(move || history.read(self.window)).await?)
    }
}

async fn history(
    Call(context, actor, body): Call<HistoryRequest>,
) -> Answer<Gathered<MetricsHistory>> {
    let HistoryRequest { range_seconds, broker } = body;
    if !RANGE_SECONDS.contains(&range_seconds) {
        let (least, most) = RANGE_SECONDS.into_inner();
        let message = format!("range_seconds must be from {least} to {most}");
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    let window = Window::ending_at(unix_time(), range_seconds);
    let mut parts = query_all(&context, &actor, Samples { window, broker: broker.clone() }).await?;
    if let Some(name) = broker {
        parts.unresponsive.retain(|silent| silent.broker == name);
        if parts.unresponsive.is_empty() && !parts.by_broker.contains_key(&name) {
            let message = format!("there is no broker {name:?}: the overview lists the brokers");
            return Err(ApiError::new(Reason::InvalidField, message));
        }
    }
    let join =
        move || parts.merge_with(|given| window.merge_rows(&Vec::from_iter(given.into_values())));
    Ok(Json(spawn_blocking(join).await?))
}
