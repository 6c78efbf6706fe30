//! A low-overhead MQTT load generator, and benchmarks that compare Dunlin with Mosquitto.
#![expect(clippy::print_stdout, reason = "reports go to standard output")]

pub mod brokers;
pub mod capacity;
pub mod clients;
pub mod cluster;
pub mod compare;
pub mod devices;
pub mod extensions;
pub mod fleet;
pub mod identity;
pub mod idle;
pub mod idle_usage;
pub mod instructions;
pub mod integrations;
pub mod interest;
pub mod load;
mod mosquitto;
pub mod output;
pub mod overload;
pub mod payload_header;
pub mod process;
pub mod queued;
pub mod reconnect;
pub mod revocation;
pub mod schemas;
pub mod storm;
pub mod stream;
pub mod streams;
pub mod subscribe;
pub mod tally;
pub mod target;
pub mod template;
pub mod window;

#[cfg(test)]
mod window_test;
