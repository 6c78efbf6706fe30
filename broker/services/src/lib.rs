//! Services that both the workers and the admin API use: logins, audit, enrolment and HTTP serving.

pub mod audit;
pub mod cluster_stats;
pub mod disconnect_pacing;
pub mod enrolment;
pub mod http;
pub mod login;
pub mod network;
pub mod proxy_protocol;
pub mod rate_limit;
pub mod server_thread;
