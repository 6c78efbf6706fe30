//! The client's side of MQTT, without sockets or clocks. Pure.

pub(crate) mod ack;
pub(crate) mod frame;
pub(crate) mod options;
pub mod request;
pub(crate) mod session;
