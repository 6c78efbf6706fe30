//! A mock broker for unit tests: create an event, call your hook, and inspect the results.
//!
//! ```
//! use dunlin_extension::testing::{Broker, Sample};
//! use dunlin_extension::{Publish, Result, Verdict, broker};
//!
//! fn publish(message: &mut Publish) -> Result<Verdict> {
//!     let topic = broker::setting("copy").ok_or("the setting copy is missing")?;
//!     broker::publish(topic, message.username().unwrap_or("nobody"))?;
//!     Ok(Verdict::Pass)
//! }
//!
//! let broker = Broker::new().setting("copy", "seen");
//! let mut message = Publish::new("plant/7", "21.5").with_username("pump-7");
//! assert_eq!(publish(&mut message).unwrap(), Verdict::Pass);
//! assert_eq!(broker.published()[0].payload, b"pump-7");
//! ```
//!
//! The mock grants every service, and has no limits. `kubectl mqtt extension test` enforces both.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::events::{Field, Number, Wraps, items, push_item};
use crate::http::{Request, Response};
use crate::services::Call;
use crate::*;

/// The fields of a test event.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Fields {
    bytes: BTreeMap<Field, Vec<u8>>,
    numbers: BTreeMap<Number, u32>,
}

impl Fields {
    pub(crate) unsafe fn of_call() -> Self {
        Self::default()
    }

    pub(crate) fn get(&self, field: Field) -> Option<&[u8]> {
        self.bytes.get(&field).map(Vec::as_slice)
    }

    pub(crate) fn set(&mut self, field: Field, value: Option<&[u8]>) {
        self.bytes.remove(&field);
        self.bytes.extend(value.map(|value| (field, value.to_vec())));
    }

    pub(crate) fn append(&mut self, field: Field, item: &str) {
        push_item(self.bytes.entry(field).or_default(), item);
    }

    pub(crate) fn number(&self, number: Number) -> Option<u32> {
        self.numbers.get(&number).copied()
    }

    pub(crate) fn set_number(&mut self, number: Number, value: Option<u32>) {
        self.numbers.remove(&number);
        self.numbers.extend(value.map(|value| (number, value)));
    }
}

fn with<E: Wraps>(mut event: E, field: Field, value: impl AsRef<[u8]>) -> E {
    event.fields().set(field, Some(value.as_ref()));
    event
}

fn with_number<E: Wraps>(mut event: E, number: Number, value: impl Into<u32>) -> E {
    event.fields().set_number(number, Some(value.into()));
    event
}

/// An event of the anonymous client `test`, which speaks MQTT 5.0.
fn sample<E: Wraps>() -> E {
    let event = with(E::wrap(Fields::default()), Field::Broker, "test");
    with_number(with(event, Field::ClientId, "test"), Number::Protocol, 5_u8)
}

macro_rules! builders {
    ($($name:ident($type:ty) = $how:ident($what:expr);)*) => {$(
        #[doc = concat!("Sets the field `", stringify!($what), "`.")]
        #[must_use]
        fn $name(self, value: $type) -> Self {
            $how(self, $what, value)
        }
    )*};
}

/// Sets the fields of an event that a hook can only read. Its own setters do the rest.
pub trait Sample: Wraps + Sized {
    builders! {
        with_client_id(&str) = with(Field::ClientId);
        with_username(&str) = with(Field::Username);
        with_address(&str) = with(Field::Address);
        with_listener(&str) = with(Field::Listener);
        with_certificate(&str) = with(Field::Certificate);
        with_method(&str) = with(Field::Method);
        with_password(impl AsRef<[u8]>) = with(Field::Password);
        with_protocol(u32) = with_number(Number::Protocol);
        with_qos(u32) = with_number(Number::Qos);
        with_retain(bool) = with_number(Number::Retain);
        with_clean_start(bool) = with_number(Number::CleanStart);
        with_keep_alive(u32) = with_number(Number::KeepAlive);
    }

    /// Adds a group of the user.
    #[must_use]
    fn with_group(mut self, group: &str) -> Self {
        self.fields().append(Field::Groups, group);
        self
    }

