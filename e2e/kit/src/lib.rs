//! Shared helpers for tests and benchmarks: polling, processes, certificates, HTTP, optional tools,
//! port allocation, release fixtures, small extensions, the stream checker, and the reference
//! authoriser. IO.

pub mod authorisation;
pub mod certificates;
mod fake_clock;
pub mod guest;
pub mod http;
mod launcher;
mod openssl;
mod ports;
mod prerequisites;
mod process;
mod release_fixtures;
pub mod stream_checker;
mod wait;

pub use fake_clock::FakeClock;
pub use launcher::Launcher;
pub use openssl::Openssl;
pub use ports::{free_address, free_port, free_ports};
pub use prerequisites::{
    has, has_library, has_rust_for_wasm, is_all_required, kubeconfig, left_out, previous, program,
    tool,
};
pub use process::{Process, broker_command, outcome, printed, signal};
pub use release_fixtures::{store, unpack};
pub use wait::{DEADLINE, Probed, Wait, eventually, soon, within};
