//! Shared test helpers: fake brokers, an in-process operator, and API server setup. Compiled only
//! for tests and with the `test-support` feature.

mod admission;
mod api_server;
mod fake_brokers;
mod test_operator;

pub use admission::give_finalizers;
pub use api_server::{create_namespace, install_crds, read_kubeconfig};
pub use fake_brokers::FakeBrokers;
pub use test_operator::{Running, settings};