    /// The groups that `authenticate` has set.
    fn given_groups(&self) -> Vec<&str> {
        items(self.view().get(Field::Groups).unwrap_or_default()).collect()
    }

    /// The Authentication Data that `authenticate` has set.
    fn given_reply(&self) -> Option<&[u8]> {
        self.view().get(Field::Reply)
    }

    /// The lifetime that `authenticate` or `authorise` has set.
    fn given_lifetime(&self) -> Option<Duration> {
        self.view().number(Number::Lifetime).map(|seconds| Duration::from_secs(seconds.into()))
    }
}

macro_rules! samples {
    ($($event:ident($($name:ident: $type:ty => $field:ident),*);)*) => {$(
        impl $event {
            /// An event for a test. [`Sample`] sets further fields.
            #[allow(clippy::new_without_default)]
            pub fn new($($name: $type),*) -> Self {
                let event = sample();
                $(let event = with(event, Field::$field, $name);)*
                event
            }
        }

        impl Sample for $event {}
    )*};
}

samples! {
    Start();
    Connect(client_id: &str => ClientId);
    Authenticate(username: &str => Username, password: impl AsRef<[u8]> => Password);
    Subscribe(filter: &str => Topic);
    Unsubscribe(filter: &str => Topic);
    Publish(topic: &str => Topic, payload: impl AsRef<[u8]> => Payload);
    Deliver(topic: &str => Topic, payload: impl AsRef<[u8]> => Payload);
    Disconnect(reason: &str => Reason);
    Event(topic: &str => Topic, json: &str => Payload);
}

impl Authorise {
    /// An event for a test. [`Sample`] sets further fields.
    pub fn new(action: Action, topic: &str) -> Self {
        with_number(with(sample(), Field::Topic, topic), Number::Action, action as u32)
    }
}

impl Sample for Authorise {}

impl Timer {
    /// An event for a test.
    pub fn new(is_leader: bool) -> Self {
        with_number(sample(), Number::Leader, is_leader)
    }
}

#[derive(Default)]
struct State {
    now_ms: u64,
    settings: BTreeMap<String, Vec<u8>>,
    secrets: BTreeMap<String, Vec<u8>>,
    retained: BTreeMap<String, Vec<u8>>,
    attributes: BTreeMap<String, Vec<u8>>,
    /// Each value with its expiry time.
    store: BTreeMap<Vec<u8>, (Vec<u8>, u64)>,
    answers: Vec<(String, Response)>,
    requests: Vec<Request>,
    published: Vec<Publication>,
    disconnected: Vec<String>,
    log: Vec<String>,
    metrics: BTreeMap<String, i64>,
    random: u8,
}

thread_local!(static STATE: RefCell<State> = RefCell::default());

/// This thread's mock broker. All its events share one connection's attributes.
#[derive(Debug)]
pub struct Broker(());

impl Broker {
    /// Resets all state, and sets the clock to 0.
    #[allow(clippy::new_without_default)]
    pub fn new() -> Self {
        STATE.take();
        Self(())
    }

    /// Gives the extension a setting.
    pub fn setting(self, name: &str, value: &str) -> Self {
        STATE.with_borrow_mut(|state| state.settings.insert(name.into(), value.into()));
        self
    }

    /// Gives the extension a secret.
    pub fn secret(self, name: &str, value: impl Into<Vec<u8>>) -> Self {
        STATE.with_borrow_mut(|state| state.secrets.insert(name.into(), value.into()));
        self
    }

    /// Retains a message.
    pub fn retained(self, topic: &str, payload: impl Into<Vec<u8>>) -> Self {
        STATE.with_borrow_mut(|state| state.retained.insert(topic.into(), payload.into()));
        self
    }

    /// Sets the response for a URL prefix. The last match wins, and unmatched requests fail.
    pub fn http(self, url: &str, response: Response) -> Self {
        STATE.with_borrow_mut(|state| state.answers.push((url.into(), response)));
        self
    }

    /// Advances the clock.
    pub fn advance(&self, time: Duration) {
        STATE.with_borrow_mut(|state| state.now_ms += time.as_millis() as u64);
    }

