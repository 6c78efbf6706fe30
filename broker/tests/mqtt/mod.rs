//! MQTT over real sockets: limits, transports, and clients that misbehave.

mod bad_clients;
mod features;
pub(crate) mod haproxy;
mod limits;
mod overload;
mod proxy;
mod session_handover;
mod stall;
mod transports;
mod worker;
