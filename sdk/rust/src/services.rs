//! The services. One that lacks its grant gives an error, which the broker also writes to the log.

use std::time::Duration;

use crate::Result;
use crate::host::serve;

/// A call of a service. A lifetime of 0 seconds has no end.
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

/// Rounded up, so that a short time does not become none.
pub(crate) fn seconds(time: Duration) -> u32 {
    let seconds = time.as_secs().saturating_add((time.subsec_nanos() > 0).into());
    seconds.try_into().unwrap_or(u32::MAX)
}

/// A message of the extension's own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Publication {
    /// It must be within `allow.publish`.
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

    /// Publishes it when the hook has ended without a failure. `start` and `deliver` can't publish.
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

    /// Sends a plain [`Publication`] with QoS 1. It needs `allow.publish`.
    pub fn publish(topic: impl Into<String>, payload: impl Into<Vec<u8>>) -> Result {
        Publication::new(topic, payload).send()
    }

    /// The payload of a topic's retained message. It needs `allow.retained`.
    pub fn retained(topic: &str) -> Result<Option<Vec<u8>>> {
        serve(Call::Retained(topic))
    }

    /// Ends a client's connection when the hook has ended without a failure. It needs `allow.disconnect`.
    pub fn disconnect(client_id: &str) -> Result {
        serve(Call::Disconnect(client_id)).map(drop)
    }

    /// The present time in Unix milliseconds.
    pub fn now_ms() -> u64 {
        crate::host::now_ms()
    }

    /// Random bytes, which are good for keys.
    pub fn random<const N: usize>() -> Result<[u8; N]> {
        let mut bytes = [0; N];
        serve(Call::Random(&mut bytes))?;
        Ok(bytes)
    }
}

/// The extension's log. It needs `allow.log`, and takes 100 lines of 1 KiB in 10 seconds.
pub mod log {
    use super::{Call, serve};

    /// A line for the extension's author.
    pub fn debug(text: impl AsRef<str>) {
        let _ = serve(Call::Log(0, text.as_ref()));
    }

    /// An ordinary line.
    pub fn info(text: impl AsRef<str>) {
        let _ = serve(Call::Log(1, text.as_ref()));
    }

    /// Something is odd.
    pub fn warning(text: impl AsRef<str>) {
        let _ = serve(Call::Log(2, text.as_ref()));
    }

    /// Something has failed.
    pub fn error(text: impl AsRef<str>) {
        let _ = serve(Call::Log(3, text.as_ref()));
    }
}

/// Up to 32 numbers, whose names have letters, digits, `_`, `.` and `-`. They need `allow.metrics`.
pub mod metrics {
    use super::{Call, serve};

    /// Adds to a number.
    pub fn count(name: &str, amount: i64) {
        let _ = serve(Call::Count(name, amount));
    }

    /// Sets a number.
    pub fn gauge(name: &str, value: i64) {
        let _ = serve(Call::Gauge(name, value));
    }
}

/// Keys and values in one broker's memory. They outlive a version, but not the broker's process.
///
/// The store needs a size in `allow`. A value with the lifetime `None` stays until it is deleted.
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

    /// Adds to a counter in one step, and gives the sum. Only a new counter gets the lifetime, so it
    /// counts in windows of time.
    pub fn add(key: impl AsRef<[u8]>, amount: i64, lifetime: Option<Duration>) -> Result<i64> {
        let sum = serve(Call::StoreAdd(key.as_ref(), amount, ending(lifetime)))?;
        Ok(i64::from_le_bytes(sum.unwrap_or_default()[..].try_into()?))
    }

    /// Removes a key, if it is there.
    pub fn delete(key: impl AsRef<[u8]>) -> Result {
        serve(Call::StoreDelete(key.as_ref())).map(drop)
    }
}

/// Requests to the servers of `allow.http`. Only the hook's own connection waits for the answer.
pub mod http {
    use super::Result;

    /// Begins a GET.
    pub fn get(url: impl Into<String>) -> Request {
        Request::new("GET", url)
    }

    /// Begins a POST.
    pub fn post(url: impl Into<String>, body: impl Into<Vec<u8>>) -> Request {
        Request { body: body.into(), ..Request::new("POST", url) }
    }

    /// Makes a client's text harmless as one part of a URL's path or query. Refuse `.` and `..` yourself.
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
        /// Such as `GET`.
        pub method: String,
        /// It begins with `https://` or `http://`.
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

        /// Waits for the response. A status such as 404 or 500 is no error.
        pub fn send(&self) -> Result<Response> {
            crate::host::fetch(self)
        }
    }

    /// A server's answer.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Response {
        /// Such as 200.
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
