//! Runs the test binaries of a cargo build in parallel. Most tests wait for processes, so `cargo
//! test`, which runs one binary at a time, leaves the cores idle. IO.
//!
//! `run-tests DIR [WORD...]` reads cargo's JSON messages from `DIR/build.json`, and writes its logs
//! there. With words, only tests whose names contain one of them run. A word that ends in `/`
//! selects all tests below that directory, and `--skip=WORD` excludes tests.
#![allow(clippy::print_stdout, reason = "reports go to standard output")]

mod program;
mod report;

use std::fs;
use std::num::NonZero;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use program::{Program, Running};
use report::{Outcome, Summary};

/// The longest time without a line of progress.
const SILENCE_MAX: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(20);

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (dir, words) = arguments.split_first().context("usage: run-tests DIR [WORD...]")?;
    let dir = Path::new(dir);
    let build = fs::read_to_string(dir.join("build.json")).context("read build.json")?;
    let programs = Program::all_of(&build, words)?;
    ensure!(!programs.is_empty(), "no test has one of {words:?} in its name");

    let summary = run(programs, dir)?;
    let list = dir.join("left-out.txt");
    fs::write(&list, summary.left_out_list())?;
    print!("{}", summary.text(&list));
    Ok(if summary.has_passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the test binaries in order, and prints a line as each exits. Four run concurrently, of
/// which at most three are I/O-bound.
///
/// Some tests, such as those against the API server, run last. Each needs much CPU time on a single
/// thread, and would miss its deadline beside the dozens of broker processes of the other tests.
fn run(mut programs: Vec<Program>, dir: &Path) -> Result<Summary> {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    let total: usize = programs.iter().map(|program| program.tests.len()).sum();
    println!("== running {total} tests");
    let mut running: Vec<Running> = Vec::new();
    let (mut summary, mut ended, mut told) = (Summary::default(), 0, Instant::now());
    loop {
        let mut unfinished = programs.iter().chain(running.iter().map(|one| &one.program));
        let is_last_round = unfinished.all(|program| program.runs_last);
        for waits in [true, false] {
            let waiting = running.iter().filter(|one| one.program.waits).count();
            let room = (4 - running.len()).min(if waits { 3 - waiting } else { 4 });
            let is_next = |it: &mut Program| it.waits == waits && it.runs_last == is_last_round;
            for program in programs.extract_if(.., is_next).take(room) {
                running.push(program.start(dir, cores)?);
            }
        }
        let progress = |ended: usize, running: &[Running]| {
            format!("[{:>4}/{total}]", ended + running.iter().map(Running::ended).sum::<usize>())
        };
        let finished =
            running.iter_mut().enumerate().find_map(|(at, one)| Some((at, one.status()?)));
        if let Some((at, status)) = finished {
            let one = running.remove(at);
            let outcome = Outcome::read(&one.output(), &one.left_out(), status.success());
            ended += one.program.tests.len();
            let (name, seconds) = (&one.program.name, one.started.elapsed().as_secs_f64());
            println!("{} {seconds:>5.1} s  {name}: {outcome}", progress(ended, &running));
            print!("{}", outcome.details);
            summary.add(name, outcome);
            told = Instant::now();
        } else if running.is_empty() {
            return Ok(summary);
        } else if told.elapsed() > SILENCE_MAX {
            let names: Vec<&str> = running.iter().map(|one| one.program.name.as_str()).collect();
            println!("{} running: {}", progress(ended, &running), names.join(", "));
            told = Instant::now();
        } else {
            std::thread::sleep(POLL);
        }
    }
}
