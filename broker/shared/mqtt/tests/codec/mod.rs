//! Packet codec tests.

mod golden;
mod lenient;
mod malformed;
mod property;
mod strings;
