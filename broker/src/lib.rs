//! The broker process: workers, listeners, cluster, admin API.

pub mod admin;
pub mod args;
mod audit;
mod control;
pub mod enrolment;
pub mod forwarding;
pub mod listener;
pub mod login;
pub mod metrics;
mod network;
mod parts;
pub mod run;
pub mod shutdown;
pub mod sys;
pub mod totals;
pub mod worker;
