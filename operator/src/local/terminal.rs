//! Terminal output of `local up`: one line per step, with the elapsed time. IO: writes to standard
//! output.

use std::cell::Cell;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Instant;

/// Writes lines; clones share the clock.
#[derive(Debug, Clone)]
pub(crate) struct Terminal {
    started: Arc<Instant>,
}

impl Terminal {
    /// Starts the elapsed-time clock.
    pub(crate) fn new() -> Self {
        Self { started: Arc::new(Instant::now()) }
    }

    /// `[  1.23s] subject: text`
    pub(crate) fn print_step(&self, subject: &str, text: &str) {
        let seconds = self.started.elapsed().as_secs_f64();
        write_out(&format!("[{seconds:7.2}s] {subject}: {text}\n"));
    }

    /// Prints text without a prefix.
    pub(crate) fn print_text(&self, text: &str) {
        write_out(&format!("{text}\n"));
    }
}

/// Reports the progress of a long step every two seconds. A quick step prints nothing.
#[derive(Debug)]
pub(crate) struct Progress {
    terminal: Terminal,
    subject: String,
    /// When the step began, or last printed.
    last: Cell<Instant>,
}

impl Progress {
    pub(crate) fn start(terminal: &Terminal, subject: &str) -> Self {
        Self {
            terminal: terminal.clone(),
            subject: subject.to_owned(),
            last: Instant::now().into(),
        }
    }

    /// Prints `done of total what`, if it is time to.
    pub(crate) fn report(&self, done: usize, total: usize, what: &str) {
        if self.last.get().elapsed().as_secs() >= 2 {
            self.last.set(Instant::now());
            self.terminal.print_step(&self.subject, &format!("{done} of {total} {what}"));
        }
    }
}

/// Prints to standard output, ignoring a closed pipe.
pub(crate) fn write_out(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Formats a duration as `43 ms` or `2.1 s`.
pub(crate) fn format_duration(duration: std::time::Duration) -> String {
    if duration.as_millis() < 1_000 {
        format!("{} ms", duration.as_millis())
    } else {
        format!("{:.1} s", duration.as_secs_f64())
    }
}
