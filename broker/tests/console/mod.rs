//! The routes of the console, against real brokers.

mod clients;
mod listener;
mod login;
mod messages;
mod overview;
mod rights;
mod timeline;
mod trace;
