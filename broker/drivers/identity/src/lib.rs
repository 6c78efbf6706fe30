//! Drivers for external identity providers.
//!
//! A [`Driver`] sends one request to one provider. Provider order, caching and the circuit breaker
//! are in `broker-logins`. A new provider type implements `Ask`, and `Protocol` if it pools
//! connections.

// A build without some drivers leaves parts of the shared code unused.
#![cfg_attr(
    not(all(feature = "postgresql", feature = "mysql", feature = "redis", feature = "ldap")),
    allow(dead_code, unused_variables)
)]

/// Evaluates to the value if the Cargo feature is enabled, and to an error otherwise.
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
mod http_service;
mod http_template;
mod jwt;
#[cfg(feature = "ldap")]
mod ldap;
mod password_file;
#[cfg(feature = "redis")]
mod redis;
mod restrictions;
mod sql;
mod user_entry;

pub use driver::{Driver, SetupError};
pub use jwt::{CodeAttempt, CodeFlow, ConsoleUser, oauth_error};
