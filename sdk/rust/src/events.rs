//! The event types passed to hooks, with their getters and setters. Fields are read lazily.

use std::ops::Deref;
use std::time::Duration;

use crate::Result;
use crate::host::{Fields, serve};
use crate::services::{Call, seconds};

/// The ABI's byte fields, in ABI order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    Topic,
    Payload,
    Properties,
    ContentType,
    ResponseTopic,
    CorrelationData,
    ClientId,
    Username,
    Address,
    Listener,
    Certificate,
    Password,
    Method,
    Reply,
    State,
    Groups,
    Reason,
    Broker,
}

/// The ABI's numeric fields, in ABI order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Number {
    Qos,
    Retain,
    Expiry,
    PayloadFormat,
    Protocol,
    CleanStart,
    KeepAlive,
    Action,
    Code,
    Lifetime,
    Leader = 11,
}

/// An event is a view of the call's fields.
pub trait Wraps {
    fn wrap(fields: Fields) -> Self;
    fn view(&self) -> &Fields;
    fn fields(&mut self) -> &mut Fields;
}

impl Wraps for Fields {
    #[inline(always)]
    fn wrap(fields: Fields) -> Self {
        fields
    }

    #[inline(always)]
    fn view(&self) -> &Fields {
        self
    }

    #[inline(always)]
    fn fields(&mut self) -> &mut Fields {
        self
    }
}

impl Fields {
    #[inline(always)]
    pub(crate) fn string(&self, field: Field) -> Option<&str> {
        // SAFETY: the broker has checked these fields, and their setters take only text.
        self.get(field).map(|bytes| unsafe { std::str::from_utf8_unchecked(bytes) })
    }

    pub(crate) fn is(&self, number: Number) -> bool {
        self.number(number).is_some_and(|value| value > 0)
    }
}

/// Iterates over a list of length-prefixed strings.
pub(crate) fn items(mut list: &[u8]) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (length, rest) = list.split_first_chunk()?;
        let item;
        (item, list) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        std::str::from_utf8(item).ok()
    })
}

pub(crate) fn pairs(list: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    let mut items = items(list);
    std::iter::from_fn(move || Some((items.next()?, items.next()?)))
}

pub(crate) fn push_item(list: &mut Vec<u8>, item: &str) {
    list.extend_from_slice(&(item.len() as u32).to_le_bytes());
    list.extend_from_slice(item.as_bytes());
}

