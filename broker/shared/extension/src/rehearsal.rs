//! Starts a module before its record is written, so that one that can't start replaces none that runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use broker_admin_api::ExtensionLine;
use broker_config::ExtensionSpec;
use mqtt_protocol::codec::DecodeLimits;

use crate::abi::Hook;
use crate::event::Event;
use crate::guest::{Guest, Program, Step};
use crate::setup::{Outside, Setup};

/// A world without a broker. Each look at its clock takes a microsecond, and its randomness is none.
#[derive(Debug)]
pub struct Nowhere(AtomicU64);

impl Nowhere {
    /// Its clock starts at this time, in Unix milliseconds.
    #[must_use]
    pub const fn at(now_ms: u64) -> Self {
        Self(AtomicU64::new(now_ms * 1_000_000))
    }
}

impl Outside for Nowhere {
    fn broker(&self) -> &str {
        "test"
    }

    fn is_leader(&self) -> bool {
        true
    }

    fn now_ns(&self) -> u64 {
        self.0.fetch_add(1_000, Relaxed)
    }

    fn random(&self, bytes: &mut [u8]) -> bool {
        bytes.fill_with(|| (self.now_ns().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8);
        true
    }

    fn retained(&self, _: &str) -> Option<Vec<u8>> {
        None
    }

    fn log(&self, _: &str, _: &ExtensionLine) {}
}

/// Runs the module's start with these settings and secrets. A start that calls HTTP, or that may fail for
/// lack of a retained message, counts as good: only a broker can tell.
///
/// # Errors
/// Why no broker could start it.
pub fn rehearse(
    program: &dyn Program,
    spec: &ExtensionSpec,
    secrets: BTreeMap<String, Vec<u8>>,
    now_ms: u64,
) -> Result<(), String> {
    let setup = Setup {
        spec: spec.clone(),
        secrets,
        journal: Arc::default(),
        outside: Arc::new(Nowhere::at(now_ms)),
        limits: DecodeLimits::default(),
    };
    let (mut guest, mut start) = (Guest::new(program, Arc::new(setup))?, Event::new(Hook::Start));
    loop {
        match guest.advance(&mut start, u64::MAX) {
            Step::Needs(_) => {}
            Step::Ended(ending) if spec.allow.retained.is_empty() => {
                return ending.answer.map(drop).map_err(|why| match why.is_redacted() {
                    true => format!("{why}; the command `extension test` shows the full text"),
                    false => why.to_string(),
                });
            }
            Step::Requests(_) | Step::Ended(_) => return Ok(()),
        }
    }
}
