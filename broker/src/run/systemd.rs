//! Status notifications for systemd (`Type=notify`). IO. Spec: sd_notify(3).

#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Holds the address of systemd's notification socket.
const VARIABLE: &str = "NOTIFY_SOCKET";

/// Send timeout for a full socket.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The watchdog interval in microseconds and the watched PID, if the unit sets `WatchdogSec`.
const WATCHDOG: [&str; 2] = ["WATCHDOG_USEC", "WATCHDOG_PID"];

/// The notification socket, if any.
#[derive(Debug, Clone)]
pub(super) struct Systemd(Option<Arc<(UnixDatagram, SocketAddr)>>);

impl Systemd {
    /// Opens the notification socket, if set. Call it before dropping root privileges.
    pub(super) fn from_env() -> Self {
        let Some(name) = std::env::var_os(VARIABLE).filter(|name| !name.is_empty()) else {
            return Self(None);
        };
        let address = match name.as_bytes().strip_prefix(b"@") {
            #[cfg(target_os = "linux")]
            Some(name) => SocketAddr::from_abstract_name(name),
            _ => SocketAddr::from_pathname(&name),
        };
        let open = |address| {
            let socket = UnixDatagram::unbound()?;
            socket.set_write_timeout(Some(TIMEOUT))?;
            // The connection survives the privilege drop. `tell` reports an unreachable socket.
            let _ = socket.connect_addr(&address);
            Ok(Arc::new((socket, address)))
        };
        match address.and_then(open) {
            Ok(way) => Self(Some(way)),
            Err(error) => {
                tracing::warn!(?name, %error, "cannot use {VARIABLE}: systemd is not notified");
                Self(None)
            }
        }
    }

    /// Reports that clients can connect.
    pub(super) fn notify_ready(&self) {
        self.notify("READY=1");
    }

    /// Reports a reload; [`Systemd::notify_ready`] follows.
    pub(super) fn notify_reloading(&self) {
        let now = clock_gettime(ClockId::Monotonic);
        self.notify(&format!(
            "RELOADING=1\nMONOTONIC_USEC={}",
            now.tv_sec * 1_000_000 + now.tv_nsec / 1_000
        ));
    }

    /// Reports shutdown.
    pub(super) fn notify_stopping(&self) {
        self.notify("STOPPING=1");
    }

    /// A future that sends watchdog keep-alives; `None` if the watchdog is disabled.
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
                systemd.notify("WATCHDOG=1");
            }
        })
    }

    fn notify(&self, state: &str) {
        let Some((socket, address)) = self.0.as_deref() else { return };
        // Try the address first, because systemd may have recreated its socket.
        if let Err(error) = socket.send_to_addr(state.as_bytes(), address)
            && socket.send(state.as_bytes()).is_err()
        {
            tracing::warn!(state, %error, "cannot notify systemd");
        }
    }
}
