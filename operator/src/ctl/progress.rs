//! Progress reporting on standard error for commands that take over a second: a spinner on a
//! terminal, periodic lines otherwise.

use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::sleep;

use super::output::printable;

const SHOWN_AFTER: Duration = Duration::from_secs(1);
const SPIN: Duration = Duration::from_millis(100);
const LINE_EVERY: Duration = Duration::from_secs(5);

/// The progress of the one command that runs. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Progress(ProgressBar);

impl Progress {
    pub(super) fn start() -> Self {
        let style = ProgressStyle::with_template("{spinner} {msg} ({elapsed})");
        let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
        let progress = Self(ProgressBar::hidden().with_style(style));
        progress.set_message("querying the cluster");
        match std::io::stderr().is_terminal() {
            true => tokio::spawn(progress.clone().run_spinner()),
            false => tokio::spawn(progress.clone().print_lines(write_stderr)),
        };
        progress
    }

    /// Sets the progress message.
    pub(super) fn set_message(&self, step: &str) {
        self.0.set_message(printable(step));
    }

    /// Prints a note to standard error.
    pub(super) fn note(&self, text: &str) {
        self.0.suspend(|| write_stderr(&format!("note: {}", printable(text))));
    }

    pub(super) fn stop(&self) {
        self.0.finish_and_clear();
    }

    async fn run_spinner(self) {
        sleep(SHOWN_AFTER).await;
        self.0.set_draw_target(ProgressDrawTarget::stderr());
        while !self.0.is_finished() {
            self.0.tick();
            sleep(SPIN).await;
        }
    }

    async fn print_lines(self, mut print: impl FnMut(&str)) {
        sleep(SHOWN_AFTER).await;
        while !self.0.is_finished() {
            print(&format!("{} …", self.0.message()));
            sleep(LINE_EVERY).await;
        }
    }
}

pub(super) fn write_stderr(line: &str) {
    // A closed standard error must not fail the command.
    let _ = writeln!(std::io::stderr(), "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_command_that_takes_longer_than_a_second_shows_progress() {
        for (millis, count) in [(900, 0), (1_100, 1), (7_000, 2)] {
            let (progress, mut lines) = (Progress(ProgressBar::hidden()), Vec::new());
            let command = async {
                progress.set_message("saving");
                sleep(Duration::from_millis(millis)).await;
                progress.stop();
            };
            tokio::join!(command, progress.clone().print_lines(|line| lines.push(line.to_owned())));
            assert_eq!(lines, vec!["saving …"; count]);
        }
    }
}
