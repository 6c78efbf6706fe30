//! Shared test fixtures: an in-process node, a broker process and clients.

pub(crate) mod admin;
pub(crate) mod broker;
pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod durable;
pub(crate) mod hub;
pub(crate) mod load;
pub(crate) mod metrics;
pub(crate) mod mosquitto;
pub(crate) mod node;
pub(crate) mod peer;
pub(crate) mod policy;
pub(crate) mod process;
pub(crate) mod revocation_server;
pub(crate) mod standalone;

pub(crate) use test_kit::{DEADLINE, eventually};

/// Whether this process may open thousands of files. If not, the test is skipped.
pub(crate) fn may_open_many_files() -> bool {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    /// Enough for all such tests to run concurrently.
    const FILES: u64 = 16_384;
    let maximum = getrlimit(Resource::Nofile).maximum;
    if maximum.is_some_and(|most| most < FILES) {
        test_kit::left_out(&format!("a hard limit of {FILES} open files (ulimit -Hn)"));
        return false;
    }
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    true
}
