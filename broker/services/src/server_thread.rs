//! Serves a port on a dedicated thread, so that it delays neither acceptors nor workers. IO.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;

use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::network::bind_tcp;

/// The TCP listen backlog.
const BACKLOG: i32 = 1024;

/// Binds `address` and listens on it.
pub fn listen(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    bind_tcp(address).and_then(|socket| socket.listen(BACKLOG).map(|()| socket.into()))
}

/// Starts the thread, tied to a task in `tasks`, and returns the bound address.
pub fn start<F: Future<Output = ()>>(
    tasks: &mut JoinSet<()>,
    name: &'static str,
    socket: std::net::TcpListener,
    serve: impl FnOnce(TcpListener) -> F + Send + 'static,
) -> io::Result<SocketAddr> {
    let address = socket.local_addr()?;
    let (mut running, ended) = oneshot::channel::<Infallible>();
    let run = move || -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let listener = TcpListener::from_std(socket)?;
            tokio::select! {
                () = serve(listener) => {}
                () = running.closed() => {}
            }
            Ok(())
        })
    };
    let thread = std::thread::Builder::new().name(name.into()).spawn(move || {
        if let Err(error) = run() {
            tracing::error!(%error, "cannot serve {name}");
        }
    });
    thread?;
    tasks.spawn(async move {
        let _ = ended.await;
    });
    Ok(address)
}
