//! Signals: when to stop, when to read files again, and what else a person asks for.

use std::io::{self, Read as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;

/// Told when standard input has closed, once somebody listens to that.
static STDIN_CLOSED: Notify = Notify::const_new();

/// The handler of HUP sets it. Tokio's notice may come later, because any runtime's thread can carry it.
static IS_RELOAD_DUE: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Whether a HUP has arrived that [`Signals::next`] has not returned yet.
pub(crate) fn is_reload_due() -> bool {
    IS_RELOAD_DUE.load(Ordering::SeqCst)
}

/// From now on the end of standard input asks to stop, as TERM does: a parent that dies, in whatever way, closes the pipe.
///
/// # Errors
/// The system gives no thread.
pub fn stop_when_stdin_closes() -> io::Result<()> {
    let wait = || {
        let mut unread = [0; 64];
        while io::stdin().lock().read(&mut unread).is_ok_and(|count| count > 0) {}
        STDIN_CLOSED.notify_one();
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(wait).map(drop)
}

/// What a signal asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// TERM or INT: end the process in order.
    Stop,
    /// HUP: read the files again that are read at the start, and open the log file anew.
    Reload,
    /// USR1: keep on the disk what is to be kept.
    Save,
    /// USR2: tell who has subscribed.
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
    /// Takes the signals over; from now on they end the process no more by themselves.
    ///
    /// # Errors
    /// The system refuses.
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

    /// Waits for the next one. Cancel-safe.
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

    /// Waits until the process is to end; the others stay for [`Signals::next`]. Cancel-safe.
    pub async fn stop(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            () = STDIN_CLOSED.notified() => {}
        }
    }
}
