//! Route that previews a policy change on this broker. The caller asks each broker and adds up.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use broker_admin_api::AdminRole::Administrator;
use broker_admin_api::{Reason, path};
use broker_core::policy_preview::PolicyPreview;
use broker_policy::Policy;
use broker_policy::preview::{Preview, PreviewRequest, PublishWatch};
use broker_process::blocking::spawn_blocking;
use tokio::sync::Semaphore;

use super::AdminContext;
use super::api_error::ApiError;
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::{inspect, on_each_worker};

/// Enough to change the roles of 200,000 users.
const REQUEST_BYTES_MAX: usize = 64 << 20;
const WATCH_SECONDS_MAX: u32 = 3_600;

/// A worker has room for one watch.
static WATCH: Semaphore = Semaphore::const_new(1);
/// Limits the candidate policies in memory.
static PREVIEWS: Semaphore = Semaphore::const_new(4);

pub(super) fn routes() -> Vec<Route> {
    let summary = "Predicts the effects of a record change on this broker's clients.";
    vec![
        post(Administrator, path::POLICY_PREVIEW, preview, summary)
            .body_bytes_max(REQUEST_BYTES_MAX)
            .streamed(),
    ]
}

async fn preview(Call(context, _, request): Call<PreviewRequest>) -> Answer<Preview> {
    let PreviewRequest { replicated, watch_seconds, .. } = request;
    if watch_seconds > WATCH_SECONDS_MAX {
        return Err(ApiError::new(Reason::InvalidField, "watch for at most an hour"));
    }
    let _permit = PREVIEWS.acquire().await;
    let current = Policy::clone(&context.records.current());
    let (candidate, current) =
        spawn_blocking(move || (request.apply_to(&current), current)).await?;
    let candidate = candidate.map_err(|it| ApiError::new(Reason::InvalidField, it.to_string()))?;
    let mut found = watch_publishers(&context, &candidate, watch_seconds).await?;
    let mut preview = PolicyPreview::new(current, candidate);
    for worker in context.workers.iter() {
        let mut next = Some(0);
        while let Some(from) = next {
            let mut copies = Vec::new();
            (next, copies) =
                inspect(worker, move |it, _, _| (it.copy_sessions(from, &mut copies), copies))
                    .await?;
            preview = spawn_blocking(move || {
                preview.add_sessions(&copies);
                preview
            })
            .await?;
        }
    }
    let state = context.raft.state();
    let rest = spawn_blocking(move || {
        if replicated {
            preview.add_users();
            state.copy_offline_sessions(|copies| preview.add_sessions(copies));
        }
        preview.finish()
    });
    found.merge(rest.await?);
    Ok(Json(found))
}

/// The watch also ends if the caller disconnects, because that drops this future.
async fn watch_publishers(
    context: &AdminContext,
    candidate: &Policy,
    seconds: u32,
) -> Result<Preview, ApiError> {
    if seconds == 0 {
        return Ok(Preview::default());
    }
    let busy = |_| {
        ApiError::new(
            Reason::Unavailable,
            "another preview is watching the traffic: try again later",
        )
    };
    let _permit = WATCH.try_acquire().map_err(busy)?;
    let watch = Arc::new(PublishWatch::new(candidate.clone()));
    let shared = Arc::clone(&watch);
    on_each_worker(context, move |engine, _, _| engine.watch_publishers(&shared)).await?;
    tokio::time::sleep(Duration::from_secs(seconds.into())).await;
    Ok(watch.finish())
}
