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
pub mod certificate_expiry;
pub mod cluster;
pub mod condition;
pub mod cron_schedule;
pub mod diagnosis;
pub mod dormant;
pub mod drift;
mod enum_conversion;
pub mod events;
pub mod kinds;
pub mod lenient_decode;
pub mod membership;
pub mod monitoring;
pub mod orphans;
pub mod policy;
pub mod rollout;
pub mod user;
