//! The broker process: workers, listeners, cluster, admin API.

pub mod admin;
pub mod args;
mod audit;
mod console;
mod control;
pub mod enrolment;
pub mod extensions;
pub mod forwarding;
mod history;
mod http_api;
pub mod listener;
pub mod login;
pub mod metrics;
mod network;
mod parts;
mod rate_limit;
pub mod run;
pub mod schemas;
pub mod shutdown;
mod side_thread;
pub mod sys;
pub mod totals;
pub mod worker;
