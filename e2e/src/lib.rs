//! Shared code for end-to-end tests: a third-party MQTT client over TLS, command execution, and
//! scenarios with their report.
#![expect(clippy::print_stdout, reason = "the report of a test run goes to standard output")]

pub mod backup_manifests;
pub mod bench;
pub mod chaos;
pub mod console_client;
pub mod device;
pub mod exactly_once;
pub mod external_users;
pub mod idle_clients;
pub mod kind;
pub mod local;
pub mod peer_proxies;
pub mod qos2_traffic;
pub mod scenario;
pub mod subprocess;
pub mod tunnel;
