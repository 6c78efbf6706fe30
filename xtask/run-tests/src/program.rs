//! A test binary built by cargo, and its process. IO.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Tests with one of these in their name run last. All that use the API server have the first. The
/// others commit megabytes on one thread, within the brokers' own timeouts.
const LAST: [&str; 4] = [
    "api_server",
    "the_largest_packet_is_committed",
    "an_edit_too_large_for_one_command",
    "an_ordered_feed_starts_with_retained_messages",
];

/// A test binary, and a selection of its tests.
#[derive(Clone)]
pub(crate) struct Program {
    /// Its source, as in `broker/tests/main.rs`.
    pub(crate) name: String,
    /// The names of the selected tests.
    pub(crate) tests: Vec<String>,
    /// Whether they run after all other tests.
    pub(crate) runs_last: bool,
    /// Whether its tests wait for processes and servers, as opposed to being CPU-bound.
    pub(crate) waits: bool,
    executable: PathBuf,
    package: PathBuf,
}

impl Program {
    /// The binaries in cargo's messages that contain a selected test, in start order. A binary is
    /// listed twice if only some of those tests use the API server.
    pub(crate) fn all_of(messages: &str, words: &[String]) -> Result<Vec<Self>> {
        let root = std::env::current_dir()?;
        let mut programs = Vec::new();
        for line in messages.lines() {
            let message: Value = serde_json::from_str(line).context("invalid cargo message")?;
            let Some(program) = Self::of(&message, &root) else { continue };
            let runs_last =
                |name: &String| program.waits && LAST.iter().any(|it| name.contains(it));
            let (tests, others) = program.list(words)?.into_iter().partition(runs_last);
            let name = format!("{} (last)", program.name);
            programs.push(Self { name, tests, runs_last: true, ..program.clone() });
            programs.push(Self { tests: others, ..program });
        }
        programs.retain(|program| !program.tests.is_empty());
        // The longest must start first. Each test of the simulation runs many seeds.
        let weight = |program: &Self| if program.name.ends_with("/seeds.rs") { 25 } else { 1 };
        programs.sort_by_key(|program| Reverse(program.tests.len() * weight(program)));
        Ok(programs)
    }

    fn of(message: &Value, root: &Path) -> Option<Self> {
        message["profile"]["test"].as_bool().filter(|is_test| *is_test)?;
        let source = Path::new(message["target"]["src_path"].as_str()?);
        let manifest = Path::new(message["manifest_path"].as_str()?);
        let text = fs::read_to_string(manifest).unwrap_or_default();
        let has_servers = ["test-kit", "test-servers"].iter().any(|name| text.contains(name));
        Some(Self {
            waits: has_servers && message["target"]["kind"][0] == "test",
            name: source.strip_prefix(root).unwrap_or(source).display().to_string(),
            tests: Vec::new(),
            runs_last: false,
            executable: message["executable"].as_str()?.into(),
            package: manifest.parent()?.to_owned(),
        })
    }

    /// The command as cargo would run it.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package);
        command.stdin(Stdio::null());
        command
    }

    /// I/O-bound tests need more threads than cores, and the largest binary must not finish last.
    fn threads(&self, cores: usize) -> usize {
        if self.waits { cores + 1 + self.tests.len() / 250 } else { cores }
    }

    fn list(&self, words: &[String]) -> Result<Vec<String>> {
        let is_selected =
            words.iter().any(|word| word.ends_with('/') && self.name.starts_with(word));
        let words = words.iter().filter(|word| !is_selected || word.starts_with("--skip="));
        let output =
            self.command().args(words).arg("--list").output().with_context(|| self.name.clone())?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "cannot list the tests of {}: {errors}", self.name);
        let list = String::from_utf8_lossy(&output.stdout);
        Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// Starts the binary. Output goes to a file, since a leaked child would keep a pipe open.
    pub(crate) fn start(self, dir: &Path, cores: usize) -> Result<Running> {
        let stem = self.name.replace(".rs", "").replace(['/', ' '], "-").replace(['(', ')'], "");
        let log = dir.join(stem).with_extension("log");
        File::create(log.with_extension("left-out"))?;
        let file = File::create(&log)?;
        let mut command = self.command();
        command.arg("--exact").args(&self.tests);
        if std::env::var_os("RUST_TEST_THREADS").is_none() {
            command.arg(format!("--test-threads={}", self.threads(cores)));
        }
        // libtest takes this option if the variable is set. To a rustc that a test starts, the value
        // is the name of another crate, and so unlocks nothing.
        command.args(["-Zunstable-options", "--report-time"]).env("RUSTC_BOOTSTRAP", "libtest");
        command.env("DUNLIN_TEST_LEFT_OUT", log.with_extension("left-out"));
        let child = command.stdout(file.try_clone()?).stderr(file).spawn()?;
        Ok(Running { program: self, started: Instant::now(), child, log })
    }
}

/// A started test binary.
pub(crate) struct Running {
    pub(crate) program: Program,
    pub(crate) started: Instant,
    child: Child,
    log: PathBuf,
}

impl Running {
    /// The exit status, if it has exited.
    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// The output so far.
    pub(crate) fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// The list of its skipped tests.
    pub(crate) fn left_out(&self) -> String {
        fs::read_to_string(self.log.with_extension("left-out")).unwrap_or_default()
    }

    /// The number of finished tests.
    pub(crate) fn ended(&self) -> usize {
        let is_end = |line: &&str| line.starts_with("test ") && line.contains(" ... ");
        self.output().lines().filter(is_end).count()
    }
}
