//! The Rust SDK for Dunlin MQTT broker extensions, for ABI version 1.
//!
//! An extension is a `cdylib` for `wasm32-unknown-unknown`. It defines a function for each hook
//! that it implements, and lists them in [`export!`].
//!
//! ```
//! use dunlin_extension::{Publish, Result, Verdict, export};
//!
//! export!(publish);
//!
//! fn publish(message: &mut Publish) -> Result<Verdict> {
//!     let Ok(celsius) = message.text()?.parse::<f64>() else {
//!         return Ok(Verdict::refuse("send a number"));
//!     };
//!     message.set_payload(format!("{:.1}", celsius * 1.8 + 32.0));
//!     Ok(Verdict::Pass)
//! }
//! # let mut message = Publish::new("room/1", "20");
//! # assert_eq!(publish(&mut message).unwrap(), Verdict::Pass);
//! # assert_eq!(message.payload(), b"68.0");
//! ```
//!
//! | function | argument | returns a [`Result`] of |
//! |---|---|---|
//! | `start` | [`Start`] | `()` |
//! | `connect` | [`Connect`] | [`Verdict`] |
//! | `authenticate` | [`Authenticate`] | [`Login`] |
//! | `authorise` | [`Authorise`] | `bool`: whether access is granted |
//! | `subscribe`, `unsubscribe` | [`Subscribe`], [`Unsubscribe`] | [`Verdict`] |
//! | `publish`, `deliver` | [`Publish`], [`Deliver`] | [`Verdict`] |
//! | `disconnect` | [`Disconnect`] | `()` |
//! | `timer` | [`Timer`] | `()` |
//! | `event` | [`Event`] | `()` |
//!
//! An `Err` or a panic is a failure of the extension: the broker follows `onFailure`, shows the
//! message in the status, and pauses an extension that keeps failing. Reject invalid input instead
//! of returning an error.
//!
//! The services are in [`broker`], [`log`], [`metrics`], [`store`] and [`http`]. A module has no
//! files, sockets or threads, and `SystemTime::now` panics: use [`broker::now_ms`]. A `static`
//! belongs to one of several instances, so keep shared state in the [`store`]. The `testing` module
//! has a mock broker for `cargo test`.
#![warn(missing_docs)]

mod events;
mod message;
mod services;
#[cfg(not(target_family = "wasm"))]
pub mod testing;
#[cfg(target_family = "wasm")]
mod wasm;

#[cfg(not(target_family = "wasm"))]
use testing as host;
#[cfg(target_family = "wasm")]
use wasm as host;

pub use events::{
    Action, Authenticate, Authorise, Client, Connect, Deliver, Disconnect, Event, Publish, Start,
    Subscribe, Timer, Unsubscribe,
};
pub use services::{Publication, broker, http, log, metrics, store};

/// Any error. `?` converts every error type, and strings, into it.
pub type Error = Box<dyn std::error::Error>;

/// The result of a hook or of a service.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// A hook's decision on a connection, a subscription or a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Continue processing, with the hook's changes.
    Pass,
    /// Reject the operation.
    Refuse(Refusal),
    /// Drop the message without reporting an error to its publisher. Only for `publish` and
    /// `deliver`.
    Discard,
}

impl Verdict {
    /// Rejects with the reason code "Not authorized".
    pub fn refuse(reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: None, reason: reason.into() })
    }

    /// Rejects with a [`code`] that MQTT allows in the response packet.
    pub fn refuse_with(code: u8, reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: Some(code), reason: reason.into() })
    }
}

/// The result of the `authenticate` hook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// Defer to the next extension.
    Pass,
    /// Accept the client.
    Allow,
    /// Reject the client.
    Refuse(Refusal),
    /// Send [`Authenticate::set_reply`]'s data in an AUTH packet, and await the client's response.
    Challenge,
}

impl Login {
    /// Rejects with the reason code "Bad User Name or Password".
    pub fn refuse(reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: None, reason: reason.into() })
    }

    /// Rejects with a [`code`] that MQTT allows in a CONNACK.
    pub fn refuse_with(code: u8, reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: Some(code), reason: reason.into() })
    }
}

/// The rejection details sent to an MQTT 5.0 client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The reason code; `None` for the hook's default.
    pub code: Option<u8>,
    /// The Reason String. The broker truncates it to 256 bytes.
    pub reason: String,
}

