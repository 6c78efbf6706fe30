//! Tests of the broker binary: command line, signals, logging, metrics and admin API.

mod admin;
mod command_line;
mod fleet;
mod idle;
mod lifecycle;
mod metrics;
mod start;
mod start_log;
mod usage;
