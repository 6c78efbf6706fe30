//! Sends the response to a peer's request.

use std::sync::Arc;

/// The link on which a response is sent.
pub trait ResponseSink: Send + Sync {
    /// Sends the response or error for request `id`. Does nothing if the link has closed.
    fn answer(&self, id: u64, answer: Result<&[u8], &str>);
}

/// Responds to one peer request, at any time and from any task. Dropping it unused sends an error
/// response.
#[must_use]
pub struct Replier {
    sink: Option<Arc<dyn ResponseSink>>,
    id: u64,
}

impl Replier {
    /// Creates a replier for request `id`.
    pub fn new(sink: Arc<dyn ResponseSink>, id: u64) -> Self {
        Self { sink: Some(sink), id }
    }

    /// For a one-way frame: does nothing.
    pub const fn one_way() -> Self {
        Self { sink: None, id: 0 }
    }

    /// Whether the peer expects a response; false for a one-way frame.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.sink.is_some()
    }

    /// Sends the response. Does nothing if the link has closed.
    pub fn reply(mut self, body: &[u8]) {
        if let Some(sink) = self.sink.take() {
            sink.answer(self.id, Ok(body));
        }
    }

    /// Sends an error response.
    pub fn fail(mut self, reason: &str) {
        self.send_failure(reason);
    }

    fn send_failure(&mut self, reason: &str) {
        if let Some(sink) = self.sink.take() {
            sink.answer(self.id, Err(reason));
        }
    }
}

impl Drop for Replier {
    fn drop(&mut self) {
        self.send_failure("request was dropped");
    }
}
