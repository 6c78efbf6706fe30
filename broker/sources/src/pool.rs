//! A bounded set of connections to one server.
//!
//! A connection returns to the pool only after a complete exchange. So the late reply to an
//! abandoned request never reaches another user.

use std::time::{Duration, Instant};

use tokio::sync::{Mutex, Semaphore};

use crate::failure::{Failure, Result};

const CONNECTIONS_DEFAULT: u16 = 4;
/// An older connection is not used again. The pool thus follows DNS and new credentials, and avoids
/// connections that a firewall has forgotten.
const AGE_MAX: Duration = Duration::from_secs(60);

/// How to talk to a server. A request must be safe to repeat.
pub(crate) trait Protocol: Send + Sync {
    type Connection: Send;
    type Request: Sync;
    type Reply: Send;

    /// The server's name in messages.
    fn address(&self) -> &str;

    fn connect(&self) -> impl Future<Output = Result<Self::Connection>> + Send;

    fn exchange(
        &self,
        connection: &mut Self::Connection,
        request: &Self::Request,
    ) -> impl Future<Output = Result<Self::Reply>> + Send;
}

pub(crate) struct Pool<P: Protocol> {
    protocol: P,
    /// The source's `requests_max` bounds the requests that wait here.
    permits: Semaphore,
    idle: Mutex<Vec<(P::Connection, Instant)>>,
}

impl<P: Protocol> Pool<P> {
    pub(crate) fn new(protocol: P, connections_max: Option<u16>) -> Self {
        let permits = Semaphore::new(connections_max.unwrap_or(CONNECTIONS_DEFAULT).into());
        Self { protocol, permits, idle: Mutex::default() }
    }

    pub(crate) async fn send(&self, request: &P::Request) -> Result<P::Reply> {
        let located = |failure: Failure| failure.at(self.protocol.address());
        let _permit = self.permits.acquire().await?;
        if let Some(used) = self.take_idle().await {
            match self.exchange(used, request).await {
                // The server may have closed the connection while it was idle.
                Err(Failure::Source(_)) => {}
                outcome => return outcome.map_err(located),
            }
        }
        let connection = self.protocol.connect().await.map_err(located)?;
        self.exchange((connection, Instant::now()), request).await.map_err(located)
    }

    async fn take_idle(&self) -> Option<(P::Connection, Instant)> {
        let mut idle = self.idle.lock().await;
        idle.retain(|(_, opened)| opened.elapsed() < AGE_MAX);
        idle.pop()
    }

    async fn exchange(
        &self,
        (mut connection, opened): (P::Connection, Instant),
        request: &P::Request,
    ) -> Result<P::Reply> {
        let reply = self.protocol.exchange(&mut connection, request).await?;
        self.idle.lock().await.push((connection, opened));
        Ok(reply)
    }
}
