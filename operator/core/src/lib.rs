//! The operator's decision logic: validation, Kubernetes objects, policy compilation, planners and
//! statuses.
//!
//! Everything here is pure: the observed state, the time and random bytes are parameters.
//! Kubernetes and local mode use the same functions.

pub mod access_control;
pub mod acl_status;
pub mod admin_login;
pub mod backup;
pub mod balance;
pub mod capacity;
pub mod cert_manager;
pub mod cluster;
pub mod condition;
pub mod decode;
pub mod diagnosis;
pub mod drift;
pub mod events;
pub mod expiry;
pub mod kinds;
pub mod membership;
pub mod monitoring;
pub mod orphans;
pub mod policy;
pub mod rollout;
pub mod schedule;
mod to_config;
pub mod user;