/// `Outer(Inner)` has the methods of `Inner` too.
macro_rules! events {
    ($($(#[$doc:meta])* $name:ident($inner:ident) $(: $deref:ident)?;)*) => {$(
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name($inner);

        impl Wraps for $name {
            #[inline(always)]
            fn wrap(fields: Fields) -> Self {
                Self($inner::wrap(fields))
            }

            #[inline(always)]
            fn view(&self) -> &Fields {
                self.0.view()
            }

            #[inline(always)]
            fn fields(&mut self) -> &mut Fields {
                self.0.fields()
            }
        }

        $(impl $deref for $name {
            type Target = $inner;

            #[inline(always)]
            fn deref(&self) -> &$inner {
                &self.0
            }
        })?
    )*};
}

events! {
    /// The client of an event. Rule, bridge and will messages have no connection.
    Client(Fields);
    /// A new instance is starting. A failure here prevents a new version from becoming active.
    Start(Fields);
    /// A client has authenticated, and CONNACK has not been sent yet.
    Connect(Client): Deref;
    /// A login matches no built-in user and no identity provider. Requires `allow.logins`.
    Authenticate(Client): Deref;
    /// A user authenticated by this extension accesses a topic that no ACL rule covers.
    Authorise(Client): Deref;
    /// A client subscribes to one topic filter. ACLs are checked afterwards.
    Subscribe(Client): Deref;
    /// A client unsubscribes from one topic filter.
    Unsubscribe(Client): Deref;
    /// An incoming message has passed ACL checks and schema validation.
    Publish(Client): Deref;
    /// A message is about to be delivered. The client fields describe the receiver.
    Deliver(Client): Deref;
    /// A connection has closed.
    Disconnect(Client): Deref;
    /// The timer interval has elapsed. Every broker calls this hook.
    Timer(Fields);
    /// One of the configured `events` has occurred. One broker calls this hook, at least once.
    Event(Fields);
}

/// Defines field getters. `or` specifies the default for an absent field.
macro_rules! getters {
    ($($(#[$doc:meta])* $name:ident -> $type:ty = $how:ident($what:expr) $(or $absent:expr)?;)*) => {$(
        $(#[$doc])*
        #[inline(always)]
        pub fn $name(&self) -> $type {
            self.view().$how($what)$(.unwrap_or($absent))?
        }
    )*};
}

/// Defines field setters.
macro_rules! setters {
    ($($(#[$doc:meta])* $name:ident($type:ty) = $field:ident;)*) => {$(
        $(#[$doc])*
        #[inline]
        pub fn $name(&mut self, value: impl AsRef<$type>) {
            self.fields().set(Field::$field, Some(AsRef::<[u8]>::as_ref(value.as_ref())));
        }
    )*};
}

pub(crate) use {getters, setters};

impl Client {
    getters! {
        /// The Client Identifier.
        client_id -> &str = string(Field::ClientId) or "";
        /// The username; `None` for an anonymous client.
        username -> Option<&str> = string(Field::Username);
        /// The client's address and port.
        address -> Option<&str> = string(Field::Address);
        /// The listener's name.
        listener -> Option<&str> = string(Field::Listener);
        /// The name in the client's verified certificate.
        certificate -> Option<&str> = string(Field::Certificate);
        /// The protocol level: 3 for MQTT 3.1, 4 for 3.1.1, and 5.
        protocol -> Option<u32> = number(Number::Protocol);
    }

    /// An attribute of the connection. All extensions with `allow.attributes` share them.
    pub fn attribute(&self, name: &str) -> Result<Option<Vec<u8>>> {
        serve(Call::Attribute(name))
    }

    /// Stores a value until the connection closes, up to 4 KiB in total. An empty value removes it.
    pub fn set_attribute(&self, name: &str, value: impl AsRef<[u8]>) -> Result {
        serve(Call::SetAttribute(name, value.as_ref())).map(drop)
    }
}

impl Start {
    getters! {
        /// The broker's name.
        broker -> &str = string(Field::Broker) or "";
    }
}

impl Connect {
    getters! {
        /// The Clean Start flag.
        clean_start -> bool = is(Number::CleanStart);
        /// The Keep Alive in seconds; 0 if there is none.
        keep_alive -> u32 = number(Number::KeepAlive) or 0;
    }
}

impl Authenticate {
    getters! {
        /// The password. With a [`Self::method`], the Authentication Data.
        password -> Option<&[u8]> = get(Field::Password);
        /// The Authentication Method for enhanced authentication.
        method -> Option<&str> = string(Field::Method);
        /// The value that the previous step of the exchange passed to [`Self::set_state`].
        state -> Option<&[u8]> = get(Field::State);
    }

    setters! {
        /// Overrides the username that the client supplied.
        set_username(str) = Username;
        /// Sets the Authentication Data to send to the client.
        set_reply([u8]) = Reply;
        /// Stores a value for the next step of the exchange. It is not sent to the client.
        set_state([u8]) = State;
    }

    /// Adds the user to a group, which an MqttAcl can reference.
    pub fn add_group(&mut self, group: &str) {
        self.fields().append(Field::Groups, group);
    }

    /// Sets how long the login remains valid.
    pub fn set_lifetime(&mut self, lifetime: Duration) {
        self.fields().set_number(Number::Lifetime, Some(seconds(lifetime)));
    }
}

/// The topic operation to authorise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Publishing to the topic.
    Publish,
    /// Receiving a message on the topic.
    Receive,
    /// Subscribing to the topic filter.
    Subscribe,
}

impl Authorise {
    getters! {
        /// The topic, or the topic filter of a subscription.
        topic -> &str = string(Field::Topic) or "";
    }

    /// The requested operation.
    pub fn action(&self) -> Action {
        match self.view().number(Number::Action) {
            Some(0) => Action::Publish,
            Some(1) => Action::Receive,
            _ => Action::Subscribe,
        }
    }

    /// The groups assigned to the user at login.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        items(self.view().get(Field::Groups).unwrap_or_default())
    }

    /// Sets how long the broker caches the decision. The default is 60 seconds.
    pub fn set_lifetime(&mut self, lifetime: Duration) {
        self.fields().set_number(Number::Lifetime, Some(seconds(lifetime)));
    }
}

impl Subscribe {
    getters! {
        /// The topic filter as the client sent it, including any `$share/GROUP/`. For a shared
        /// subscription, the hook is then called again without that prefix.
        filter -> &str = string(Field::Topic) or "";
        /// The maximum QoS that the client requested.
        qos -> u32 = number(Number::Qos) or 0;
    }

    setters! {
        /// Subscribes to this filter instead. Make the same change in `unsubscribe`.
        set_filter(str) = Topic;
    }

    /// Grants at most this QoS.
    pub fn limit_qos(&mut self, qos: u32) {
        let qos = qos.min(self.qos());
        self.fields().set_number(Number::Qos, Some(qos));
    }
}

impl Unsubscribe {
    getters! {
        /// The topic filter as the client sent it.
        filter -> &str = string(Field::Topic) or "";
    }

    setters! {
        /// Unsubscribes from this filter instead.
        set_filter(str) = Topic;
    }
}

impl Disconnect {
    getters! {
        /// The disconnect reason, as reported in `$events/client_disconnected`.
        reason -> &str = string(Field::Reason) or "";
    }
}

impl Timer {
    getters! {
        /// The broker's name.
        broker -> &str = string(Field::Broker) or "";
        /// Whether this broker is the Raft leader. Use it for work that only one broker should do.
        is_leader -> bool = is(Number::Leader);
    }
}

impl Event {
    getters! {
        /// The event's topic, such as `$events/client_connected`.
        topic -> &str = string(Field::Topic) or "";
        /// The event's fields, as a JSON object.
        json -> &str = string(Field::Payload) or "";
    }
}
