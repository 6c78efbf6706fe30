//! The bridge's event loop, which moves messages between the feed, the relay and the connection.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use broker_config::{BridgeProfile, BridgeRemote};
use broker_core::feed::{FeedError, FeedMember, Publishing};
use broker_core::types::Millis;
use futures::future::{FutureExt as _, OptionFuture};
use tokio::time::{sleep, timeout};

use crate::link::{Dialler, Link};
use crate::relay::{LinkError, Relay};
use crate::{Bridge, Report};

/// How often the end of the backlog is checked while a hook holds messages.
const BACKLOG_POLL_MILLIS: u64 = 50;
/// How long a graceful disconnect waits for outstanding acknowledgements.
const DRAIN: Duration = Duration::from_secs(2);
/// Timeout for the final notification and DISCONNECT.
const FAREWELL: Duration = Duration::from_millis(500);
/// A connection that lasts this long resets the back-off.
const STABLE_MILLISECONDS: u64 = 10_000;
/// Reading from the remote broker pauses while this much output is unwritten.
const UNWRITTEN_BYTES_MAX: usize = 64 << 20;

/// Runs a bridge until `stop`, reconnecting as needed. `member` must be the feed's active consumer.
/// Returns at most three seconds after `stop`.
///
/// # Errors
/// The feed can't be read. Unacknowledged messages stay in it.
pub async fn run(
    bridge: Bridge<'_>,
    member: &impl FeedMember,
    stop: impl Future<Output = ()>,
) -> Result<(), FeedError> {
    let relay = Relay::new((bridge.now)(), bridge);
    let stop = pin!(stop);
    let mut runner = Runner { bridge, member, relay, publishing: None, stop: Some(stop) };
    runner.connect_until_stopped().await?;
    let _ = timeout(FAREWELL, runner.finish_publishing()).await;
    Ok(())
}

struct Runner<'a, M: FeedMember> {
    bridge: Bridge<'a>,
    member: &'a M,
    relay: Relay<'a>,
    publishing: Option<Publishing>,
    /// `None` once shutdown has been requested.
    stop: Option<Pin<&'a mut dyn Future<Output = ()>>>,
}

impl<M: FeedMember> Drop for Runner<'_, M> {
    fn drop(&mut self) {
        self.acknowledge();
        self.bridge.status.set(Report { connected: false, ..self.relay.report() });
    }
}

impl<'a, M: FeedMember> Runner<'a, M> {
    async fn connect_until_stopped(&mut self) -> Result<(), FeedError> {
        let Bridge { spec, now, site, .. } = self.bridge;
        if spec.remote.suspended {
            tracing::info!(bridge = spec.name, "the bridge is suspended");
            self.relay.record_error("the bridge is suspended");
            return self.poll_alongside(std::future::pending::<()>()).await.map(drop);
        }
        let (mut dialler, mut failures) = (Dialler::new(self.bridge), 0_u32);
        while let Some(dialled) = self.poll_alongside(dialler.dial()).await? {
            let problem = match dialled {
                Ok(link) => {
                    tracing::info!(bridge = spec.name, address = link.address, "bridge connected");
                    let (since, sent) = (now(), self.relay.report().sent);
                    let problem = self.serve(link, &dialler).await?;
                    if now().since(since) > STABLE_MILLISECONDS || self.relay.report().sent > sent {
                        failures = 0;
                    }
                    let Some(problem) = problem else { continue };
                    problem
                }
                Err(problem) => problem,
            };
            if self.relay.record_error(&problem) {
                tracing::warn!(bridge = spec.name, problem, "bridge is not connected");
            }
            self.poll_alongside(sleep(back_off(&spec.remote, failures, site ^ now().0))).await?;
            failures = failures.saturating_add(1);
        }
        Ok(())
    }

    /// Runs a connection until it closes. Returns the error, unless the bridge closed it.
    async fn serve(
        &mut self,
        mut link: Link,
        dialler: &Dialler<'_>,
    ) -> Result<Option<String>, FeedError> {
        self.relay.on_connected((self.bridge.now)(), link.remote);
        let obsolete = dialler.until_reconnect_due(link.lifetime);
        let is_done = |runner: &Self| runner.stop.is_none() || runner.relay.needs_redelivery();
        let (member, mut owes_retained) = (self.member, self.relay.resync.is_resend_pending);
        let resend = async {
            if owes_retained {
                member.queue_retained().await?;
                owes_retained = false;
            }
            std::future::pending::<Result<(), FeedError>>().await
        };
        let mut outcome = tokio::select! {
            outcome = self.relay_until(&mut link, is_done) => outcome?,
            () = obsolete => Ok(()),
            Err(error) = resend => return Err(error),
        };
        self.relay.resync.is_resend_pending = owes_retained;
        if outcome.is_ok() {
            self.relay.is_draining = true;
            let drained = self.relay_until(&mut link, |runner| runner.relay.is_drained());
            outcome = timeout(DRAIN, drained).await.unwrap_or(Ok(Ok(())))?;
        }
        if outcome.is_ok() && self.relay.write_disconnect(link.connection.output()).is_ok() {
            // Closing with unread input would reset the connection, and lose the last packets.
            let closed = async { while link.connection.receive().await.is_ok() {} };
            let _ = timeout(FAREWELL, closed).await;
        }
        self.relay.on_disconnected((self.bridge.now)(), outcome.as_ref().err());
        Ok(outcome.err().map(|cause| format!("{}: {cause}", link.address)))
    }

