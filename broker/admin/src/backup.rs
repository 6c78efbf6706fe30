//! Streaming backup (`/v1/backup`) and restore (`POST /v1/cluster/restore`).

use std::io;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Query, Request};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use broker_admin_api::AdminRole::Administrator;
use broker_admin_api::{BackupHeader, Reason, Restored, path};
use broker_backup::{BackupError, BackupReader, KnownPacks};
use broker_cluster::{Environment as _, Process};
use broker_core::message_store::FileRange;
use broker_process::blocking::spawn_blocking;
use broker_process::wall_clock;
use broker_records::Actor;
use broker_records::audit::PendingAuditEntry;
use futures::{Stream, StreamExt as _};
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::api_error::ApiError;
use super::route_definition::{Answer, Route, get, post};
use super::{AdminContext, backup_packs, status};
use broker_cluster::raft::{CheckedState, GroupStatus, MembershipError, RaftPhase, StateCopy};

/// Maximum number of backup chunks buffered for sending.
const PIECES_MAX: usize = 4;

const PIECE_BYTES: usize = 256 << 10;

/// Timeout for applying all committed entries; under load the last is often pending.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(5);

/// Timeout for a stalled backup download or upload.
const STALLED_MAX: Duration = Duration::from_secs(60);

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Administrator, path::BACKUP, backup, "Downloads a cluster backup, including secrets."),
        post(
            Administrator,
            path::BACKUP_INCREMENTAL,
            incremental,
            "Downloads an incremental backup.",
        ),
        post(Administrator, path::RESTORE, restore, "Bootstraps the cluster from a backup.")
            .streamed(),
    ]
}

/// Query parameters of a backup.
#[derive(Debug, Default, Deserialize, schemars::JsonSchema)]
#[serde(default)]
struct BackupOptions {
    /// Saves this broker's whole Raft log, even without a quorum. Recent changes may be missing,
    /// and so may damaged messages, which the status then lists in `health.backup_omissions`.
    allow_stale: bool,
}

/// Streams the replicated state as of this broker's last applied entry.
async fn backup(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
    options: Result<Query<BackupOptions>, axum::extract::rejection::QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(options) =
        options.map_err(|error| ApiError::new(Reason::BadRequest, error.body_text()))?;
    send_backup(context, actor, None, options.allow_stale).await
}

/// Like [`backup`], but omits the packs that the request lists as stored.
async fn incremental(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
    request: Request,
) -> Result<Response, ApiError> {
    let body = axum::body::to_bytes(request.into_body(), KnownPacks::BYTES_MAX).await;
    let known = spawn_blocking(move || KnownPacks::decode(&body.ok()?)).await.ok().flatten();
    let message = "the body is not a list of packs: use GET /v1/backup for a full backup";
    let known = known.ok_or_else(|| ApiError::new(Reason::BadRequest, message))?;
    send_backup(context, actor, Some(known), false).await
}

async fn send_backup(
    context: AdminContext,
    actor: Actor,
    known: Option<KnownPacks>,
    allow_stale: bool,
) -> Result<Response, ApiError> {
    let turn = acquire_backup_permit(&context)?;
    let copy = copy_state(&context, allow_stale).await?;
    let header = BackupHeader {
        cluster_id: context.identity.cluster_id.clone(),
        written_by: context.links.name().to_owned(),
        broker_version: context.version.to_owned(),
        created_at: wall_clock::seconds(),
        log_index: copy.log_index,
        log_term: copy.log_term,
        contains_secrets: true,
    };
    let name = format!("attachment; filename=\"{}-{}.backup\"", header.cluster_id, copy.log_index);
    tracing::info!(log_index = copy.log_index, "writing a backup");
    broker_services::audit::record_action(PendingAuditEntry::action(
        actor,
        "read a backup".to_owned(),
    ));
    let (chunks, received) = mpsc::channel(PIECES_MAX);
    let (end, ended) = oneshot::channel();
    let (handle, health) = (Handle::current(), context.raft.health().clone());
    tokio::task::spawn_blocking(move || {
        let chunks = ChunkWriter { chunks, handle, buffer: Vec::with_capacity(PIECE_BYTES) };
        let written = backup_packs::write(&copy, &header, known, chunks);
        health.set_backup_omissions(&copy.omissions());
        drop(turn);
        if let Err(error) = &written {
            tracing::warn!(%error, "cannot finish writing the backup");
        }
        // The client may have disconnected.
        let _ = end.send(written);
    });
    let stream = body_stream(received, ended);
    let headers =
        [(header::CONTENT_TYPE, "application/octet-stream"), (header::CONTENT_DISPOSITION, &*name)];
    Ok((headers, Body::from_stream(stream)).into_response())
}

