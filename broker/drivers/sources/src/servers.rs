//! The connections to databases, which sinks use too.

#[cfg(feature = "redis")]
pub use crate::redis_servers::{RedisServers, redis_refusal};
#[cfg(feature = "mysql")]
pub use crate::sql::mysql::{options as mysql_options, set_if_known};
#[cfg(feature = "postgresql")]
pub use crate::sql::postgresql::Connection as PostgresConnection;
