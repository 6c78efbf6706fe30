//! A bounded connection pool for one server.
//!
//! A connection returns to the pool only after a complete exchange, so a late reply to a cancelled
//! request never reaches another user.

use std::time::{Duration, Instant};

use tokio::sync::{Mutex, Semaphore};

use crate::failure::{Failure, Result};
use crate::net::with_timeout;

const CONNECTIONS_DEFAULT: u16 = 4;
/// Older connections are not reused, so the pool picks up DNS and credential changes, and avoids
/// connections that a firewall has dropped.
const AGE_MAX: Duration = Duration::from_secs(60);

/// A request-response protocol. Requests must be safe to retry.
pub trait Protocol: Send + Sync {
    /// An open connection. Dropping it closes it.
    type Connection: Send;
    /// The request type.
    type Request: Sync;
    /// The response type.
    type Reply: Send;

    /// The server address, for error messages.
    fn address(&self) -> &str;

    /// Connects and logs in.
    fn connect(&self) -> impl Future<Output = Result<Self::Connection>> + Send;

    /// Sends one request. The pool closes the connection after a failure.
    fn exchange(
        &self,
        connection: &mut Self::Connection,
        request: &Self::Request,
    ) -> impl Future<Output = Result<Self::Reply>> + Send;
}

/// The connections to one server.
pub struct Pool<P: Protocol> {
    protocol: P,
    /// The caller bounds the requests that wait here.
    permits: Semaphore,
    idle: Mutex<Vec<(P::Connection, Instant)>>,
}

impl<P: Protocol> Pool<P> {
    /// Creates an empty pool that connects on the first request.
    pub fn new(protocol: P, connections_max: Option<u16>) -> Self {
        let permits = Semaphore::new(connections_max.unwrap_or(CONNECTIONS_DEFAULT).into());
        Self { protocol, permits, idle: Mutex::default() }
    }

    /// Sends a request on a free connection, or on a new one.
    pub async fn send(&self, request: &P::Request) -> Result<P::Reply> {
        let _permit = self.permits.acquire().await?;
        self.send_now(request).await.map_err(|failure| failure.context(self.protocol.address()))
    }

    /// Sends a request. The wait for a free connection does not count towards `timeout`.
    pub async fn send_within(&self, timeout: Duration, request: &P::Request) -> Result<P::Reply> {
        let _permit = self.permits.acquire().await?;
        let outcome = with_timeout(timeout, self.send_now(request)).await.flatten();
        outcome.map_err(|failure| failure.context(self.protocol.address()))
    }

    /// Returns the protocol implementation.
    pub fn protocol(&self) -> &P {
        &self.protocol
    }

    async fn send_now(&self, request: &P::Request) -> Result<P::Reply> {
        if let Some(used) = self.take_idle().await {
            match self.exchange(used, request).await {
                // The server may have closed the connection while it was idle.
                Err(Failure::Source(_)) => {}
                outcome => return outcome,
            }
        }
        let connection = self.protocol.connect().await?;
        self.exchange((connection, Instant::now()), request).await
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
