//! Mosquitto compatibility tests.

mod conf;
mod control;
mod drop_in;
mod files;
mod go_auth;
mod go_auth_service;
mod http_api;
mod lenient;
mod listeners;
mod tls;
