//! What each hook is told, and what it may change. A field costs nothing until it is read.

use std::ops::Deref;
use std::time::Duration;

use crate::Result;
use crate::host::{Fields, serve};
use crate::services::{Call, seconds};

/// The fields of the ABI, in its order.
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

/// The numbers of the ABI, in its order.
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

/// The texts of a list, where each has its length before it.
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
    /// The client of an event. A message of a rule, a bridge or a will has no connection.
    Client(Fields);
    /// A new instance begins. A failure here keeps a new version from taking over.
    Start(Fields);
    /// A client has proved itself, and has no CONNACK yet.
    Connect(Client): Deref;
    /// A client wants in whom no record and no source of identity knows. It needs `allow.logins`.
    Authenticate(Client): Deref;
    /// A user whom this extension has let in uses a topic that no rule decides.
    Authorise(Client): Deref;
    /// A client asks for one topic filter. Its rights are checked afterwards.
    Subscribe(Client): Deref;
    /// A client gives one topic filter up.
    Unsubscribe(Client): Deref;
    /// A message enters, and has passed rights and schemas.
    Publish(Client): Deref;
    /// A message leaves for one client. The client's fields are the receiver's.
    Deliver(Client): Deref;
    /// A connection has ended.
    Disconnect(Client): Deref;
    /// The interval has passed. Every broker calls this.
    Timer(Fields);
    /// One of the `events` has happened. One broker calls this, at least once.
    Event(Fields);
}

/// Methods that read a field. `or` gives the value of an absent one.
macro_rules! getters {
    ($($(#[$doc:meta])* $name:ident -> $type:ty = $how:ident($what:expr) $(or $absent:expr)?;)*) => {$(
        $(#[$doc])*
        #[inline(always)]
        pub fn $name(&self) -> $type {
            self.view().$how($what)$(.unwrap_or($absent))?
        }
    )*};
}

/// Methods that replace a field.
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
        /// The user's name; `None` for an anonymous client.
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

    /// Keeps a value until the connection ends. An empty one removes it. All have 4 KiB together.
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
        /// The flag Clean Start.
        clean_start -> bool = is(Number::CleanStart);
        /// The Keep Alive in seconds; 0 if there is none.
        keep_alive -> u32 = number(Number::KeepAlive) or 0;
    }
}

impl Authenticate {
    getters! {
        /// The password. With a [`Self::method`], the Authentication Data.
        password -> Option<&[u8]> = get(Field::Password);
        /// The Authentication Method of an exchange of AUTH packets.
        method -> Option<&str> = string(Field::Method);
        /// What the exchange's last step has given to [`Self::set_state`].
        state -> Option<&[u8]> = get(Field::State);
    }

    setters! {
        /// Lets the client in under this name, and not under the one that it gave.
        set_username(str) = Username;
        /// The Authentication Data for the client.
        set_reply([u8]) = Reply;
        /// Keeps a value for the exchange's next step. The client does not see it.
        set_state([u8]) = State;
    }

    /// Puts the user into a group, which an MqttAcl can name.
    pub fn add_group(&mut self, group: &str) {
        self.fields().append(Field::Groups, group);
    }

    /// The login holds for so long.
    pub fn set_lifetime(&mut self, lifetime: Duration) {
        self.fields().set_number(Number::Lifetime, Some(seconds(lifetime)));
    }
}

/// What a user wants to do with a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// It publishes to the topic.
    Publish,
    /// It receives a message of the topic.
    Receive,
    /// It subscribes to the topic filter.
    Subscribe,
}

impl Authorise {
    getters! {
        /// The topic, or the topic filter of a subscription.
        topic -> &str = string(Field::Topic) or "";
    }

    /// What the user wants to do.
    pub fn action(&self) -> Action {
        match self.view().number(Number::Action) {
            Some(0) => Action::Publish,
            Some(1) => Action::Receive,
            _ => Action::Subscribe,
        }
    }

    /// The groups that the user's login gave it.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        items(self.view().get(Field::Groups).unwrap_or_default())
    }

    /// The broker keeps the answer for so long, and not for 60 seconds.
    pub fn set_lifetime(&mut self, lifetime: Duration) {
        self.fields().set_number(Number::Lifetime, Some(seconds(lifetime)));
    }
}

impl Subscribe {
    getters! {
        /// The topic filter as the client wrote it, also with `$share/GROUP/`. For a shared
        /// subscription, the hook is then called again without that prefix.
        filter -> &str = string(Field::Topic) or "";
        /// The highest QoS that the client wants.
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
        /// The topic filter as the client wrote it.
        filter -> &str = string(Field::Topic) or "";
    }

    setters! {
        /// Gives this filter up instead.
        set_filter(str) = Topic;
    }
}

impl Disconnect {
    getters! {
        /// Why it has ended, in the words of `$events/client_disconnected`.
        reason -> &str = string(Field::Reason) or "";
    }
}

impl Timer {
    getters! {
        /// The broker's name.
        broker -> &str = string(Field::Broker) or "";
        /// Whether this broker leads its cluster. Ask it for work that one broker should do.
        is_leader -> bool = is(Number::Leader);
    }
}

impl Event {
    getters! {
        /// Which event it is, such as `$events/client_connected`.
        topic -> &str = string(Field::Topic) or "";
        /// Its fields, as an object of JSON.
        json -> &str = string(Field::Payload) or "";
    }
}
