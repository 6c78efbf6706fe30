//! Renders the size-limited JSON response to a `$CONTROL` message.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use broker_policy::Policy;
use serde::Serialize;
use serde_json::Value;

use crate::dynsec::{Query, View};
use crate::failure::Failure;

/// Maximum data bytes per response. Together with echoed fields and errors, the response still fits
/// into one peer frame.
pub(crate) const DATA_BYTES_MAX: usize = 4 << 20;
/// Maximum bytes of full error text per response. Later errors are truncated.
const ERROR_BYTES_MAX: usize = 1 << 20;
const CUT_ERROR_BYTES: usize = 60;
/// No more clients than this fit into [`DATA_BYTES_MAX`].
const DESCRIBED_MAX: usize = DATA_BYTES_MAX / 50;

/// The addresses of each user's connections. A Unix socket has none.
pub type Connections = BTreeMap<String, Vec<Option<IpAddr>>>;

#[derive(Debug, Clone)]
pub(crate) enum Data {
    Ready(Value),
    /// A query and the policy snapshot at that command, evaluated when the response is rendered.
    Deferred(Box<Policy>, Query),
}

#[derive(Debug, Clone)]
pub(crate) struct Response {
    pub(crate) command: String,
    pub(crate) correlation: Option<String>,
    pub(crate) result: Result<Option<Data>, Failure>,
}

impl Response {
    pub(crate) fn malformed(command: Option<String>, failure: Failure) -> Self {
        let command = command.unwrap_or_else(|| Failure::UnknownCommand.to_string());
        Self { command, correlation: None, result: Err(failure) }
    }
}

/// The responses to one message's commands, in order.
#[derive(Debug)]
pub struct Responses {
    each: Vec<Response>,
    /// The brokers that did not confirm the message's change.
    pub unconfirmed_brokers: Vec<String>,
}

impl Responses {
    pub(crate) const fn new(each: Vec<Response>) -> Self {
        Self { each, unconfirmed_brokers: Vec::new() }
    }

    /// The commands that failed, each with its reason.
    pub fn failures(&self) -> impl Iterator<Item = (&str, &Failure)> {
        self.each.iter().filter_map(|one| Some((one.command.as_str(), one.result.as_ref().err()?)))
    }

    /// The users whose connections [`render`](Self::render) needs.
    pub fn described_users(&self) -> BTreeSet<&str> {
        let users = self.each.iter().flat_map(|response| match &response.result {
            Ok(Some(Data::Deferred(policy, query))) => query.described_users(policy),
            _ => Vec::new(),
        });
        users.take(DESCRIBED_MAX).collect()
    }

    /// Renders the response payload.
    pub fn render(&self, connections: &Connections) -> Vec<u8> {
        let (mut data_room, mut error_room) = (ByteBudget(DATA_BYTES_MAX), ERROR_BYTES_MAX);
        let mut responses = Vec::new();
        for Response { command, correlation, result } in &self.each {
            let result = match result {
                Ok(Some(data)) => data_room.view_within_budget(data, connections).map(Some),
                Ok(None) => Ok(None),
                Err(failure) => Err(failure.clone()),
            };
            let error = result.as_ref().err().map(|failure| {
                let mut text = failure.to_string();
                text.truncate(text.floor_char_boundary(error_room.max(CUT_ERROR_BYTES)));
                error_room = error_room.saturating_sub(text.len());
                text
            });
            let (correlation_data, data) = (correlation.as_deref(), result.ok().flatten());
            responses.push(Entry { command, error, correlation_data, data });
        }
        serde_json::to_vec(&ResponseBody {
            responses,
            unconfirmed_brokers: &self.unconfirmed_brokers,
        })
        .expect("invariant: a response always serialises")
    }
}

/// The response to a message that is rejected without being parsed.
pub fn error_response(failure: Failure) -> Vec<u8> {
    Responses::new(vec![Response::malformed(None, failure)]).render(&Connections::new())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ResponseBody<'a> {
    responses: Vec<Entry<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    unconfirmed_brokers: &'a [String],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Entry<'a> {
    command: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_data: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<View<'a>>,
}

/// A writer that deducts the bytes written from a budget.
struct ByteBudget(usize);

impl ByteBudget {
    fn view_within_budget<'a>(
        &mut self,
        data: &'a Data,
        connections: &Connections,
    ) -> Result<View<'a>, Failure> {
        let view = match data {
            _ if self.0 == 0 => return Err(Failure::AnswerTooLong),
            Data::Ready(value) => View::Other(value.clone()),
            Data::Deferred(policy, query) => query.view(policy, connections)?,
        };
        serde_json::to_writer(self, &view).map_err(|_| Failure::AnswerTooLong)?;
        Ok(view)
    }
}

impl std::io::Write for ByteBudget {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let taken = bytes.len().min(self.0);
        self.0 -= taken;
        Ok(taken)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
