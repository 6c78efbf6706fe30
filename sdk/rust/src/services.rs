//! Host services. Calling one without its grant returns an error, which the broker also logs.

use std::time::Duration;

use crate::Result;
use crate::host::serve;

/// A service call. A lifetime of 0 seconds means no expiry.
pub(crate) enum Call<'a> {
    Log(i32, &'a str),
    Count(&'a str, i64),
    Gauge(&'a str, i64),
    Setting(&'a str),
    Secret(&'a str),
    Attribute(&'a str),
    SetAttribute(&'a str, &'a [u8]),
    StoreGet(&'a [u8]),
    StoreSet(&'a [u8], &'a [u8], u32),
    StoreAdd(&'a [u8], i64, u32),
    StoreDelete(&'a [u8]),
    Retained(&'a str),
    Publish(&'a Publication),
    Disconnect(&'a str),
    Random(&'a mut [u8]),
}

/// Rounds up, so that a short duration does not become 0.
pub(crate) fn seconds(time: Duration) -> u32 {
    let seconds = time.as_secs().saturating_add((time.subsec_nanos() > 0).into());
    seconds.try_into().unwrap_or(u32::MAX)
}

/// A message published by the extension.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Publication {
    /// The topic, which must be within `allow.publish`.
    pub topic: String,
    /// The payload.
    pub payload: Vec<u8>,
    /// 0, 1 or 2.
    pub qos: u32,
    /// The RETAIN flag.
    pub retain: bool,
    /// The User Properties.
    pub properties: Vec<(String, String)>,
    /// The Content Type; empty for none.
    pub content_type: String,
    /// The Correlation Data; empty for none.
    pub correlation_data: Vec<u8>,
}

impl Publication {
    /// A message with QoS 1.
    pub fn new(topic: impl Into<String>, payload: impl Into<Vec<u8>>) -> Self {
        Self { topic: topic.into(), payload: payload.into(), qos: 1, ..Self::default() }
    }

    /// Publishes the message if the hook succeeds. `start` and `deliver` can't publish.
    pub fn send(&self) -> Result {
        serve(Call::Publish(self)).map(drop)
    }
}

/// Settings, secrets, messages, clients, time and randomness.
pub mod broker {
    use super::{Call, Publication, Result, serve};

    /// One of the extension's `settings`.
    pub fn setting(name: &str) -> Option<String> {
        String::from_utf8(serve(Call::Setting(name)).ok()??).ok()
    }

    /// One key of the extension's Secret.
    pub fn secret(name: &str) -> Option<Vec<u8>> {
        serve(Call::Secret(name)).ok()?
    }

    /// Sends a plain [`Publication`] with QoS 1. Requires `allow.publish`.
    pub fn publish(topic: impl Into<String>, payload: impl Into<Vec<u8>>) -> Result {
        Publication::new(topic, payload).send()
    }

    /// The payload of a topic's retained message. Requires `allow.retained`.
    pub fn retained(topic: &str) -> Result<Option<Vec<u8>>> {
        serve(Call::Retained(topic))
    }

    /// Disconnects a client after the hook succeeds. Requires `allow.disconnect`.
    pub fn disconnect(client_id: &str) -> Result {
        serve(Call::Disconnect(client_id)).map(drop)
    }

    /// The current time in Unix milliseconds.
    pub fn now_ms() -> u64 {
        crate::host::now_ms()
    }

    /// Cryptographically secure random bytes.
    pub fn random<const N: usize>() -> Result<[u8; N]> {
        let mut bytes = [0; N];
        serve(Call::Random(&mut bytes))?;
        Ok(bytes)
    }
}

/// The extension's log. Requires `allow.log`. Limited to 100 lines of 1 KiB per 10 seconds.
pub mod log {
    use super::{Call, serve};

    /// Logs at debug level.
    pub fn debug(text: impl AsRef<str>) {
        let _ = serve(Call::Log(0, text.as_ref()));
    }

    /// Logs at info level.
    pub fn info(text: impl AsRef<str>) {
        let _ = serve(Call::Log(1, text.as_ref()));
    }

    /// Logs at warning level.
    pub fn warning(text: impl AsRef<str>) {
        let _ = serve(Call::Log(2, text.as_ref()));
    }

    /// Logs at error level.
    pub fn error(text: impl AsRef<str>) {
        let _ = serve(Call::Log(3, text.as_ref()));
    }
}

/// Up to 32 metrics, named with letters, digits, `_`, `.` and `-`. Requires `allow.metrics`.
pub mod metrics {
    use super::{Call, serve};

    /// Adds to a counter.
    pub fn count(name: &str, amount: i64) {
        let _ = serve(Call::Count(name, amount));
    }

    /// Sets a gauge.
    pub fn gauge(name: &str, value: i64) {
        let _ = serve(Call::Gauge(name, value));
    }
}

/// A per-broker, in-memory key-value store. It survives extension updates, but not restarts.
///
/// Requires a store size in `allow`. A value with the lifetime `None` never expires.
pub mod store {
    use super::{Call, Duration, Result, seconds, serve};

    fn ending(lifetime: Option<Duration>) -> u32 {
        lifetime.map_or(0, |lifetime| seconds(lifetime).max(1))
    }

    /// The value of a key.
    pub fn get(key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        serve(Call::StoreGet(key.as_ref()))
    }

    /// Replaces the value of a key.
    pub fn set(
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        lifetime: Option<Duration>,
    ) -> Result {
        serve(Call::StoreSet(key.as_ref(), value.as_ref(), ending(lifetime))).map(drop)
    }

    /// Atomically adds to a counter and returns the sum. The lifetime applies only to a new
    /// counter, so it counts in fixed time windows.
    pub fn add(key: impl AsRef<[u8]>, amount: i64, lifetime: Option<Duration>) -> Result<i64> {
        let sum = serve(Call::StoreAdd(key.as_ref(), amount, ending(lifetime)))?;
        Ok(i64::from_le_bytes(sum.unwrap_or_default()[..].try_into()?))
    }

    /// Removes a key, if it exists.
    pub fn delete(key: impl AsRef<[u8]>) -> Result {
        serve(Call::StoreDelete(key.as_ref())).map(drop)
    }
}

/// HTTP requests to the servers in `allow.http`. A request pauses only the hook's own connection.
pub mod http {
    use super::Result;

    /// Creates a GET request.
    pub fn get(url: impl Into<String>) -> Request {
        Request::new("GET", url)
    }

    /// Creates a POST request.
    pub fn post(url: impl Into<String>, body: impl Into<Vec<u8>>) -> Request {
        Request { body: body.into(), ..Request::new("POST", url) }
    }

    /// Percent-encodes untrusted text as a URL path segment or query value. The caller must reject
    /// `.` and `..`.
    pub fn encode(text: &str) -> String {
        let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        text.bytes().map(encoded).collect()
    }

    /// A request.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[must_use = "a request does nothing until it is sent"]
    pub struct Request {
        /// The method, such as `GET`.
        pub method: String,
        /// The URL, starting with `https://` or `http://`.
        pub url: String,
        /// Names and values. The broker sets `Host` and `Content-Length`.
        pub headers: Vec<(String, String)>,
        /// Up to 1 MiB.
        pub body: Vec<u8>,
    }

    impl Request {
        /// A request without headers and body.
        pub fn new(method: &str, url: impl Into<String>) -> Self {
            Self { method: method.into(), url: url.into(), headers: Vec::new(), body: Vec::new() }
        }

        /// Adds a header.
        pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
            self.headers.push((name.into(), value.into()));
            self
        }

        /// Sends the request and waits for the response. A 404 or 500 status is not an `Err`.
        pub fn send(&self) -> Result<Response> {
            crate::host::fetch(self)
        }
    }

    /// An HTTP response.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Response {
        /// The status code, such as 200.
        pub status: u16,
        /// Names and values.
        pub headers: Vec<(String, String)>,
        /// Up to 1 MiB.
        pub body: Vec<u8>,
    }

    impl Response {
        /// A response without headers, for a test.
        pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
            Self { status, headers: Vec::new(), body: body.into() }
        }

        /// The first header of this name.
        pub fn header(&self, name: &str) -> Option<&str> {
            let found = self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.as_str())
        }

        /// The body as text.
        pub fn text(&self) -> Result<&str, std::str::Utf8Error> {
            std::str::from_utf8(&self.body)
        }
    }
}
