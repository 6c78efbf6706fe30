//! Packets and their bytes.

mod golden;
mod lenient;
mod malformed;
mod property;
mod strings;
