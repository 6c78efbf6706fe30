//! The broker as a program: its command line, signals, log, metrics and admin API.

mod admin;
mod command_line;
mod fleet;
mod idle;
mod lifecycle;
mod metrics;
mod start;
mod start_log;
mod usage;
