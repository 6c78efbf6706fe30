//! Streams: their list, their messages and their groups. Every broker has all of them.

mod groups;
mod read;
mod scan;
mod series;

use axum::Json;
use broker_admin_api::AdminRole::{Administrator, Operator, Viewer};
use broker_admin_api::{StreamList, path};

use super::AdminContext;
use super::route::{Route, get, post};

/// A series shows what payloads hold, and a deleted group loses its place.
pub(super) fn routes() -> Vec<Route> {
    use groups::{delete, rewind};
    vec![
        get(Viewer, path::STREAMS, list, "The streams, with their groups."),
        post(Viewer, path::STREAMS_READ, read::read, "A page of a stream's messages."),
        post(Operator, path::STREAMS_SERIES, series::series, "A number of a stream over time."),
        post(Operator, path::STREAM_GROUPS_REWIND, rewind, "Moves a group of a stream."),
        post(Administrator, path::STREAM_GROUPS_DELETE, delete, "Deletes a group of a stream."),
    ]
}

async fn list(context: AdminContext) -> Json<StreamList> {
    Json(StreamList { streams: context.kinds.integrations.stream_status() })
}
