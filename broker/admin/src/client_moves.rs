//! Moves some clients to other brokers at a limited rate, and reports progress.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Json;
use broker_admin_api::AdminRole::Operator;
use broker_admin_api::{MoveRequest, MoveStatus, Reason, path};
use broker_process::poison_free_lock::lock;
use broker_records::audit::PendingAuditEntry;
use tokio::task::JoinHandle;

use super::AdminContext;
use super::api_error::ApiError;
use super::drain::check_rate;
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::command;
use broker_services::audit::record_action;
use broker_services::disconnect_pacing::Pacer;

/// Client move state. At most one move is in progress.
#[derive(Debug, Default)]
pub(super) struct Moves {
    task: Mutex<Option<JoinHandle<()>>>,
    note: Mutex<Option<String>>,
    moved: AtomicU64,
}

pub(super) fn routes() -> Vec<Route> {
    vec![post(Operator, path::CLIENTS_MOVE, start_move, "Moves some clients to other brokers.")]
}

async fn start_move(Call(context, actor, mut request): Call<MoveRequest>) -> Answer<MoveStatus> {
    check_rate(request.clients_per_second)?;
    if let Some(note) = request.note.take() {
        if note.len() > MoveRequest::NOTE_BYTES_MAX {
            let message = format!("note: must be at most {} bytes", MoveRequest::NOTE_BYTES_MAX);
            return Err(ApiError::new(Reason::InvalidField, message));
        }
        *lock(&context.moves.note) = Some(note);
    }
    let (MoveRequest { clients, clients_per_second, force, .. }, name) =
        (&request, context.links.name());
    let was_moving = move_status(&context).moving;
    if *clients > 0 {
        tracing::info!(clients, clients_per_second, force, "client move requested");
        let how = if *force { ", by force" } else { "" };
        record_action(PendingAuditEntry::action(
            actor,
            format!("began to move {clients} clients from {name}{how}"),
        ));
    } else if was_moving {
        record_action(PendingAuditEntry::action(
            actor,
            format!("ended a move of clients from {name}"),
        ));
    }
    let task = (*clients > 0).then(|| tokio::spawn(run(context.clone(), request)));
    if let Some(before) = std::mem::replace(&mut *lock(&context.moves.task), task) {
        before.abort();
    }
    Ok(Json(move_status(&context)))
}

pub(super) fn move_status(context: &AdminContext) -> MoveStatus {
    let moves = &context.moves;
    MoveStatus {
        moving: lock(&moves.task).as_ref().is_some_and(|task| !task.is_finished()),
        moved: moves.moved.load(Ordering::Relaxed),
        absences: context.hub.mass_disconnects(),
        note: lock(&moves.note).clone(),
    }
}

/// Visits the workers round-robin in small batches, so other clients are served in between.
async fn run(context: AdminContext, request: MoveRequest) {
    // Each worker is paired with the number of slots already scanned.
    let mut turns: VecDeque<_> = context.workers.iter().map(|worker| (worker, 0)).collect();
    let mut left = usize::try_from(request.clients).unwrap_or(usize::MAX);
    let (mut portions, mut interval) = (Pacer::default(), Pacer::interval());
    while left > 0 {
        interval.tick().await;
        let mut due = portions.next_batch_size(request.clients_per_second).min(left);
        left -= due;
        while due > 0 {
            let clients_max = due.div_ceil(turns.len().max(1));
            let Some((worker, looked)) = turns.pop_front() else { return };
            let step = command(worker, move |it, now, _| {
                it.rebalance_batch(now, clients_max, request.force)
            });
            let Ok(step) = step.await else { return };
            context.moves.moved.fetch_add(step.moved as u64, Ordering::Relaxed);
            due -= step.moved;
            if looked + step.scanned < step.slots {
                turns.push_back((worker, looked + step.scanned));
            }
        }
    }
}