async fn copy_state(context: &AdminContext, allow_stale: bool) -> Result<StateCopy, ApiError> {
    let unavailable = |message: &str| ApiError::new(Reason::Unavailable, message);
    let is_current = |status: &GroupStatus| status.phase == RaftPhase::Serving;
    let copy = if allow_stale {
        tracing::warn!("a backup without a quorum may lack acknowledged messages");
        let copy = context.raft.copy_state_with_log().await;
        copy.map_err(|error| unavailable(&format!("cannot read the Raft log: {error}")))?
    } else if context.raft.wait_for(CAUGHT_UP_WITHIN, is_current).await {
        context.raft.copy_state()
    } else {
        return Err(unavailable(
            "this broker has not caught up with the cluster: try another broker. If the quorum is \
             lost, `kubectl mqtt backup -f FILE` or GET /v1/backup?allow_stale=true saves its \
             data, which may lack acknowledged messages",
        ));
    };
    copy.ok_or_else(|| unavailable("this broker has no data: try another broker"))
}

/// One backup or restore at a time.
fn acquire_backup_permit(context: &AdminContext) -> Result<OwnedSemaphorePermit, ApiError> {
    context.backups.clone().try_acquire_owned().map_err(|_| {
        ApiError::new(Reason::Overloaded, "another backup or restore is in progress: wait for it")
    })
}

/// Yields the chunks, then any write error. The error aborts the connection, so a partial backup
/// cannot be mistaken for a complete one.
fn body_stream(
    pieces: mpsc::Receiver<Bytes>,
    ended: oneshot::Receiver<io::Result<()>>,
) -> impl Stream<Item = io::Result<Bytes>> {
    futures::stream::unfold(Some((pieces, ended)), async |left| {
        let (mut pieces, ended) = left?;
        if let Some(piece) = pieces.recv().await {
            return Some((Ok(piece), Some((pieces, ended))));
        }
        let ended = ended.await.unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into()));
        ended.err().map(|error| (Err(error), None))
    })
}

/// A writer that passes chunks to the connection, with backpressure.
struct ChunkWriter {
    chunks: mpsc::Sender<Bytes>,
    handle: Handle,
    buffer: Vec<u8>,
}

impl ChunkWriter {
    fn send(&mut self) -> io::Result<()> {
        let piece = Bytes::from(std::mem::take(&mut self.buffer));
        let sent = self.chunks.send(piece);
        match self.handle.block_on(async { tokio::time::timeout(STALLED_MAX, sent).await }) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(io::ErrorKind::BrokenPipe.into()),
            Err(_) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the client stopped reading the backup",
            )),
        }
    }
}

impl io::Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= PIECE_BYTES {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() { Ok(()) } else { self.send() }
    }
}

/// Query parameters of a restore.
#[derive(Debug, Default, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct RestoreOptions {
    allow_foreign: bool,
}

/// Bootstraps the cluster on this empty broker. A rejected restore changes nothing.
async fn restore(
    context: AdminContext,
    options: Result<Query<RestoreOptions>, axum::extract::rejection::QueryRejection>,
    request: Request,
) -> Answer<Restored> {
    let Query(options) =
        options.map_err(|error| ApiError::new(Reason::BadRequest, error.body_text()))?;
    let _turn = acquire_backup_permit(&context)?;
    if context.raft.status().phase != RaftPhase::Uninitialised {
        return Err(not_empty_error());
    }
    let awaits_policy = request.headers().contains_key(path::AWAIT_POLICY_HEADER);
    let (header, content) = receive_backup(&context, options.allow_foreign, request).await?;
    let (index, term) = (header.log_index, header.log_term);
    let checked = spawn_blocking(move || CheckedState::check(index, term, content));
    let checked =
        checked.await.map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?;
    let state = checked.map_err(|error| ApiError::new(Reason::InvalidBackup, error.to_string()))?;
    tracing::warn!(
        cluster_id = header.cluster_id,
        log_index = header.log_index,
        "bootstrapping the cluster from a backup"
    );
    let raft = context.raft.clone();
    let founded =
        tokio::spawn(async move { raft.restore(state.awaiting_policy(awaits_policy)).await }).await;
    let founded = founded.map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?;
    let founded = founded.map_err(|error| match error {
        MembershipError::AlreadyInitialised => not_empty_error(),
        error => ApiError::from(error),
    })?;
    Ok(Json(Restored {
        backup: header,
        membership_log_index: founded.membership_log_index.unwrap_or(0),
        members: status::members(&founded.members),
    }))
}

