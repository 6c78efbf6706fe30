//! A server's process, with its own directory, ports and certificate.

use std::fs::{self};
use std::io::{Seek as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use broker_config::RemoteTls;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use test_kit::certificates::{ALWAYS, Ca, params};
use test_kit::{Process, free_port, within};

const START_MAX: Duration = Duration::from_secs(120);

/// A running server. Dropping it stops the process and removes the directory.
pub struct Server {
    pub(crate) site: Site,
    command: Command,
    ready: &'static str,
    stop: Signal,
    pub(crate) crash: Signal,
    child: Option<Process>,
}

/// Two free ports, and a directory with `ca.pem`, `cert.pem` and `key.pem` for 127.0.0.1.
pub(crate) struct Site {
    pub(crate) dir: TempDir,
    pub(crate) port: u16,
    /// For servers that offer TLS on a second port.
    pub(crate) tls_port: u16,
}

impl Site {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let site = Self { dir, port: free_port(), tls_port: free_port() };
        let ca = Ca::root("test CA");
        let leaf = ca.issue(&params(&["127.0.0.1"], ALWAYS));
        site.write("ca.pem", &ca.pem);
        site.write("cert.pem", &leaf.alone);
        site.write("key.pem", &leaf.key);
        site
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("a writable folder");
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o600)).expect("own file");
    }

    /// A command that runs in the directory, written as `@`. Spaces separate the arguments.
    pub(crate) fn command(&self, program: impl AsRef<Path>, arguments: &str) -> Command {
        let dir = self.dir.path().to_string_lossy();
        let mut command = Command::new(program.as_ref());
        command.args(arguments.split_whitespace().map(|word| word.replace('@', &dir)));
        command.current_dir(&self.dir).env("LC_ALL", "C");
        command
    }

    /// Starts `command`, and waits until it prints `ready` and listens.
    pub(crate) fn serve(self, command: Command, ready: &'static str, stop: Signal) -> Server {
        let mut server =
            Server { site: self, command, ready, stop, crash: Signal::KILL, child: None };
        server.restart();
        server
    }
}

impl Server {
    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.site.port
    }

    /// `127.0.0.1:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port())
    }

    /// The directory with the server's data, `log`, `ca.pem`, `cert.pem` and `key.pem`.
    pub fn dir(&self) -> &Path {
        self.site.dir.path()
    }

    /// The process's identifier, while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(|child| child.id())
    }

    /// Settings that trust the server's certificate.
    pub fn tls(&self) -> RemoteTls {
        RemoteTls { ca_file: Some(self.site.path("ca.pem")), ..RemoteTls::default() }
    }

    /// Stops the process, and keeps its data.
    pub fn stop(&mut self) {
        self.end(self.stop);
    }

    /// Ends the process as a crash does, and keeps its data.
    pub fn kill(&mut self) {
        self.end(self.crash);
    }

    fn end(&mut self, signal: Signal) {
        if let Some(mut child) = self.child.take()
            && matches!(child.try_wait(), Ok(None))
        {
            let _ = kill_process(Pid::from_child(&child), signal);
            let _ = child.wait();
        }
    }

    /// Stops the process if it runs, and starts it on the same ports.
    pub fn restart(&mut self) {
        self.stop();
        let (address, ready) = (self.address(), self.ready);
        let child = Process::logged(&mut self.command, &self.site.path("log"));
        let is_up =
            |it: &Process| it.printed().contains(ready) && TcpStream::connect(&address).is_ok();
        let child = self.child.insert(child.expect("the server's program"));
        child.until(within(START_MAX), "the server starts", is_up).expect("a running server");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Runs a command with `input`, and returns its output.
pub(crate) fn run(command: &mut Command, input: &str) -> String {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(input.as_bytes()).and_then(|()| file.rewind()).expect("a writable file");
    let output = command.stdin(file).output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    let [out, errors] = [&output.stdout, &output.stderr].map(|b| String::from_utf8_lossy(b));
    assert!(output.status.success(), "{command:?} failed:\n{errors}\n{out}");
    out.trim().to_owned()
}
