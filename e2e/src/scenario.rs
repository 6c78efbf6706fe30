//! The scenario runner. Scenarios share one cluster and run sequentially in each thread. The first
//! failure prints diagnostics immediately, and the remaining scenarios are skipped. The report ends
//! with the line "N passed, N failed".

use std::fmt;
use std::future::Future;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;

/// Counts passed and failed scenarios.
pub struct Report {
    counts: Mutex<Counts>,
    only: Vec<String>,
    is_smoke_run: bool,
    diagnose: Box<dyn Fn() + Sync>,
}

#[derive(Debug, Default)]
struct Counts {
    passed: u32,
    failed: Vec<String>,
    skipped: u32,
}

impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { counts, only, .. } = self;
        f.debug_struct("Report").field("counts", counts).field("only", only).finish_non_exhaustive()
    }
}

impl Report {
    /// Selects the scenarios whose names contain a word in `only` (comma-separated; empty for all).
    /// `diagnose` prints diagnostics right after a failure.
    #[must_use]
    pub fn new(only: &str, diagnose: impl Fn() + Sync + 'static) -> Self {
        let only = only.split(',').filter(|word| !word.is_empty()).map(str::to_owned).collect();
        Self { counts: Mutex::default(), only, is_smoke_run: false, diagnose: Box::new(diagnose) }
    }

    /// In a smoke run, only [`Report::smoke`] and [`Report::required`] scenarios run.
    #[must_use]
    pub fn smoke_run(self, is_smoke_run: bool) -> Self {
        Self { is_smoke_run, ..self }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a scenario with a timeout, and prints its result. Skips it if unselected or after a
    /// failure.
    pub async fn scenario(
        &self,
        name: &str,
        within: Duration,
        steps: impl Future<Output = Result<()>>,
    ) {
        if self.is_smoke_run {
            println!("---- {name}: not a smoke scenario");
            return;
        }
        self.smoke(name, within, steps).await;
    }

    /// As [`Report::scenario`], for a scenario that is also part of a smoke run.
    pub async fn smoke(
        &self,
        name: &str,
        within: Duration,
        steps: impl Future<Output = Result<()>>,
    ) {
        if !self.only.is_empty() && !self.only.iter().any(|word| name.contains(word.as_str())) {
            println!("---- {name}: left out");
            return;
        }
        self.required(name, within, steps).await;
    }

    /// As [`Report::scenario`], for a prerequisite of other scenarios, which is always selected.
    pub async fn required(
        &self,
        name: &str,
        within: Duration,
        steps: impl Future<Output = Result<()>>,
    ) {
        if !self.counts().failed.is_empty() {
            println!("skip {name}");
            self.counts().skipped += 1;
            return;
        }
        println!("==== {name}");
        let started = Instant::now();
        let outcome = match tokio::time::timeout(within, steps).await {
            Ok(outcome) => outcome,
            Err(_) => Err(anyhow::anyhow!("not finished after {within:?}")),
        };
        let seconds = started.elapsed().as_secs_f64();
        match outcome {
            Ok(()) => {
                println!("ok   {name} ({seconds:.1} s)");
                self.counts().passed += 1;
            }
            Err(error) => {
                println!("FAIL {name} ({seconds:.1} s)\n     {error:#}");
                self.counts().failed.push(name.to_owned());
                (self.diagnose)();
            }
        }
    }

    /// Prints the summary. Returns whether all selected scenarios passed.
    pub fn close(&self) -> bool {
        let Counts { passed, failed, skipped } = &*self.counts();
        for name in failed {
            println!("failed: {name}");
        }
        if *skipped > 0 {
            println!("skipped after it: {skipped}");
        }
        println!("{passed} passed, {} failed", failed.len());
        failed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const WITHIN: Duration = Duration::from_secs(60);

    fn run(only: &str, names: [&str; 3], fails: &str) -> (bool, Vec<String>) {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let note = |what: &str| seen.lock().unwrap().push(what.to_owned());
        let diagnosed = Arc::clone(&seen);
        let report = Report::new(only, move || diagnosed.lock().unwrap().push("diagnosed".into()));
        let steps = async |name: &str| {
            note(name);
            anyhow::ensure!(name != fails, "it fails");
            Ok(())
        };
        let all = async {
            report.required(names[0], WITHIN, steps(names[0])).await;
            report.scenario(names[1], WITHIN, steps(names[1])).await;
            report.scenario(names[2], WITHIN, steps(names[2])).await;
            report.close()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let passed = runtime.expect("a runtime").block_on(all);
        let seen = seen.lock().unwrap().clone();
        (passed, seen)
    }

    #[test]
    fn a_failure_is_diagnosed_first_and_the_remaining_scenarios_are_skipped() {
        let names = ["install", "upgrade", "removal"];
        assert_eq!(
            run("", names, "upgrade"),
            (false, vec!["install".into(), "upgrade".into(), "diagnosed".into()])
        );
        assert_eq!(run("", names, "nothing"), (true, names.map(str::to_owned).to_vec()));
    }

    #[tokio::test]
    async fn a_smoke_run_has_only_the_smoke_scenarios_and_a_full_run_has_all() {
        for (is_smoke_run, expected) in [(true, 2), (false, 3)] {
            let report = Report::new("", || {}).smoke_run(is_smoke_run);
            report.required("install", WITHIN, async { Ok(()) }).await;
            report.smoke("upgrade", WITHIN, async { Ok(()) }).await;
            assert_eq!(report.counts().passed, 2);
            report.scenario("removal", WITHIN, async { Ok(()) }).await;
            assert_eq!(report.counts().passed, expected);
        }
    }

    #[test]
    fn unselected_scenarios_are_skipped_unless_others_depend_on_them() {
        let names = ["install", "upgrade", "removal"];
        let (passed, seen) = run("upgr,x", names, "nothing");
        assert_eq!((passed, seen), (true, vec!["install".into(), "upgrade".into()]));
    }
}
