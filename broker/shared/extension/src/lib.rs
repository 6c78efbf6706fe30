//! The extension host: ABI, services, limits and records. Pure.
//!
//! A [`Guest`] is one instance of a module. It receives an [`Event`], runs within the caller's fuel
//! budget, and returns an [`HookOutput`]. It never blocks: it yields an HTTP request and resumes with
//! the response, so a call can move between threads.
//!
//! [`Program`] abstracts the interpreter, and [`HostEnv`] the clock and randomness.
//! `docs/reference/extension-abi.md` describes the ABI.

pub mod abi;
mod circuit_breaker;
mod dry_run;
mod event;
mod guest;
mod hook_output;
mod host;
mod key_value_store;
mod outbound_http;
mod record;
#[cfg(test)]
mod reference_test;
mod services;
mod setup;
mod shared_state;
mod wasi;

pub use abi::{Field, Hook, Hooks, Number};
pub use dry_run::{DryRun, StubEnv, run_dry};
pub use event::{Attributes, Event, RetriedBy, decode_items};
pub use guest::{CallOutcome, Entry, Guest, Instance, Program, Progress, Step};
pub use hook_output::{HookOutput, Publication, SideEffect};
pub use host::{Halt, Host};
pub use outbound_http::{BODY_BYTES_MAX, Request, Response, Server};
pub use record::{ExtensionRecord, MODULE_BYTES_MAX, ModuleChunk, ModuleMetadata};
pub use setup::{HostEnv, Setup};
pub use shared_state::SharedState;

/// Truncates and sanitises untrusted guest text into a single line.
fn one_line(bytes: &[u8], bytes_max: usize) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(bytes_max)]);
    // MQTT forbids the noncharacters too, and the text may become a Reason String.
    let is_odd = |c: char| {
        c.is_control() || ('\u{fdd0}'..='\u{fdef}').contains(&c) || c as u32 & 0xfffe == 0xfffe
    };
    let mut line = text.trim().replace(is_odd, " ");
    line.truncate(line.floor_char_boundary(bytes_max));
    line
}
