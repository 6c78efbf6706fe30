//! What the tests of the broker's process share: certificates, a node in this process, a broker
//! process, and clients.

pub(crate) mod alone;
pub(crate) mod broker;
pub(crate) mod ca;
pub(crate) mod client;
pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod durable;
pub(crate) mod hub;
pub(crate) mod load;
pub(crate) mod metrics;
pub(crate) mod mosquitto;
pub(crate) mod node;
pub(crate) mod openssl;
pub(crate) mod pki;
pub(crate) mod process;
pub(crate) mod revocation_server;

use std::time::{Duration, Instant};

/// Longest wait for anything that has to happen. It ends a test that hangs; on a machine that others
/// use, seven brokers on two cores lose their leader now and then, and find another.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Asks again and again until there is an answer.
///
/// # Panics
/// There is none before the deadline.
pub(crate) fn eventually<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let asked = Instant::now();
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < deadline, "not before the deadline: {what}");
        std::thread::sleep(test_kit::pause_after(asked));
    }
}

/// Whether this process may open thousands of files. If not, the test is left out.
pub(crate) fn may_open_many_files() -> bool {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    /// For all tests that do so, at the same time.
    const FILES: u64 = 16_384;
    let maximum = getrlimit(Resource::Nofile).maximum;
    if maximum.is_some_and(|most| most < FILES) {
        test_kit::left_out(&format!("a hard limit of {FILES} open files (ulimit -Hn)"));
        return false;
    }
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    true
}
