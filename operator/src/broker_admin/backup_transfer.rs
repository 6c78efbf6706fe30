//! Backup download and upload. Each transfer has a dedicated connection, and times out only if it
//! stalls.

use std::io;
use std::time::Duration;

use broker_admin_api::{Restored, path};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use http::Method;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::request::AdminRequest;
use super::{AdminError, BrokerEndpoint, HttpsAdmin};

/// Timeout for the next chunk of a backup.
const BACKUP_STALLED_MAX: Duration = Duration::from_secs(90);
/// Stall timeout for a restore.
const RESTORE_STALLED_MAX: Duration = Duration::from_secs(600);
/// The slowest expected rate at which a broker verifies and stores the state after the last chunk.
const RESTORE_BYTES_PER_SECOND_MIN: u64 = 8 << 20;
const OCTETS: &str = "application/octet-stream";

/// The chunks of a backup. A truncated backup ends with an error.
pub type BackupStream = BoxStream<'static, Result<Bytes, AdminError>>;

impl HttpsAdmin {
    /// Downloads the cluster's state, which contains secrets, from `broker`. With the encoded `known`
    /// packs, the backup may be incremental.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn download_backup(
        &self,
        broker: &BrokerEndpoint,
        known: Option<Bytes>,
    ) -> Result<BackupStream, AdminError> {
        let query = if self.allows_stale_backup { "?allow_stale=true" } else { "" };
        let (method, path) = match known {
            Some(_) => (Method::POST, path::BACKUP_INCREMENTAL.to_owned()),
            None => (Method::GET, format!("{}{query}", path::BACKUP)),
        };
        let question = AdminRequest::new(broker, method, path, BACKUP_STALLED_MAX);
        let request = question.build(OCTETS, Full::new(known.unwrap_or_default()))?;
        let mut connection =
            self.client.connect(broker).await.map_err(|it| question.transport_error(it))?;
        let started = async {
            let response = question.send(&mut connection, request).await?;
            if response.status().is_success() {
                return Ok(response.into_body().into_data_stream());
            }
            Err(question.status_error(&question.read_body(response).await?))
        };
        let body =
            timeout(question.timeout, started).await.map_err(|_| question.timeout_error())??;
        let pieces = futures::stream::try_unfold((body, question), |(mut body, question)| async {
            match timeout(question.timeout, body.next()).await {
                Ok(Some(Ok(piece))) => Ok(Some((piece, (body, question)))),
                Ok(Some(Err(error))) => Err(match question.transport_error(error) {
                    AdminError::Http { broker, source } => {
                        AdminError::BackupAborted { broker, source }
                    }
                    other => other,
                }),
                Ok(None) => Ok(None),
                Err(_) => Err(question.timeout_error()),
            }
        });
        Ok(pieces.boxed())
    }

    /// Bootstraps the cluster on the empty `broker` from a backup. `allow_foreign` accepts another
    /// cluster's backup. A stream error aborts the request, and nothing is restored.
    ///
    /// # Errors
    /// [`AdminError`]: the broker can't be reached, or it refuses.
    pub async fn restore(
        &self,
        broker: &BrokerEndpoint,
        allow_foreign: bool,
        pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<Restored, AdminError> {
        let path = format!("{}?allow_foreign={allow_foreign}", path::RESTORE);
        let question = AdminRequest::new(broker, Method::POST, path, RESTORE_STALLED_MAX);
        let (sent, progress) = watch::channel(0);
        let frames = pieces.map(move |piece| {
            sent.send_modify(|bytes| *bytes += piece.as_ref().map_or(0, Bytes::len) as u64);
            piece.map(Frame::data)
        });
        let mut request = question.build(OCTETS, axum::body::Body::new(StreamBody::new(frames)))?;
        request.headers_mut().insert(path::AWAIT_POLICY_HEADER, 1.into());
        let mut connection =
            self.client.connect(broker).await.map_err(|it| question.transport_error(it))?;
        let answered = async {
            let response = question.send(&mut connection, request).await?;
            question.decode(&question.read_body(response).await?)
        };
        tokio::select! {
            answer = answered => answer,
            () = wait_for_stall(progress) => Err(question.timeout_error()),
        }
    }
}

/// Completes when a restore times out. `sent` counts the uploaded bytes, and closes after the last.
async fn wait_for_stall(mut sent: watch::Receiver<u64>) {
    while let Ok(changed) = timeout(RESTORE_STALLED_MAX, sent.changed()).await {
        if changed.is_err() {
            let storing = Duration::from_secs(*sent.borrow() / RESTORE_BYTES_PER_SECOND_MIN);
            return sleep(RESTORE_STALLED_MAX + storing).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_large_and_complete_upload_extends_the_restore_timeout() {
        for (bytes, is_complete, is_extended) in
            [(1 << 40, true, true), (1 << 40, false, false), (1 << 20, true, false)]
        {
            let (sent, progress) = watch::channel(bytes);
            let _upload = (!is_complete).then_some(sent);
            let waited = timeout(Duration::from_hours(8), wait_for_stall(progress)).await;
            assert_eq!(waited.is_err(), is_extended, "{bytes} {is_complete}");
        }
    }
}
