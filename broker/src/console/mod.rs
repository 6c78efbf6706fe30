//! The web console's server: static files in front of the admin API, on its own port and thread.
//!
//! Layer: beside the admin API. IO. `page` holds the files that `build.rs` embeds.

mod middleware;
mod static_files;

use std::net::{SocketAddr, TcpListener};

use broker_config::Config;
use tokio::task::JoinSet;

use crate::run::StartError;
use broker_admin::AdminContext;
use broker_services::server_thread;

pub(crate) use middleware::add_console;
pub(crate) use static_files::content_type;

/// The bound port, before the thread runs.
pub(crate) struct ConsolePort(TcpListener);

impl ConsolePort {
    /// Binds the port; `None`: the console has none.
    pub(crate) fn open(config: &Config) -> Result<Option<Self>, StartError> {
        let bind = |address| {
            let failed = |source| StartError::Bind { what: "console.listen", address, source };
            server_thread::listen(address).map(Self).map_err(failed)
        };
        config.console.listen.map(bind).transpose()
    }

    /// Starts the thread, which stops with `tasks`. Returns the bound address.
    pub(crate) fn start(
        self,
        tasks: &mut JoinSet<()>,
        config: &Config,
        context: AdminContext,
    ) -> Result<SocketAddr, StartError> {
        let console = config.console.clone();
        let serve =
            move |listener| broker_admin::serve_console(listener, context, console, add_console);
        server_thread::start(tasks, "console", self.0, serve)
            .map_err(|source| StartError::Thread { name: "console", source })
    }
}
