//! What sources, sinks and bridges share: secrets, TLS, logins and pools of connections.

pub use crate::failure::Failure;
pub use crate::files::{optional_secret, secret};
pub use crate::net::{Login, SocketTask, Stream, address_of, connect, host_and_port, within};
pub use crate::pool::{Pool, Protocol};
#[cfg(feature = "redis")]
pub use crate::redis_servers::{RedisServers, redis_refusal};
#[cfg(feature = "mysql")]
pub use crate::sql::mysql::{options as mysql_options, set_if_known};
#[cfg(feature = "postgresql")]
pub use crate::sql::postgresql::Connection as PostgresConnection;
pub use crate::tls::{client_config, client_config_with};
pub use crate::web::Endpoint;
