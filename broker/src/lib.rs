//! The broker process: workers, listeners, cluster, admin API.

pub mod admin;
pub mod args;
mod audit;
pub mod cluster;
mod control;
pub mod enrolment;
pub mod hub;
pub mod identity;
pub mod integration;
pub mod latency;
pub mod listener;
pub mod login;
pub mod metrics;
mod network;
pub mod records;
pub mod run;
pub mod shutdown;
pub mod storage;
mod sync;
pub mod sys;
pub mod telemetry;
mod text_file;
pub mod threads;
pub mod tls;
pub mod totals;
mod vital;
pub mod worker;
