//! Sink drivers, which write batches of rule output to external systems.
//!
//! A [`Sink`] returns an outcome per item. The caller handles queues, backoff and dead letters. To
//! add a sink type, implement `Driver`.
//!
//! Within a driver, `Failure::Source` maps to [`Fault::Unavailable`] and `Failure::User` to
//! [`Fault::Setup`]. Both block the queue, so message content must not cause them. A response that
//! a driver cannot classify is returned as [`AmbiguousError`], which the caller resolves by probing.

// A build without some drivers leaves parts of the shared code unused.
#![cfg_attr(
    not(all(
        feature = "postgresql",
        feature = "mysql",
        feature = "redis",
        feature = "kafka",
        feature = "webhook"
    )),
    allow(unused)
)]

/// Extracts the given request variant from each item. Returns an error on any other variant.
macro_rules! requests {
    ($items:expr, $kind:ident) => {
        $items
            .iter()
            .map(|item| match item.request {
                broker_integration_spec::Request::$kind(request) => Ok(request),
                _ => Err(Failure::User("the action does not match the sink type".into())),
            })
            .collect::<Result<Vec<_>>>()?
    };
}

mod bisect;
#[cfg(feature = "webhook")]
mod http_lines;
#[cfg(feature = "kafka")]
mod kafka;
mod outcome;
#[cfg(feature = "redis")]
mod redis;
mod sql;
#[cfg(feature = "webhook")]
mod webhook;

use std::time::Duration;

use broker_config::{SinkKind, SinkSpec, SinkTarget, TlsMode};
use broker_remote::{Failure, Pool, Protocol};
use futures::future::BoxFuture;

pub use outcome::{AmbiguousError, Fault, Item, Outcome};

type Result<T, E = Failure> = std::result::Result<T, E>;

/// Error fragments that suggest the server does not support TLS.
const SIGNS_OF_NO_TLS: [&str; 4] =
    ["not support TLS", "asked for SSL", "handshake eof", "no response within"];

/// The implementation of one sink type. [`Sink`] documents the methods.
trait Driver: Send + Sync {
    fn probe<'a>(&'a self, statements: &'a [&str]) -> BoxFuture<'a, Result<()>>;

    fn write<'a>(
        &'a self,
        items: &'a [Item<'_>],
        ordered: bool,
    ) -> BoxFuture<'a, Result<Vec<Outcome>>>;
}

/// The connections to one target. They live on the Tokio runtime that opens them.
pub struct Sink {
    driver: Box<dyn Driver>,
    has_tls: bool,
}

impl Sink {
    /// Creates the sink without I/O. Fails if the build lacks the driver or the URL is malformed.
    pub fn new(spec: &SinkSpec) -> Result<Self, Fault> {
        let driver: Box<dyn Driver> = match spec.target() {
            #[cfg(feature = "postgresql")]
            Some(SinkTarget::Postgresql(config)) => {
                let server =
                    sql::postgresql::Server { config: config.clone(), timeout: timeout(spec) };
                Box::new(sql::Sql(Link::new(server, spec)))
            }
            #[cfg(feature = "mysql")]
            Some(SinkTarget::Mysql(config)) => {
                let server = sql::mysql::Server { config: config.clone(), timeout: timeout(spec) };
                Box::new(sql::Sql(Link::new(server, spec)))
            }
            #[cfg(feature = "redis")]
            Some(SinkTarget::Redis(config)) => Box::new(redis::Redis::new(config, spec)),
            #[cfg(feature = "kafka")]
            Some(SinkTarget::Kafka(config)) => {
                Box::new(kafka::Kafka::new(config, timeout(spec), spec.connections_max))
            }
            #[cfg(feature = "webhook")]
            Some(SinkTarget::Http(config)) => Box::new(webhook::Webhook::new(config, spec)?),
            _ => return Err(no_driver(spec.kind())),
        };
        let tls = match spec.target() {
            Some(SinkTarget::Postgresql(config) | SinkTarget::Mysql(config)) => Some(&config.tls),
            Some(SinkTarget::Redis(config)) => Some(&config.tls),
            Some(SinkTarget::Kafka(config)) => Some(&config.tls),
            // The URL scheme selects TLS.
            Some(SinkTarget::Http(_)) | None => None,
        };
        Ok(Self { driver, has_tls: tls.is_some_and(|tls| tls.mode != TlsMode::Disable) })
    }

    /// Checks that the target responds. An SQL server also validates the tables, columns and
    /// privileges that `statements` need, without running them.
    pub async fn probe(&self, statements: &[&str]) -> Result<(), Fault> {
        self.driver.probe(statements).await.map_err(|mut failure| {
            if let Failure::Source(text) = &mut failure
                && self.has_tls
                && SIGNS_OF_NO_TLS.iter().any(|sign| text.contains(sign))
            {
                text.push_str("; if the server has no TLS, disable it in the sink's tls.mode");
            }
            failure.into()
        })
    }

    /// Writes the items of one action, and returns their outcomes in the same order.
    ///
    /// Each request has the sink's time-out. With `ordered`, the caller writes one batch at a time,
    /// and repeats the items that are not settled before any later one.
    pub async fn write(&self, items: &[Item<'_>], ordered: bool) -> Vec<Outcome> {
        if items.is_empty() {
            return Vec::new();
        }
        self.driver
            .write(items, ordered)
            .await
            .unwrap_or_else(|failure| vec![failure.into(); items.len()])
    }
}

fn no_driver(kind: Option<SinkKind>) -> Fault {
    let feature = match kind {
        None => return Fault::Setup("a sink must have exactly one target".into()),
        Some(SinkKind::Http) => "webhook",
        Some(kind) => kind.name(),
    };
    Fault::Setup(format!("build the broker with the Cargo feature {feature}").into())
}

fn timeout(spec: &SinkSpec) -> Duration {
    Duration::from_millis(spec.timeout_milliseconds.into())
}

/// A pool with the limits of a sink.
struct Link<P: Protocol> {
    pool: Pool<P>,
    timeout: Duration,
}

impl<P: Protocol> Link<P> {
    fn new(protocol: P, spec: &SinkSpec) -> Self {
        Self { pool: Pool::new(protocol, Some(spec.connections_max)), timeout: timeout(spec) }
    }

    async fn send(&self, request: P::Request) -> Result<P::Reply> {
        self.pool.send_within(self.timeout, &request).await
    }
}
