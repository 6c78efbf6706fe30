//! Extensions for the MQTT broker Dunlin, for version 1 of its ABI.
//!
//! An extension is a `cdylib` for `wasm32-unknown-unknown`. It has a function for each hook that it
//! wants, and names them in [`export!`].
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
//! | function | gets | returns a [`Result`] of |
//! |---|---|---|
//! | `start` | [`Start`] | `()` |
//! | `connect` | [`Connect`] | [`Verdict`] |
//! | `authenticate` | [`Authenticate`] | [`Login`] |
//! | `authorise` | [`Authorise`] | `bool`: whether the right is granted |
//! | `subscribe`, `unsubscribe` | [`Subscribe`], [`Unsubscribe`] | [`Verdict`] |
//! | `publish`, `deliver` | [`Publish`], [`Deliver`] | [`Verdict`] |
//! | `disconnect` | [`Disconnect`] | `()` |
//! | `timer` | [`Timer`] | `()` |
//! | `event` | [`Event`] | `()` |
//!
//! An `Err` or a panic is a failure of the extension: the broker follows `onFailure`, shows the message
//! in the status, and pauses an extension that keeps failing. So answer bad input with a refusal.
//!
//! The services are in [`broker`], [`log`], [`metrics`], [`store`] and [`http`]. A module has no files,
//! sockets or threads, and `SystemTime::now` panics: use [`broker::now_ms`]. A `static` belongs to one of
//! several instances, so keep what they share in the [`store`]. The module `testing` has a broker in
//! memory for `cargo test`.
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

/// Any error. `?` makes one from every error type, and from a text.
pub type Error = Box<dyn std::error::Error>;

/// The result of a hook or of a service.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// What becomes of a connection, a subscription or a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It goes on, with your changes.
    Pass,
    /// It is refused.
    Refuse(Refusal),
    /// The message ends here, and its publisher hears of no error. Only for `publish` and `deliver`.
    Discard,
}

impl Verdict {
    /// Refuses with the code "Not authorized".
    pub fn refuse(reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: None, reason: reason.into() })
    }

    /// Refuses with a [`code`] that MQTT allows in the answer's packet.
    pub fn refuse_with(code: u8, reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: Some(code), reason: reason.into() })
    }
}

/// What becomes of a login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// You have no opinion, and the next extension is asked.
    Pass,
    /// The client comes in.
    Allow,
    /// The client stays out.
    Refuse(Refusal),
    /// The client gets [`Authenticate::set_reply`] in an AUTH packet, and must answer.
    Challenge,
}

impl Login {
    /// Refuses with the code "Bad User Name or Password".
    pub fn refuse(reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: None, reason: reason.into() })
    }

    /// Refuses with a [`code`] that MQTT allows in a CONNACK.
    pub fn refuse_with(code: u8, reason: impl Into<String>) -> Self {
        Self::Refuse(Refusal { code: Some(code), reason: reason.into() })
    }
}

/// What a client of MQTT 5.0 is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The reason code; `None` for the hook's usual one.
    pub code: Option<u8>,
    /// The Reason String. The broker keeps its first 256 bytes.
    pub reason: String,
}

/// Reason codes of MQTT 5.0.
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

/// Makes these functions the extension's hooks: `export!(publish, timer);`. Each has its hook's name.
#[macro_export]
macro_rules! export {
    ($($hook:ident),+ $(,)?) => {$(
        const _: () = {
            #[cfg_attr(target_family = "wasm", unsafe(export_name = concat!("dunlin_", stringify!($hook))))]
            extern "C" fn exported() -> i32 {
                // SAFETY: the broker makes one call of an instance at a time.
                unsafe { $crate::hooks::$hook(|given| $hook(given)) }
            }
            // Nothing exports it in a unit test, and the hook must not count as unused there.
            let _ = exported;
        };
    )+};
}

/// What [`export!`] calls.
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

    /// A hook pays fuel for all its code when it is entered, so the allocator's stays out of it.
    #[inline(never)]
    fn free(_: Box<str>) {}

    #[inline(never)]
    fn with_causes(error: Error) -> String {
        let causes = std::iter::successors(error.source(), |cause| cause.source());
        causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
    }
}