    /// Relays messages until `is_done`, or until the connection breaks. Cancel-safe.
    async fn relay_until(
        &mut self,
        link: &mut Link,
        is_done: fn(&Self) -> bool,
    ) -> Result<Result<(), LinkError>, FeedError> {
        let (connection, clock) = (&mut link.connection, self.bridge.now);
        loop {
            let now = clock();
            let written = self.relay.write_packets(now, connection.output());
            if written.is_err() || is_done(self) {
                return Ok(written);
            }
            let step = self.next_event(now, |cx, relay| {
                let (unwritten, now) = (connection.output().len(), clock());
                let flushed = connection.poll_flush(cx);
                // Process packets received before the close, even though the write failed.
                if relay.can_receive() && unwritten < UNWRITTEN_BYTES_MAX {
                    let read = connection
                        .poll_frames(cx, |frame, out| relay.handle_packet(now, frame, out));
                    if read.is_ready() {
                        return read;
                    }
                }
                let has_new_room = unwritten > 0 && connection.output().is_empty();
                match flushed {
                    Poll::Ready(Err(error)) => Poll::Ready(Err(error.into())),
                    _ if has_new_room => Poll::Ready(Ok(())),
                    _ => Poll::Pending,
                }
            });
            if let Some(Err(cause)) = step.await? {
                return Ok(Err(cause));
            }
        }
    }

    /// Handles local events while `future` runs. Returns `None` on shutdown.
    async fn poll_alongside<F: Future>(
        &mut self,
        future: F,
    ) -> Result<Option<F::Output>, FeedError> {
        let (mut future, mut output) = (pin!(future), None);
        while output.is_none() && self.stop.is_some() {
            output = self.next_event((self.bridge.now)(), |cx, _| future.as_mut().poll(cx)).await?;
        }
        Ok(output)
    }

    /// Waits for one local event, or for `far`. Cancel-safe.
    async fn next_event<T>(
        &mut self,
        now: Millis,
        mut far: impl FnMut(&mut Context<'_>, &mut Relay<'a>) -> Poll<T>,
    ) -> Result<Option<T>, FeedError> {
        self.start_publishing(now);
        self.acknowledge();
        self.bridge.status.set(self.relay.report());
        let (member, clock) = (self.member, self.bridge.now);
        if let Some((count, bytes)) =
            self.relay.read_capacity().filter(|_| self.relay.is_reading_backlog())
        {
            let read = member.read(count, bytes).now_or_never();
            match (read, member.held_since()) {
                (Some(messages), held) => self.relay.enqueue(now, messages?, held),
                (None, held) => self.relay.mark_read_until(held.unwrap_or(Millis::NEVER)),
            }
            if member.held_since().is_none() || !self.relay.is_reading_backlog() {
                return Ok(None);
            }
        }
        let read = self.relay.read_capacity().map(|(count, bytes)| member.read(count, bytes));
        // A hook may withhold the end of the backlog, so that the read never returns.
        let poll = self.relay.is_reading_backlog().then(|| now.plus(BACKLOG_POLL_MILLIS));
        let timer = self
            .relay
            .next_deadline(now)
            .into_iter()
            .chain(poll)
            .min()
            .map(|at| sleep(Duration::from_millis(at.since(now))));
        tokio::select! {
                    output = poll_fn(|cx| far(cx, &mut self.relay)) => return Ok(Some(output)),
                    Some(messages) = OptionFuture::from(read) => {
        self.relay.enqueue(clock(), messages?, member.held_since());
        }
                    Some(outcome) = OptionFuture::from(self.publishing.as_mut()) => {
                        self.publishing = None;
                        self.relay.on_published(clock(), outcome);
                    }
                    Some(()) = OptionFuture::from(self.stop.as_mut()) => self.stop = None,
                    Some(()) = OptionFuture::from(timer) => {}
                }
        Ok(None)
    }

    fn start_publishing(&mut self, now: Millis) {
        if let Some(batch) = self.relay.next_batch(now) {
            self.publishing = Some(self.member.publish(&batch));
        }
    }

    async fn finish_publishing(&mut self) {
        loop {
            let now = (self.bridge.now)();
            self.start_publishing(now);
            let Some(publishing) = self.publishing.take() else { return };
            self.relay.on_published(now, publishing.await);
        }
    }

    fn acknowledge(&mut self) {
        if !self.relay.settled.is_empty() {
            self.member.acknowledge(&self.relay.settled);
            self.relay.settled.clear();
        }
    }
}

/// The reconnect backoff. `noise` adds jitter, so that bridges do not reconnect together.
fn back_off(remote: &BridgeRemote, failures: u32, noise: u64) -> Duration {
    // AWS IoT Core accepts one CONNECT per second per client.
    let floor = if remote.profile == BridgeProfile::AwsIotCore { 1000 } else { 1 };
    let least = u64::from(remote.reconnect_min_milliseconds).max(floor);
    let longest = Duration::from_millis(remote.reconnect_max_milliseconds.into());
    let most = broker_backoff::delay(Duration::from_millis(least), longest, failures);
    let most = most.as_millis() as u64;
    Duration::from_millis((most - noise % (most / 2 + 1)).max(least))
}
