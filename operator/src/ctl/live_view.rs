//! Follows a live view of all brokers: a trace, or the messages of a filter.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use broker_admin_api::{ErrorBody, Gathered};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::command_context::Session;
use super::failover_client::{FailoverClient, Requester};

pub(super) const POLL_EVERY: Duration = Duration::from_millis(500);

/// One kind of view.
pub(super) struct View<F> {
    pub(super) path: &'static str,
    /// The note printed when the view starts, such as `tracing`.
    pub(super) start_message: String,
    /// The name of its entries, such as `events`.
    pub(super) entry_noun: &'static str,
    /// Builds a poll request from the view ID and the last cursor.
    pub(super) request: F,
}

/// The page fields common to all views.
#[derive(Deserialize)]
struct Page<E> {
    #[serde(alias = "events", alias = "messages")]
    entries: Vec<E>,
    cursor: String,
    dropped: u64,
    ended: bool,
}

impl<R: Serialize, F: Fn(String, Option<String>) -> R> View<F> {
    /// Passes each entry to `take` until it returns false.
    pub(super) async fn stream_entries<E: DeserializeOwned>(
        &self,
        session: &Session,
        brokers: &FailoverClient,
        take: impl FnMut(E) -> Result<bool>,
    ) -> Result<()> {
        tokio::select! {
            followed = self.poll_loop(session, brokers, take) => followed,
            never = brokers.refresh_loop(session) => match never {},
        }
    }

    async fn poll_loop<E: DeserializeOwned>(
        &self,
        session: &Session,
        brokers: &FailoverClient,
        mut take: impl FnMut(E) -> Result<bool>,
    ) -> Result<()> {
        let new_id =
            || format!("kubectl-mqtt-{:016x}", u64::from_le_bytes(crate::random::secure_bytes()));
        let (mut id, mut cursor, mut told) = (new_id(), None, String::new());
        let mut tell = |state: String| {
            if state != told {
                session.progress.note(&state);
                told = state;
            }
        };
        loop {
            let request = (self.request)(id.clone(), cursor.clone());
            match poll::<Gathered<Page<E>>>(brokers, self.path, &request).await? {
                Err(passing) => tell(passing),
                Ok(Gathered { answer: page, silent }) => {
                    let silent =
                        silent.iter().map(|it| format!(", without {} ({})", it.broker, it.reason));
                    tell(format!("{}{}", self.start_message, silent.collect::<String>()));
                    if let (dropped @ 1.., entries) = (page.dropped, self.entry_noun) {
                        let note = format!("{dropped} {entries} arrived too fast to be shown");
                        session.progress.note(&note);
                    }
                    for entry in page.entries {
                        if !take(entry)? {
                            return Ok(());
                        }
                    }
                    cursor = Some(page.cursor);
                    if page.ended {
                        (id, cursor) = (new_id(), None);
                        continue;
                    }
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}

/// The inner error describes a transient failure.
pub(super) async fn poll<T: DeserializeOwned>(
    brokers: &FailoverClient,
    path: &str,
    request: &impl Serialize,
) -> Result<Result<T, String>> {
    let request = http::Request::post(path).body(serde_json::to_vec(request)?.into())?;
    let answer = match brokers.send(Requester::Caller, &request).await {
        Ok(answer) => answer,
        Err(error) => return Ok(Err(format!("{error:#}"))),
    };
    let unreadable =
        "cannot parse the broker's response: use the plugin version that matches the cluster";
    if answer.status().is_success() {
        return serde_json::from_slice(answer.body()).map(Ok).context(unreadable);
    }
    let ErrorBody { message, .. } = serde_json::from_slice(answer.body()).context(unreadable)?;
    // A certificate that has expired is renewed.
    if answer.status().is_server_error() || answer.status() == http::StatusCode::UNAUTHORIZED {
        return Ok(Err(message));
    }
    bail!(message)
}
