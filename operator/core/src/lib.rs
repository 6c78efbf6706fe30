//! What the operator decides: whether a resource makes sense, which objects it needs, what it
//! compiles to, which step comes next and what its status says.
//!
//! Everything here is pure: no client, no clock, no randomness; what was observed, the time and
//! random bytes are passed in. Kubernetes and the local platform use the same functions.

pub mod access;
pub mod acl_status;
pub mod backup;
pub mod balance;
pub mod capacity;
pub mod cert_manager;
pub mod cluster;
pub mod condition;
pub mod decode;
pub mod diagnosis;
pub mod expiry;
pub mod kinds;
pub mod live;
pub mod membership;
pub mod monitoring;
pub mod news;
pub mod policy;
pub mod rights;
pub mod rollout;
pub mod schedule;
mod to_config;
pub mod user;