/// MQTT 5.0 reason codes.
pub mod code {
    /// For any refusal.
    pub const NOT_AUTHORIZED: u8 = 0x87;
    /// For a connection or a login.
    pub const CLIENT_IDENTIFIER_NOT_VALID: u8 = 0x85;
    /// For a connection or a login.
    pub const BANNED: u8 = 0x8a;
    /// For a topic filter.
    pub const TOPIC_FILTER_INVALID: u8 = 0x8f;
    /// For a message.
    pub const TOPIC_NAME_INVALID: u8 = 0x90;
    /// For a connection, a login, a subscription or a message.
    pub const QUOTA_EXCEEDED: u8 = 0x97;
    /// For a message.
    pub const PAYLOAD_FORMAT_INVALID: u8 = 0x99;
    /// For a subscription.
    pub const WILDCARD_SUBSCRIPTIONS_NOT_SUPPORTED: u8 = 0xa2;
}

/// Exports functions as hooks: `export!(publish, timer);`. Each must be named after its hook.
#[macro_export]
macro_rules! export {
    ($($hook:ident),+ $(,)?) => {$(
        const _: () = {
            #[cfg_attr(target_family = "wasm", unsafe(export_name = concat!("dunlin_", stringify!($hook))))]
            extern "C" fn exported() -> i32 {
                // SAFETY: the broker never calls an instance concurrently.
                unsafe { $crate::hooks::$hook(|given| $hook(given)) }
            }
            // Unit tests export nothing, so this avoids an unused-function warning.
            let _ = exported;
        };
    )+};
}

/// The entry points that [`export!`] calls.
#[doc(hidden)]
pub mod hooks {
    use crate::events::{Field, Number, Wraps};
    use crate::host::Fields;
    use crate::*;

    const PASS: i32 = 0;
    const REFUSE: i32 = 1;
    const DISCARD: i32 = 2;
    const FAIL: i32 = 3;
    const ALLOW: i32 = 4;
    const CHALLENGE: i32 = 5;

    macro_rules! hooks {
        ($($name:ident($event:ty) -> $answer:ty = $verdict:expr;)*) => {$(
            /// # Safety
            /// No other hook may be running.
            #[inline(always)]
            pub unsafe fn $name(hook: impl FnOnce(&mut $event) -> Result<$answer>) -> i32 {
                // SAFETY: only a running hook has fields.
                let mut event = <$event>::wrap(unsafe { Fields::of_call() });
                match hook(&mut event) {
                    Ok(answer) => $verdict(answer, event.fields()),
                    Err(error) => fail(error, event.fields()),
                }
            }
        )*};
    }

    hooks! {
        start(Start) -> () = |(), _| PASS;
        connect(Connect) -> Verdict = verdict;
        authenticate(Authenticate) -> Login = login;
        authorise(Authorise) -> bool = |is_granted, _| if is_granted { ALLOW } else { REFUSE };
        subscribe(Subscribe) -> Verdict = verdict;
        unsubscribe(Unsubscribe) -> Verdict = verdict;
        publish(Publish) -> Verdict = verdict;
        deliver(Deliver) -> Verdict = verdict;
        disconnect(Disconnect) -> () = |(), _| PASS;
        timer(Timer) -> () = |(), _| PASS;
        event(Event) -> () = |(), _| PASS;
    }

    #[inline(always)]
    fn verdict(verdict: Verdict, fields: &mut Fields) -> i32 {
        match verdict {
            Verdict::Pass => PASS,
            Verdict::Refuse(refusal) => refuse(refusal, fields),
            Verdict::Discard => DISCARD,
        }
    }

    fn login(login: Login, fields: &mut Fields) -> i32 {
        match login {
            Login::Pass => PASS,
            Login::Allow => ALLOW,
            Login::Refuse(refusal) => refuse(refusal, fields),
            Login::Challenge => CHALLENGE,
        }
    }

    #[inline(always)]
    fn refuse(Refusal { code, reason }: Refusal, fields: &mut Fields) -> i32 {
        fields.set_number(Number::Code, code.map(u32::from));
        give_reason(reason, fields);
        REFUSE
    }

    #[inline(always)]
    fn fail(error: Error, fields: &mut Fields) -> i32 {
        give_reason(with_causes(error), fields);
        FAIL
    }

    #[inline(always)]
    fn give_reason(reason: String, fields: &mut Fields) {
        fields.set(Field::Reason, Some(reason.as_bytes()));
        free(reason.into_boxed_str());
    }

    /// Fuel is charged for a hook's whole body on entry, so allocator code is kept out of line.
    #[inline(never)]
    fn free(_: Box<str>) {}

    #[inline(never)]
    fn with_causes(error: Error) -> String {
        let causes = std::iter::successors(error.source(), |cause| cause.source());
        causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
    }
}