fn not_empty_error() -> ApiError {
    let message = "this broker already has state, which a restore would overwrite: restore into \
        the first broker of a new cluster (spec.foundedFrom: Backup)";
    ApiError::new(Reason::AlreadyInitialised, message)
}

async fn receive_backup(
    context: &AdminContext,
    allow_foreign: bool,
    request: Request,
) -> Result<(BackupHeader, FileRange), ApiError> {
    let raft = context.raft.clone();
    let mut file = run_blocking_io(move || raft.create_spool_file()).await?;
    let mut reader = BackupReader::default();
    let mut pieces = request.into_body().into_data_stream();
    let mut is_known = false;
    loop {
        let piece = match tokio::time::timeout(STALLED_MAX, pieces.next()).await {
            Ok(Some(Ok(piece))) => piece,
            Ok(None) => break,
            Ok(Some(Err(error))) => {
                return Err(ApiError::new(Reason::BadRequest, error.to_string()));
            }
            Err(_) => {
                let seconds = STALLED_MAX.as_secs();
                let message =
                    format!("the backup upload stalled for {seconds} seconds: send it again");
                return Err(ApiError::new(Reason::Timeout, message));
            }
        };
        reader.push(&piece)?;
        if let Some(header) = reader.header().filter(|_| !is_known) {
            check_origin(context, header, allow_foreign)?;
            is_known = true;
        }
        let state = reader.take_state();
        file = run_blocking_io(move || file.write_all(&state).map(|()| file)).await?;
    }
    let (header, _) = reader.finish()?;
    let content = run_blocking_io(|| file.finish().map_err(io::Error::other)).await?;
    Ok((header, content.range().clone()))
}

async fn run_blocking_io<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, ApiError> {
    Process::blocking(work).await.map_err(|error| {
        let message =
            format!("cannot store the backup ({error}): it needs free space of twice its size");
        ApiError::new(Reason::Unavailable, message)
    })
}

fn check_origin(
    context: &AdminContext,
    header: &BackupHeader,
    allow_foreign: bool,
) -> Result<(), ApiError> {
    let own = &context.identity.cluster_id;
    if header.cluster_id == *own || allow_foreign {
        return Ok(());
    }
    let message = format!(
        "the backup is from cluster {}, but this broker belongs to {own}: to restore its users, \
         sessions and messages anyway, retry with ?allow_foreign=true",
        header.cluster_id
    );
    Err(ApiError::new(Reason::ForeignBackup, message))
}

impl From<BackupError> for ApiError {
    fn from(error: BackupError) -> Self {
        Self::new(Reason::InvalidBackup, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_incomplete_backup_ends_with_an_error() {
        let cases = [(Some(Ok(())), 1), (Some(Err(io::ErrorKind::TimedOut.into())), 2), (None, 2)];
        for (written, items) in cases {
            // The channel is full: reporting the error must need no capacity.
            let (pieces, received) = mpsc::channel(1);
            pieces.send(Bytes::from_static(b"piece")).await.unwrap();
            let (end, ended) = oneshot::channel();
            let is_whole = matches!(written, Some(Ok(())));
            if let Some(written) = written {
                end.send(written).unwrap();
            } else {
                drop(end);
            }
            drop(pieces);
            let sent: Vec<_> = body_stream(received, ended).collect().await;
            assert_eq!(sent.len(), items);
            assert_eq!(sent.iter().all(Result::is_ok), is_whole);
        }
    }
}
