//! Log destinations and the log writer thread. IO.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_config::Log;
use rustix::io::Errno;
use tracing::Level;

use super::queue::{Lines, Queue};

/// Maximum bytes per write: the size of an atomic pipe write.
const CHUNK_BYTES: usize = 4_096;

/// Retry interval for a full pipe that another process has made non-blocking.
const FULL_PIPE_PAUSE: Duration = Duration::from_millis(10);

/// The syslog socket.
const SYSLOG: &str = "/dev/log";

/// The broker's group may read it.
const FILE_MODE: u32 = 0o640;

/// Drains the queue for the lifetime of the process.
pub(super) fn run_writer(queue: &Queue, mut places: Outputs) {
    let mut lines = Lines::default();
    loop {
        let errand = queue.next_batch(&mut lines);
        let lost = places.write(&lines, queue);
        if errand.reopen {
            places.reopen();
        }
        match errand.dropped + lost {
            0 => {}
            // Logged as an error, so that it appears at every level.
            lines => {
                tracing::error!(lines, "log lines were dropped: the log output is too slow")
            }
        }
    }
}

/// The destinations that receive every line.
#[derive(Debug, Default)]
pub(super) struct Outputs {
    stderr: bool,
    stdout: bool,
    file: Option<LogFile>,
    syslog: Option<Syslog>,
}

impl Outputs {
    /// Opens the configured destinations and returns any errors. Falls back to standard error if
    /// the file cannot be opened.
    pub(super) fn open(log: &Log) -> (Self, Vec<String>) {
        let mut failed = Vec::new();
        let file = log.file.as_ref().and_then(|path| match LogFile::open(path) {
            Ok(file) => Some(file),
            Err(error) => {
                let path = path.display();
                failed.push(format!(
                    "cannot open the log file {path}, logging to standard error: {error}"
                ));
                None
            }
        });
        let syslog = log.syslog_facility.and_then(|facility| Syslog::new(facility).ok());
        let stderr = log.stderr || !failed.is_empty();
        let places = Self { stderr, stdout: log.stdout, file, syslog };
        (places, failed)
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.stderr && self.are_only_stderr()
    }

    pub(super) fn are_only_stderr(&self) -> bool {
        !self.stdout && self.file.is_none() && self.syslog.is_none()
    }

    pub(super) fn are_only_syslog(&self) -> bool {
        !self.stderr && !self.stdout && self.file.is_none()
    }

    /// Writes the lines to every destination. When the file becomes writable again, returns the
    /// number of lines that it lost.
    fn write(&mut self, lines: &Lines, queue: &Queue) -> u64 {
        let mut missing = 0;
        // Write the file first, since it never blocks on a reader.
        if let Some(file) = &mut self.file {
            for (chunk, count) in lines.chunks(CHUNK_BYTES) {
                missing += file.write(chunk, count);
                queue.record_progress();
            }
        }
        if let Some(syslog) = &mut self.syslog {
            for (line, level) in lines.iter() {
                syslog.write(line, level);
                queue.record_progress();
            }
        }
        if self.stdout {
            print(io::stdout(), lines, queue);
        }
        if self.stderr {
            print(io::stderr(), lines, queue);
        }
        missing
    }

    fn reopen(&mut self) {
        if let Some(file) = &mut self.file
            && let Err(error) = file.reopen()
        {
            let path = file.path.display();
            tracing::error!(%path, %error, "cannot reopen the log file; still writing to the old one");
        }
    }
}

/// Bypasses the standard library's lock, so that a blocked write does not block other threads.
fn print(stream: impl AsFd, lines: &Lines, queue: &Queue) {
    for (chunk, _) in lines.chunks(CHUNK_BYTES) {
        if write_all(&stream, chunk).is_err() {
            // The stream is closed, so the error cannot be reported.
            return;
        }
        queue.record_progress();
    }
}

fn write_all(stream: impl AsFd, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match rustix::io::write(&stream, bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => bytes = &bytes[count..],
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => std::thread::sleep(FULL_PIPE_PAUSE),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The log file. Counts lines lost to write errors, such as a full disk.
#[derive(Debug)]
struct LogFile {
    path: PathBuf,
    file: File,
    missing: u64,
}

impl LogFile {
    fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), file: append_to(path)?, missing: 0 })
    }

    fn reopen(&mut self) -> io::Result<()> {
        self.file = append_to(&self.path)?;
        Ok(())
    }

    /// Returns the number of lines lost before this chunk.
    fn write(&mut self, chunk: &[u8], lines: u64) -> u64 {
        match write_all(&self.file, chunk) {
            Ok(()) => std::mem::take(&mut self.missing),
            Err(error) => {
                if self.missing == 0 {
                    let path = self.path.display();
                    let _ = writeln!(io::stderr(), "cannot write the log file {path}: {error}");
                }
                self.missing += lines;
                0
            }
        }
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(FILE_MODE).open(path)
}

/// A syslog client that uses the C library's form of RFC 3164.
#[derive(Debug)]
struct Syslog {
    socket: UnixDatagram,
    facility: u8,
    message: Vec<u8>,
}

impl Syslog {
    fn new(facility: u8) -> io::Result<Self> {
        Ok(Self { socket: UnixDatagram::unbound()?, facility, message: Vec::new() })
    }

    fn write(&mut self, line: &[u8], level: Level) {
        self.message.clear();
        let (priority, process) = (priority(self.facility, level), std::process::id());
        let _ = write!(self.message, "<{priority}>mqtt-broker[{process}]: ");
        self.message.extend_from_slice(line.trim_ascii());
        // Without a syslog daemon, the error cannot be reported.
        let _ = self.socket.send_to(&self.message, SYSLOG);
    }
}

/// Spec: RFC 5424 section 6.2.1.
fn priority(facility: u8, level: Level) -> u8 {
    let severity = match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        Level::DEBUG | Level::TRACE => 7,
    };
    facility * 8 + severity
}
