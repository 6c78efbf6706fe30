//! `mqtt-operator local down`: asks the running operator to stop, and waits until it has. IO.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use super::super::state_directory::StateDir;
use super::super::terminal::{format_duration, write_out};
use crate::args::DownArgs;

const LOOK: Duration = Duration::from_millis(50);

/// Stops the operator. Succeeds if it is not running.
///
/// # Errors
/// The state directory is not writable.
pub(in super::super) async fn down(args: &DownArgs) -> anyhow::Result<ExitCode> {
    let state = StateDir::new(&args.state.state)?;
    if !state.is_running() {
        write_out(&format!("{}\n", state.not_running_message()));
        return Ok(ExitCode::SUCCESS);
    }
    let started = Instant::now();
    state.request_stop()?;
    while state.is_running() {
        if started.elapsed() >= args.wait {
            write_out(&format!(
                "the operator has not stopped within {}; check the output of `local up`, or \
                 increase --wait\n",
                format_duration(args.wait)
            ));
            return Ok(ExitCode::FAILURE);
        }
        tokio::time::sleep(LOOK).await;
    }
    write_out(&format!(
        "stopped in {}; data, keys and passwords are kept in {state}\n",
        format_duration(started.elapsed())
    ));
    Ok(ExitCode::SUCCESS)
}
