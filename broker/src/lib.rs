//! The broker process: start-up, listeners and workers.

pub mod args;
mod console;
mod control;
mod http_api;
pub mod listener;
pub mod run;
pub mod signals;
pub mod sys;
pub mod worker;
