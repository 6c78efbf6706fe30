//! Tells systemd how far the broker is, where it asks for that (`Type=notify`). IO.
//! Spec: sd_notify(3).

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Where systemd listens.
const VARIABLE: &str = "NOTIFY_SOCKET";

/// How long a full socket may keep the broker waiting.
const TIMEOUT: Duration = Duration::from_secs(1);

/// How often systemd wants to hear of the process, in microseconds, and of which one, where its unit
/// has `WatchdogSec`.
const WATCHDOG: [&str; 2] = ["WATCHDOG_USEC", "WATCHDOG_PID"];

/// The way to systemd, if there is one.
#[derive(Debug, Clone)]
pub(super) struct Systemd(Option<Arc<(UnixDatagram, SocketAddr)>>);

impl Systemd {
    /// Looks whether somebody wants to know. Call it before the superuser's rights end.
    pub(super) fn find() -> Self {
        let Some(name) = std::env::var_os(VARIABLE).filter(|name| !name.is_empty()) else {
            return Self(None);
        };
        let address = match name.as_bytes().strip_prefix(b"@") {
            Some(name) => SocketAddr::from_abstract_name(name),
            None => SocketAddr::from_pathname(&name),
        };
        let open = |address| {
            let socket = UnixDatagram::unbound()?;
            socket.set_write_timeout(Some(TIMEOUT))?;
            // A connection outlasts those rights. `tell` reports a socket that can't be reached.
            let _ = socket.connect_addr(&address);
            Ok(Arc::new((socket, address)))
        };
        match address.and_then(open) {
            Ok(way) => Self(Some(way)),
            Err(error) => {
                tracing::warn!(?name, %error, "{VARIABLE} can't be used: systemd is told nothing");
                Self(None)
            }
        }
    }

    /// Clients can connect.
    pub(super) fn ready(&self) {
        self.tell("READY=1");
    }

    /// Files are read again; [`Systemd::ready`] follows.
    pub(super) fn reloading(&self) {
        let now = clock_gettime(ClockId::Monotonic);
        self.tell(&format!(
            "RELOADING=1\nMONOTONIC_USEC={}",
            now.tv_sec * 1_000_000 + now.tv_nsec / 1_000
        ));
    }

    /// The process ends.
    pub(super) fn stopping(&self) {
        self.tell("STOPPING=1");
    }

    /// Tells that the process is alive, for as long as it is polled; `None`: nobody wants to hear it.
    pub(super) fn watchdog(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let [period, process] = WATCHDOG.map(|name| std::env::var(name).ok());
        if self.0.is_none() || process.is_some_and(|id| id != std::process::id().to_string()) {
            return None;
        }
        let period = period?.parse::<u64>().ok().filter(|period| *period > 0)?;
        let systemd = self.clone();
        Some(async move {
            let mut ticks = tokio::time::interval(Duration::from_micros(period) / 2);
            loop {
                ticks.tick().await;
                systemd.tell("WATCHDOG=1");
            }
        })
    }

    fn tell(&self, state: &str) {
        let Some((socket, address)) = self.0.as_deref() else { return };
        // The address comes first, since systemd may have made its socket anew.
        if let Err(error) = socket.send_to_addr(state.as_bytes(), address)
            && socket.send(state.as_bytes()).is_err()
        {
            tracing::warn!(state, %error, "systemd can't be told");
        }
    }
}
