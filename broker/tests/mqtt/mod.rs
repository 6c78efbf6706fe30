//! MQTT over real sockets: limits, transports, and clients that misbehave.

mod bad_clients;
mod features;
mod limits;
mod moving_sessions;
mod overload;
mod proxy;
mod stall;
mod transports;
mod worker;
