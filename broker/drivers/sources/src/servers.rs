//! The connections to databases, which sinks use too.

#[cfg(feature = "redis")]
pub use crate::redis_servers::{RedisServers, redis_refusal};
