//! A TCP proxy whose connections a test can cut.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::thread;

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Open,
    Stalled,
    OneWay,
    Cut,
    Ended,
}

struct State {
    mode: Mode,
    sockets: Vec<Weak<TcpStream>>,
    connections: usize,
}

struct Link {
    state: Mutex<State>,
    changed: Condvar,
}

/// Forwards connections to one address, until it is dropped.
pub struct Proxy {
    address: SocketAddr,
    link: Arc<Link>,
}

impl Proxy {
    /// Starts a proxy in front of `target`, which is `host:port`.
    pub fn start(target: &str) -> Self {
        Self::start_on(TcpListener::bind("127.0.0.1:0").expect("a free port"), target)
    }

    /// The same with a bound listener.
    pub fn start_on(listener: TcpListener, target: &str) -> Self {
        let address = listener.local_addr().expect("a bound socket");
        let state = Mutex::new(State { mode: Mode::Open, sockets: Vec::new(), connections: 0 });
        let link = Arc::new(Link { state, changed: Condvar::new() });
        let (shared, target) = (link.clone(), target.to_owned());
        thread::spawn(move || {
            let is_running = |_: &TcpStream| shared.state().mode != Mode::Ended;
            for client in listener.incoming().flatten().take_while(is_running) {
                // A target that is down closes the client's connection.
                let _ = shared.join(client, &target);
            }
        });
        Self { address, link }
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// `127.0.0.1:port`.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// The number of connections that it has accepted.
    pub fn connections(&self) -> usize {
        self.link.state().connections
    }

    /// Closes all current and new connections. Stalled data is lost.
    pub fn cut(&self) {
        self.link.set(Mode::Cut);
    }

    /// Stalls all traffic, but keeps the connections open.
    pub fn stall(&self) {
        self.link.set(Mode::Stalled);
    }

    /// Forwards requests, but stalls responses.
    pub fn stall_answers(&self) {
        self.link.set(Mode::OneWay);
    }

    /// Resumes forwarding.
    pub fn heal(&self) {
        self.link.set(Mode::Open);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.link.set(Mode::Ended);
        // The connection wakes the listening thread, which then ends.
        let _ = TcpStream::connect(self.address);
    }
}

impl Link {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic under the lock")
    }

    fn set(&self, mode: Mode) {
        let mut state = self.state();
        state.mode = mode;
        if matches!(mode, Mode::Cut | Mode::Ended) {
            for socket in state.sockets.drain(..).filter_map(|socket| socket.upgrade()) {
                let _ = socket.shutdown(Shutdown::Both);
            }
        }
        self.changed.notify_all();
    }

    fn join(self: &Arc<Self>, client: TcpStream, target: &str) -> io::Result<()> {
        let mut state = self.state();
        state.connections += 1;
        if matches!(state.mode, Mode::Cut | Mode::Ended) {
            return Ok(());
        }
        let (client, server) = (Arc::new(client), Arc::new(TcpStream::connect(target)?));
        for (from, to, is_answer) in
            [(client.clone(), server.clone(), false), (server, client, true)]
        {
            to.set_nodelay(true)?;
            state.sockets.push(Arc::downgrade(&from));
            let link = self.clone();
            thread::spawn(move || link.copy(&from, &to, is_answer));
        }
        Ok(())
    }

    fn copy(&self, mut from: &TcpStream, mut to: &TcpStream, is_answer: bool) {
        let is_held = |mode| mode == Mode::Stalled || is_answer && mode == Mode::OneWay;
        let mut buffer = [0; 16 * 1024];
        loop {
            let length = from.read(&mut buffer).unwrap_or(0);
            drop(self.changed.wait_while(self.state(), |state| is_held(state.mode)));
            if length == 0 || to.write_all(&buffer[..length]).is_err() {
                let _ = to.shutdown(Shutdown::Write);
                return;
            }
        }
    }
}