    /// The messages that the extension has published.
    pub fn published(&self) -> Vec<Publication> {
        STATE.with_borrow(|state| state.published.clone())
    }

    /// The clients that it has disconnected.
    pub fn disconnected(&self) -> Vec<String> {
        STATE.with_borrow(|state| state.disconnected.clone())
    }

    /// The extension's HTTP requests.
    pub fn requests(&self) -> Vec<Request> {
        STATE.with_borrow(|state| state.requests.clone())
    }

    /// The extension's log lines, such as `info: hello`.
    pub fn log(&self) -> Vec<String> {
        STATE.with_borrow(|state| state.log.clone())
    }

    /// The value of one of the extension's metrics.
    pub fn metric(&self, name: &str) -> Option<i64> {
        STATE.with_borrow(|state| state.metrics.get(name).copied())
    }
}

impl State {
    fn serve(&mut self, call: Call<'_>) -> Result<Option<Vec<u8>>> {
        let now = self.now_ms;
        let end = |seconds| if seconds == 0 { u64::MAX } else { now + u64::from(seconds) * 1000 };
        self.store.retain(|_, (_, end)| *end > now);
        match call {
            Call::Setting(name) => return Ok(self.settings.get(name).cloned()),
            Call::Secret(name) => return Ok(self.secrets.get(name).cloned()),
            Call::Attribute(name) => return Ok(self.attributes.get(name).cloned()),
            Call::Retained(topic) => return Ok(self.retained.get(topic).cloned()),
            Call::StoreGet(key) => return Ok(self.store.get(key).map(|(value, _)| value.clone())),
            Call::StoreAdd(key, amount, seconds) => {
                let (value, _) = self.store.entry(key.into()).or_insert((vec![0; 8], end(seconds)));
                let old = value[..].try_into();
                let old = old.map_err(|_| "the key's value is not an eight-byte integer")?;
                *value = i64::from_le_bytes(old).saturating_add(amount).to_le_bytes().into();
                return Ok(Some(value.clone()));
            }
            Call::StoreSet(key, value, seconds) => {
                self.store.insert(key.into(), (value.into(), end(seconds)));
            }
            Call::StoreDelete(key) => _ = self.store.remove(key),
            Call::SetAttribute(name, []) => _ = self.attributes.remove(name),
            Call::SetAttribute(name, value) => {
                _ = self.attributes.insert(name.into(), value.into())
            }
            Call::Log(level, text) => {
                let level = ["debug", "info", "warning", "error"][level as usize];
                self.log.push(format!("{level}: {text}"));
            }
            Call::Count(name, amount) => {
                let value = self.metrics.entry(name.into()).or_default();
                *value = value.saturating_add(amount);
            }
            Call::Gauge(name, value) => _ = self.metrics.insert(name.into(), value),
            Call::Publish(Publication { topic, qos, .. })
                if topic.is_empty() || topic.contains(['+', '#']) || *qos > 2 =>
            {
                return Err(format!("nobody can publish to {topic:?} with QoS {qos}").into());
            }
            Call::Publish(message) => self.published.push(message.clone()),
            Call::Disconnect(client_id) => self.disconnected.push(client_id.into()),
            Call::Random(bytes) => bytes.fill_with(|| {
                self.random = self.random.wrapping_mul(77).wrapping_add(41);
                self.random
            }),
        }
        Ok(Some(Vec::new()))
    }
}

pub(crate) fn serve(call: Call<'_>) -> Result<Option<Vec<u8>>> {
    STATE.with_borrow_mut(|state| state.serve(call))
}

pub(crate) fn fetch(request: &Request) -> Result<Response> {
    STATE.with_borrow_mut(|state| {
        state.requests.push(request.clone());
        let answer = state.answers.iter().rfind(|(url, _)| request.url.starts_with(url));
        let missing = || format!("nothing answers {}: use Broker::http", request.url);
        Ok(answer.ok_or_else(missing)?.1.clone())
    })
}

pub(crate) fn now_ms() -> u64 {
    STATE.with_borrow(|state| state.now_ms)
}
