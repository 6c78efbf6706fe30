//! What all clients of outside systems share: secrets, TLS, HTTP and pools of connections.

pub mod failure;
pub mod files;
pub mod net;
pub mod pool;
pub mod tls;
pub mod web;

pub use failure::Failure;
pub use files::{optional_secret, secret};
pub use net::{Login, SocketTask, Stream, address_of, connect, host_and_port, within};
pub use pool::{Pool, Protocol};
pub use tls::{client_config, client_config_with};
pub use web::Endpoint;
