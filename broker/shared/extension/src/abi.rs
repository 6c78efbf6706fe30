//! Names and numeric constants of the extension ABI. They are stable within an ABI version.

use std::fmt;

/// The prefix of every export that the host reads.
pub const PREFIX: &str = "dunlin_";
/// The export that declares the ABI version. It is never called.
pub const VERSION_EXPORT: &str = "dunlin_abi_1";

/// A service found nothing, or a field is absent.
pub const NONE: i64 = -1;
/// A service failed. [`Field::Result`] contains the error.
pub const ERROR: i64 = -2;

/// An enum whose variants are numbered from 0, in their order.
macro_rules! numbered {
    ($(#[$doc:meta])* $kind:ident { $($(#[$each:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $kind { $($(#[$each])* $variant,)* }

        impl $kind {
            /// All variants, in numeric order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name used in the ABI reference.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Looks up a variant by name.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.name() == name)
            }

            /// Looks up a variant by number.
            #[must_use]
            #[inline]
            pub fn from_number(number: i64) -> Option<Self> {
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
    /// A point at which the broker calls a module, exported as `dunlin_NAME`.
    Hook {
        /// A new instance starts.
        Start = "start",
        /// A client has authenticated, but is not yet accepted.
        Connect = "connect",
        /// A client without a user record tries to connect.
        Authenticate = "authenticate",
        /// Such a client uses a topic that no ACL rule matches.
        Authorise = "authorise",
        /// A client subscribes to one filter.
        Subscribe = "subscribe",
        /// A client unsubscribes from one filter.
        Unsubscribe = "unsubscribe",
        /// A message is published.
        Publish = "publish",
        /// A message is about to be delivered to one client.
        Deliver = "deliver",
        /// A connection has closed.
        Disconnect = "disconnect",
        /// The timer interval has elapsed.
        Timer = "timer",
        /// A broker event occurs, of the kinds that rules can select.
        Event = "event",
    }
}

numbered! {
    /// Byte-string fields of an event. List items have a four-byte little-endian length prefix.
    Field {
        /// The topic, or the topic filter.
        Topic = "topic",
        /// The payload.
        Payload = "payload",
        /// The User Properties: a list of alternating names and values.
        Properties = "properties",
        /// The Content Type.
        ContentType = "content_type",
        /// The Response Topic.
        ResponseTopic = "response_topic",
        /// The Correlation Data.
        CorrelationData = "correlation_data",
        /// The Client Identifier.
        ClientId = "client_id",
        /// The username.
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
        /// Module state carried between two steps of an AUTH exchange.
        State = "state",
        /// The user's groups: a list.
        Groups = "groups",
        /// The reason for a rejection, failure or disconnection.
        Reason = "reason",
        /// The broker's name.
        Broker = "broker",
        /// The result or error of the last service call.
        Result = "result",
        /// The headers of the last HTTP response: a list of alternating names and values.
        Headers = "headers",
    }
}

numbered! {
    /// Numeric fields of an event. They are never negative.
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
        /// The action to authorise: 0 publish, 1 receive, 2 subscribe.
        Action = "action",
        /// The reason code of a refusal.
        Code = "code",
        /// How long a login or permission stays valid, in seconds.
        Lifetime = "lifetime",
        /// The current time in Unix milliseconds.
        Time = "time",
        /// Whether this broker is the Raft leader, 0 or 1.
        Leader = "leader",
    }
}

numbered! {
    /// The return code of a hook.
    Verdict {
        /// Continue with any changes. For a login or permission, the module abstains.
        Pass = "pass",
        /// Reject the operation.
        Refuse = "refuse",
        /// Drop the message without reporting an error to the publisher.
        Discard = "discard",
        /// The module failed.
        Fail = "fail",
        /// Grant the login or permission.
        Allow = "allow",
        /// Continue the AUTH exchange.
        Challenge = "challenge",
    }
}

/// Declares the importable functions. In a signature, `i` is i32, `I` is i64, and the result
/// follows the colon.
macro_rules! imports {
    ($($variant:ident = $module:ident $name:literal $signature:literal,)*) => {
        /// A host function.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Import {
            $(#[doc = concat!("`", $name, "`.")] $variant,)*
            /// Any other WASI function. It fails, since there are no files or sockets.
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

/// Maximum number of parameters of an import.
pub const ARGUMENTS_MAX: usize = 12;

impl Import {
    /// Resolves an import by name and signature.
    ///
    /// # Errors
    /// The import is unknown, or has the wrong signature.
    pub fn resolve(module: &str, name: &str, signature: &str) -> Result<Self, String> {
        let shown = crate::one_line(format!("{module}.{name}").as_bytes(), 100);
        match IMPORTS.iter().find(|known| (known.1, known.2) == (module, name)) {
            Some(&(import, .., known)) if known == signature => Ok(import),
            Some(_) => Err(format!(
                "the module imports {shown} with a signature that differs from ABI version 1: \
                 build it with this version's SDK or header"
            )),
            None if module == WASI && signature.ends_with(":i") => Ok(Self::NoFile),
            None => Err(format!(
                "the module imports {shown}, which the broker does not provide: import only from \
                 {DUNLIN} (ABI version 1) and {WASI}"
            )),
        }
    }
}

/// A set of hooks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Hooks(u16);

impl Hooks {
    /// Whether the set contains `hook`.
    #[must_use]
    pub const fn has(self, hook: Hook) -> bool {
        self.0 & 1 << hook as u16 != 0
    }

    /// Iterates over the hooks in the order of [`Hook::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Hook> {
        Hook::ALL.iter().copied().filter(move |hook| self.has(*hook))
    }

    /// The hook names.
    #[must_use]
    pub fn names(self) -> Vec<String> {
        self.iter().map(|hook| hook.name().to_owned()).collect()
    }

    /// Collects the hooks from a module's export names.
    ///
    /// # Errors
    /// The ABI version is missing or unsupported, or there is no hook or an unknown one.
    pub fn from_exports<'a>(
        exports: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<Self, String> {
        let shown = |name: &str| crate::one_line(name.as_bytes(), 100);
        if !exports.clone().any(|name| name == VERSION_EXPORT) {
            return Err(match exports.clone().find_map(|name| name.strip_prefix("dunlin_abi_")) {
                Some(other) => format!(
                    "the module is for ABI version {}, but this broker supports version 1: upgrade \
                     the broker, or build the module with this version's SDK",
                    shown(other)
                ),
                None => format!(
                    "the module does not export {VERSION_EXPORT}, so it is not a Dunlin extension: \
                     build it with the SDK or with dunlin.h"
                ),
            });
        }
        let all = || Hook::ALL.iter().copied().collect::<Self>().names().join(", ");
        let names = exports.filter_map(|name| name.strip_prefix(PREFIX));
        let hooks = names.filter(|name| !name.starts_with("abi_")).map(|name| {
            let unknown = || {
                format!("the export {PREFIX}{} is not a hook: the hooks are {}", shown(name), all())
            };
            Hook::from_name(name).ok_or_else(unknown)
        });
        match hooks.collect::<Result<Self, _>>()? {
            Self(0) => Err(format!("the module exports no hook: export at least one of {}", all())),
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
    /// Whether the hook receives a message that it may modify.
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
