//! Clients of the servers that know identities.
//!
//! A [`Driver`] puts one question to one source. The order of the sources, the cache and the circuit
//! breaker belong to `broker-logins`. A new kind of source implements `Ask`, and `Protocol` if it
//! keeps connections.

// A build without some drivers leaves parts of the shared code unused.
#![cfg_attr(
    not(all(feature = "postgresql", feature = "mysql", feature = "redis", feature = "ldap")),
    allow(dead_code, unused_variables)
)]

/// Gives the value in a build with the Cargo feature, and a failure in other builds.
macro_rules! if_built {
    ($feature:literal, $value:expr) => {{
        #[cfg(feature = $feature)]
        let built = broker_remote::failure::Result::<_>::Ok($value);
        #[cfg(not(feature = $feature))]
        let built = Err(broker_remote::failure::Failure::Source(
            concat!("build the broker with the Cargo feature ", $feature).into(),
        ));
        built
    }};
}

mod driver;
mod entry;
mod jwt;
#[cfg(feature = "ldap")]
mod ldap;
mod password_file;
#[cfg(feature = "redis")]
mod redis;
mod restrictions;
mod service;
mod sql;

pub use driver::{Driver, SetupError};
pub use jwt::{CodeAttempt, CodeFlow, ConsoleUser, oauth_error};
