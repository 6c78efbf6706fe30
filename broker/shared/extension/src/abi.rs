//! The names and numbers of the ABI. They never change within a version.

use std::fmt;

/// The start of every export that the host reads.
pub const PREFIX: &str = "dunlin_";
/// The export that names the ABI's version. It is never called.
pub const VERSION_EXPORT: &str = "dunlin_abi_1";

/// A service found nothing, or a field is absent.
pub const NONE: i64 = -1;
/// A service failed. [`Field::Result`] says why.
pub const ERROR: i64 = -2;

/// An enum whose variants are numbered from 0, in their order.
macro_rules! numbered {
    ($(#[$doc:meta])* $kind:ident { $($(#[$each:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $kind { $($(#[$each])* $variant,)* }

        impl $kind {
            /// All of them, by number.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its name in the ABI's reference.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// The one with this name.
            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.name() == name)
            }

            /// The one with this number.
            #[must_use]
            #[inline]
            pub fn numbered(number: i64) -> Option<Self> {
                Self::ALL.get(usize::try_from(number).ok()?).copied()
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

numbered! {
    /// When a module is called. It exports each as `dunlin_NAME`.
    Hook {
        /// A new instance begins.
        Start = "start",
        /// A client has proved itself, and is not in yet.
        Connect = "connect",
        /// A client without a record wants in.
        Authenticate = "authenticate",
        /// Such a client uses a topic that no rule decides.
        Authorise = "authorise",
        /// A client asks for one filter.
        Subscribe = "subscribe",
        /// A client gives one filter up.
        Unsubscribe = "unsubscribe",
        /// A message enters.
        Publish = "publish",
        /// A message leaves for one client.
        Deliver = "deliver",
        /// A connection has ended.
        Disconnect = "disconnect",
        /// The interval has passed.
        Timer = "timer",
        /// One of the events that rules know.
        Event = "event",
    }
}

numbered! {
    /// The bytes of an event. A list has a length of four bytes, little-endian, before each item.
    Field {
        /// The topic, or the topic filter.
        Topic = "topic",
        /// The payload.
        Payload = "payload",
        /// The User Properties: a list of names and values in turn.
        Properties = "properties",
        /// The Content Type.
        ContentType = "content_type",
        /// The Response Topic.
        ResponseTopic = "response_topic",
        /// The Correlation Data.
        CorrelationData = "correlation_data",
        /// The Client Identifier.
        ClientId = "client_id",
        /// The user's name.
        Username = "username",
        /// The client's address and port.
        Address = "address",
        /// The listener's name.
        Listener = "listener",
        /// The name in the client's verified certificate.
        Certificate = "certificate",
        /// The password, or the Authentication Data.
        Password = "password",
        /// The Authentication Method.
        Method = "method",
        /// The Authentication Data for the client.
        Reply = "reply",
        /// What the module remembers between two steps of an exchange.
        State = "state",
        /// The user's groups: a list.
        Groups = "groups",
        /// Why the module refuses or fails, or why a connection has ended.
        Reason = "reason",
        /// The broker's name.
        Broker = "broker",
        /// What the last service gave, or why it failed.
        Result = "result",
        /// The headers of the last HTTP response: a list of names and values in turn.
        Headers = "headers",
    }
}

numbered! {
    /// The numbers of an event. None is negative.
    Number {
        /// The QoS.
        Qos = "qos",
        /// RETAIN, 0 or 1.
        Retain = "retain",
        /// The Message Expiry Interval in seconds.
        Expiry = "expiry",
        /// The Payload Format Indicator.
        PayloadFormat = "payload_format",
        /// The protocol level: 3, 4 or 5.
        Protocol = "protocol",
        /// Clean Start, 0 or 1.
        CleanStart = "clean_start",
        /// The Keep Alive in seconds.
        KeepAlive = "keep_alive",
        /// What is to be authorised: 0 publish, 1 receive, 2 subscribe.
        Action = "action",
        /// The reason code of a refusal.
        Code = "code",
        /// For how many seconds a login or a right holds.
        Lifetime = "lifetime",
        /// The present time in Unix milliseconds.
        Time = "time",
        /// Whether this broker leads its cluster, 0 or 1.
        Leader = "leader",
    }
}

numbered! {
    /// What a hook returns.
    Verdict {
        /// It goes on, with the changes. About a login or a right the module has no opinion.
        Pass = "pass",
        /// It is refused.
        Refuse = "refuse",
        /// The message ends here, and its publisher hears of no error.
        Discard = "discard",
        /// The module could not do its work.
        Fail = "fail",
        /// The login or the right is granted.
        Allow = "allow",
        /// The exchange of AUTH packets goes on.
        Challenge = "challenge",
    }
}

/// The functions that a module may import. A signature has `i` for i32 and `I` for i64, and its result
/// behind the colon.
macro_rules! imports {
    ($($variant:ident = $module:ident $name:literal $signature:literal,)*) => {
        /// A function of the host.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Import {
            $(#[doc = concat!("`", $name, "`.")] $variant,)*
            /// Any other function of WASI. It fails, since there are no files or sockets.
            NoFile,
        }

        /// Each import with its module, its name and its signature.
        pub const IMPORTS: &[(Import, &str, &str, &str)] =
            &[$((Import::$variant, $module, $name, $signature),)*];
    };
}

/// The module of the ABI's own functions.
pub const DUNLIN: &str = "dunlin";
/// The module of WASI preview 1.
pub const WASI: &str = "wasi_snapshot_preview1";
/// The module that AssemblyScript imports `abort` from.
const ENV: &str = "env";

imports! {
    Read = DUNLIN "read" "iii:i",
    Write = DUNLIN "write" "iii:",
    Append = DUNLIN "append" "iii:",
    Remove = DUNLIN "remove" "i:",
    Number = DUNLIN "number" "i:I",
    SetNumber = DUNLIN "set_number" "iI:",
    Log = DUNLIN "log" "iii:i",
    Count = DUNLIN "count" "iiI:i",
    Gauge = DUNLIN "gauge" "iiI:i",
    Setting = DUNLIN "setting" "ii:i",
    Secret = DUNLIN "secret" "ii:i",
    Attribute = DUNLIN "attribute" "ii:i",
    SetAttribute = DUNLIN "set_attribute" "iiii:i",
    StoreGet = DUNLIN "store_get" "ii:i",
    StoreSet = DUNLIN "store_set" "iiiii:i",
    StoreAdd = DUNLIN "store_add" "iiIi:i",
    StoreDelete = DUNLIN "store_delete" "ii:i",
    Retained = DUNLIN "retained" "ii:i",
    Publish = DUNLIN "publish" "iiiiiiiiiiii:i",
    Disconnect = DUNLIN "disconnect" "ii:i",
    Http = DUNLIN "http" "iiiiiiii:i",
    Random = DUNLIN "random" "ii:i",
    Abort = ENV "abort" "iiii:",
    Clock = WASI "clock_time_get" "iIi:i",
    RandomGet = WASI "random_get" "ii:i",
    Print = WASI "fd_write" "iiii:i",
    Describe = WASI "fd_fdstat_get" "ii:i",
    Exit = WASI "proc_exit" "i:",
    ArgumentSizes = WASI "args_sizes_get" "ii:i",
    Arguments = WASI "args_get" "ii:i",
    VariableSizes = WASI "environ_sizes_get" "ii:i",
    Variables = WASI "environ_get" "ii:i",
    Poll = WASI "poll_oneoff" "iiii:i",
    Yield = WASI "sched_yield" ":i",
}

/// The most parameters of an import.
pub const ARGUMENTS_MAX: usize = 12;

impl Import {
    /// The function that a module imports under this name, with this signature.
    ///
    /// # Errors
    /// A sentence for the module's author.
    pub fn find(module: &str, name: &str, signature: &str) -> Result<Self, String> {
        let shown = crate::one_line(format!("{module}.{name}").as_bytes(), 100);
        match IMPORTS.iter().find(|known| (known.1, known.2) == (module, name)) {
            Some(&(import, .., known)) if known == signature => Ok(import),
            Some(_) => Err(format!(
                "the module imports {shown} with other types than ABI version 1 has: \
                 build it with this version's SDK or header"
            )),
            None if module == WASI && signature.ends_with(":i") => Ok(Self::NoFile),
            None => Err(format!(
                "the module imports {shown}, which the broker does not have: \
                 import only from {DUNLIN} (ABI version 1) and {WASI}"
            )),
        }
    }
}

/// Some hooks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Hooks(u16);

impl Hooks {
    /// Whether this one is among them.
    #[must_use]
    pub const fn has(self, hook: Hook) -> bool {
        self.0 & 1 << hook as u16 != 0
    }

    /// Each of them, in the order of [`Hook::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Hook> {
        Hook::ALL.iter().copied().filter(move |hook| self.has(*hook))
    }

    /// Their names.
    #[must_use]
    pub fn names(self) -> Vec<String> {
        self.iter().map(|hook| hook.name().to_owned()).collect()
    }

    /// The hooks among the names of a module's exports.
    ///
    /// # Errors
    /// The module is for no version of the ABI or for another, or it has no hook or an unknown one.
    pub fn exported<'a>(exports: impl Iterator<Item = &'a str> + Clone) -> Result<Self, String> {
        let shown = |name: &str| crate::one_line(name.as_bytes(), 100);
        if !exports.clone().any(|name| name == VERSION_EXPORT) {
            return Err(match exports.clone().find_map(|name| name.strip_prefix("dunlin_abi_")) {
                Some(other) => format!(
                    "the module is for ABI version {}, and this broker has version 1: \
                     upgrade the broker, or build the module with this version's SDK",
                    shown(other)
                ),
                None => format!(
                    "the module does not export {VERSION_EXPORT}, so it is no extension for Dunlin: \
                     build it with the SDK or with dunlin.h"
                ),
            });
        }
        let all = || Hook::ALL.iter().copied().collect::<Self>().names().join(", ");
        let names = exports.filter_map(|name| name.strip_prefix(PREFIX));
        let hooks = names.filter(|name| !name.starts_with("abi_")).map(|name| {
            let unknown = || {
                format!("the export {PREFIX}{} is no hook: the hooks are {}", shown(name), all())
            };
            Hook::named(name).ok_or_else(unknown)
        });
        match hooks.collect::<Result<Self, _>>()? {
            Self(0) => Err(format!("the module exports no hook: give it one of {}", all())),
            hooks => Ok(hooks),
        }
    }
}

impl FromIterator<Hook> for Hooks {
    fn from_iter<I: IntoIterator<Item = Hook>>(hooks: I) -> Self {
        Self(hooks.into_iter().fold(0, |bits, hook| bits | 1 << hook as u16))
    }
}

impl Hook {
    /// Whether its event is a message that it may change.
    #[must_use]
    pub const fn has_message(self) -> bool {
        matches!(self, Self::Publish | Self::Deliver)
    }

    pub(crate) const fn may_write(self, field: Field) -> bool {
        use Field as F;
        match field {
            F::Reason => true,
            F::Topic => self.has_message() || matches!(self, Self::Subscribe | Self::Unsubscribe),
            F::Payload | F::Properties | F::ContentType | F::ResponseTopic | F::CorrelationData => {
                self.has_message()
            }
            F::Username | F::Reply | F::State | F::Groups => matches!(self, Self::Authenticate),
            _ => false,
        }
    }

    pub(crate) const fn may_set(self, number: Number) -> bool {
        match number {
            Number::Code => true,
            Number::Qos => matches!(self, Self::Subscribe),
            Number::Retain => matches!(self, Self::Publish),
            Number::Expiry | Number::PayloadFormat => self.has_message(),
            Number::Lifetime => matches!(self, Self::Authenticate | Self::Authorise),
            _ => false,
        }
    }
}
