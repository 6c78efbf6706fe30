//! Routes for streams, their messages and consumer groups, all replicated to every broker.

mod groups;
mod read;
mod scan;
mod search;
mod time_series;

use axum::Json;
use broker_admin_api::AdminRole::{Administrator, Operator, Viewer};
use broker_admin_api::{StreamList, path};

use super::AdminContext;
use super::route_definition::{Route, get, post};

/// A series exposes payload values, and deleting a group loses its position.
pub(super) fn routes() -> Vec<Route> {
    use groups::{delete, rewind};
    vec![
        get(Viewer, path::STREAMS, list, "Lists streams and their groups."),
        post(Viewer, path::STREAMS_READ, read::read, "Reads a page of stream messages."),
        post(Viewer, path::STREAMS_SEARCH, search::search, "Searches a stream, newest first."),
        post(Operator, path::STREAMS_SERIES, time_series::series, "Returns a stream time series."),
        post(Operator, path::STREAM_GROUPS_REWIND, rewind, "Rewinds a consumer group."),
        post(Administrator, path::STREAM_GROUPS_DELETE, delete, "Deletes a consumer group."),
    ]
}

async fn list(context: AdminContext) -> Json<StreamList> {
    Json(StreamList { streams: context.kinds.integrations.stream_status() })
}
