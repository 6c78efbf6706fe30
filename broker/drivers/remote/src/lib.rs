//! Shared client code for external systems: secrets, TLS, HTTP, databases and connection pools.

pub mod failure;
pub mod http_client;
#[cfg(feature = "mysql")]
pub mod mysql;
pub mod net;
pub mod pool;
#[cfg(feature = "postgresql")]
pub mod postgresql;
#[cfg(feature = "redis")]
pub mod redis_servers;
pub mod secret_files;
pub mod tls;

pub use failure::Failure;
pub use http_client::Endpoint;
pub use net::{Login, SocketTask, Stream, address_of, connect, host_and_port, with_timeout};
pub use pool::{Pool, Protocol};
pub use secret_files::{read_optional_secret, read_secret};
pub use tls::{client_config, client_config_with};
