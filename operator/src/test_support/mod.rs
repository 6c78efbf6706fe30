//! What tests of this crate, unit and integration, share: stand-ins for real brokers, a running
//! operator, and the set-up of a real API server. In no product: it is compiled for tests and
//! behind the feature `test-support` only.

mod admission;
mod api_server;
mod fake_brokers;
mod running;

pub use admission::give_finalizers;
pub use api_server::{create_namespace, install_crds, read_kubeconfig};
pub use fake_brokers::FakeBrokers;
pub use running::{Running, settings};
