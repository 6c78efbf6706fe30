//! The broker process: start-up, listeners and workers.

pub mod args;
mod console;
mod control;
pub mod listener;
mod mosquitto_http_api;
pub mod run;
pub mod signals;
pub mod sys;
pub mod worker;
