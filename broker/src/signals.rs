//! Unix signal handling: shutdown, reload, USR1 and USR2.

use std::io::{self, Read as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;

/// Notified when standard input closes, if it is monitored.
static STDIN_CLOSED: Notify = Notify::const_new();

/// Set by the HUP handler. Tokio's notification may lag, since any runtime thread can deliver it.
static IS_RELOAD_DUE: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Whether a HUP has arrived that [`Signals::next`] has not returned yet.
pub(crate) fn is_reload_pending() -> bool {
    IS_RELOAD_DUE.load(Ordering::SeqCst)
}

/// Treats EOF on standard input like TERM. The pipe closes however the parent exits.
///
/// # Errors
/// The thread cannot be spawned.
pub fn stop_when_stdin_closes() -> io::Result<()> {
    let wait = || {
        let mut unread = [0; 64];
        while io::stdin().lock().read(&mut unread).is_ok_and(|count| count > 0) {}
        STDIN_CLOSED.notify_one();
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(wait).map(drop)
}

/// The action that a signal requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// TERM or INT: shut down gracefully.
    Stop,
    /// HUP: reload files and reopen the log file.
    Reload,
    /// USR1: save persistent state.
    Save,
    /// USR2: report subscriptions.
    Tell,
}

/// The signals that the process listens to.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
    user: [Signal; 2],
}

impl Signals {
    /// Installs the signal handlers, replacing the default of terminating the process.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        // Handlers run in this order, so a notice follows each setting of the flag and clears it.
        signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::clone(&IS_RELOAD_DUE))?;
        let hang_up = signal(SignalKind::hangup())?;
        IS_RELOAD_DUE.store(false, Ordering::SeqCst);
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up,
            user: [signal(SignalKind::user_defined1())?, signal(SignalKind::user_defined2())?],
        })
    }

    /// Waits for the next signal. Cancel-safe.
    pub async fn next(&mut self) -> Request {
        let [save, tell] = &mut self.user;
        tokio::select! {
            _ = self.terminate.recv() => Request::Stop,
            _ = self.interrupt.recv() => Request::Stop,
            () = STDIN_CLOSED.notified() => Request::Stop,
            _ = self.hang_up.recv() => {
                IS_RELOAD_DUE.store(false, Ordering::SeqCst);
                Request::Reload
            }
            _ = save.recv() => Request::Save,
            _ = tell.recv() => Request::Tell,
        }
    }

    /// Waits for a stop signal, leaving others for [`Signals::next`]. Cancel-safe.
    pub async fn wait_for_stop(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            () = STDIN_CLOSED.notified() => {}
        }
    }
}
