//! Where log lines are written to, and the thread that writes them. IO.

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

/// Bytes that are written at once: what a pipe takes in one piece.
const CHUNK_BYTES: usize = 4_096;

/// Between two attempts to write to a pipe that is full, and that its other owner has made non-blocking.
const FULL_PIPE_PAUSE: Duration = Duration::from_millis(10);

/// Where the system's log listens.
const SYSLOG: &str = "/dev/log";

/// The broker's group may read it.
const FILE_MODE: u32 = 0o640;

/// Writes what is in the queue, for as long as the process lives.
pub(super) fn write(queue: &Queue, mut places: Places) {
    let mut lines = Lines::default();
    loop {
        let errand = queue.next(&mut lines);
        let lost = places.write(&lines, queue);
        if errand.reopen {
            places.reopen();
        }
        match errand.dropped + lost {
            0 => {}
            // An error, so that it is told at every level.
            lines => {
                tracing::error!(lines, "lines are missing in the log: it is written too slowly")
            }
        }
    }
}

/// Every place that gets each line.
#[derive(Debug, Default)]
pub(super) struct Places {
    stderr: bool,
    stdout: bool,
    file: Option<LogFile>,
    syslog: Option<Syslog>,
}

impl Places {
    /// The places that the configuration names, and what is wrong with some. Standard error stands in
    /// for a file that can't be opened.
    pub(super) fn open(log: &Log) -> (Self, Vec<String>) {
        let mut failed = Vec::new();
        let file = log.file.as_ref().and_then(|path| match LogFile::open(path) {
            Ok(file) => Some(file),
            Err(error) => {
                let path = path.display();
                failed.push(format!(
                    "the log file {path} can't be opened, the log goes to standard error: {error}"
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

    /// Writes the lines everywhere. Gives how many are missing in the file since it could not be
    /// written, once it can be again.
    fn write(&mut self, lines: &Lines, queue: &Queue) -> u64 {
        let mut missing = 0;
        // The file first: it never waits for a reader.
        if let Some(file) = &mut self.file {
            for (chunk, count) in lines.chunks(CHUNK_BYTES) {
                missing += file.write(chunk, count);
                queue.has_progressed();
            }
        }
        if let Some(syslog) = &mut self.syslog {
            for (line, level) in lines.iter() {
                syslog.write(line, level);
                queue.has_progressed();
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
            tracing::error!(%path, %error, "the log file can't be opened anew, the old one is written on");
        }
    }
}

/// Past the library's lock: a write that waits holds up nobody else who prints.
fn print(stream: impl AsFd, lines: &Lines, queue: &Queue) {
    for (chunk, _) in lines.chunks(CHUNK_BYTES) {
        if write_all(&stream, chunk).is_err() {
            // Where nobody reads any more there is nobody to tell either.
            return;
        }
        queue.has_progressed();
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

/// The log file. What can't be written, because the disk is full for example, is counted.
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

    /// Gives how many lines are missing before these.
    fn write(&mut self, chunk: &[u8], lines: u64) -> u64 {
        match write_all(&self.file, chunk) {
            Ok(()) => std::mem::take(&mut self.missing),
            Err(error) => {
                if self.missing == 0 {
                    let path = self.path.display();
                    let _ = writeln!(io::stderr(), "the log file {path} can't be written: {error}");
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

/// The system's log, by the protocol of RFC 3164 as the C library speaks it.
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
        // Where no system's log listens there is nobody to tell.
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
