//! Parses test output and formats the summary. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::path::Path;

/// How many of the slowest tests the summary names.
const SLOWEST: usize = 10;

/// The results of one test binary.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Excludes skipped tests, which libtest counts as passed.
    passed: usize,
    failed: Vec<String>,
    /// The missing prerequisites of each skipped test.
    left_out: BTreeMap<String, BTreeSet<String>>,
    /// Each test with its wall time in seconds.
    times: Vec<(String, f64)>,
    /// The output of the failed tests.
    pub(crate) details: String,
}

impl Outcome {
    /// Parses a binary's output and its list of skipped tests.
    pub(crate) fn read(output: &str, left_out: &str, has_succeeded: bool) -> Self {
        let mut outcome = Self { times: times(output), ..Self::default() };
        if !has_succeeded {
            let names = output.rsplit_once("\nfailures:\n").map_or("", |(_, names)| names);
            let names = names.lines().map_while(|line| line.strip_prefix("    "));
            outcome.failed = names.map(str::to_owned).collect();
            outcome.details = output[output.find("\nfailures:\n").unwrap_or(0)..].to_owned();
        }
        let passed = output.lines().rev().find_map(|line| {
            let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
            counts.split_once(" passed")?.0.parse::<usize>().ok()
        });
        if outcome.failed.is_empty() && (passed.is_none() || !has_succeeded) {
            outcome.failed.push("the binary exited before its tests ended".to_owned());
        }
        for (test, need) in left_out.lines().filter_map(|line| line.split_once('\t')) {
            if !outcome.failed.iter().any(|failed| failed == test) {
                outcome.left_out.entry(test.to_owned()).or_default().insert(need.to_owned());
            }
        }
        outcome.passed = passed.unwrap_or(0).saturating_sub(outcome.left_out.len());
        outcome
    }
}

/// Reads libtest's lines `test NAME ... ok <1.250s>`.
fn times(output: &str) -> Vec<(String, f64)> {
    let time = |line: &str| {
        let (name, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
        let seconds = result.rsplit_once('<')?.1.strip_suffix("s>")?;
        Some((name.to_owned(), seconds.parse().ok()?))
    };
    output.lines().filter_map(time).collect()
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed", self.passed)?;
        let others = [(self.failed.len(), "FAILED"), (self.left_out.len(), "left out")];
        let mut others = others.into_iter().filter(|(count, _)| *count > 0);
        others.try_for_each(|(count, word)| write!(f, ", {count} {word}"))
    }
}

/// The results of all binaries. Test names are prefixed with the binary's name.
#[derive(Debug, Default)]
pub(crate) struct Summary(Outcome);

impl Summary {
    pub(crate) fn add(&mut self, program: &str, outcome: Outcome) {
        let named = |test: String| format!("{program} {test}");
        self.0.passed += outcome.passed;
        self.0.failed.extend(outcome.failed.into_iter().map(named));
        self.0.left_out.extend(outcome.left_out.into_iter().map(|(test, of)| (named(test), of)));
        self.0.times.extend(outcome.times.into_iter().map(|(test, time)| (named(test), time)));
        self.0.times.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        self.0.times.truncate(SLOWEST);
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.0.failed.is_empty()
    }

    /// One line per skipped test, with its missing prerequisites.
    pub(crate) fn left_out_list(&self) -> String {
        let line = |(test, needs): (&String, &BTreeSet<String>)| {
            format!("{test}: {}\n", Vec::from_iter(needs.iter().cloned()).join("; "))
        };
        self.0.left_out.iter().map(line).collect()
    }

    /// The closing lines. `list` is the file with [`Self::left_out_list`].
    pub(crate) fn text(&self, list: &Path) -> String {
        let Outcome { passed, failed, left_out, times, .. } = &self.0;
        let mut text = String::from("\n");
        if !times.is_empty() {
            text.push_str("The slowest tests:\n");
            for (test, seconds) in times {
                let _ = writeln!(text, "{seconds:>6.1} s  {test}");
            }
        }
        if !left_out.is_empty() {
            let _ = writeln!(text, "Left out, once for each need ({} names them):", list.display());
            for (need, tests) in self.needs() {
                let _ = writeln!(text, "{tests:>5}  {need}");
            }
        }
        for test in failed {
            let _ = writeln!(text, "FAILED {test}");
        }
        let _ = write!(text, "{passed} passed, {} failed", failed.len());
        if !left_out.is_empty() {
            let _ = write!(text, ", {} left out", left_out.len());
        }
        text + "\n"
    }

    /// Missing prerequisites by descending test count. Debian packages are grouped as one.
    fn needs(&self) -> Vec<(String, usize)> {
        const APT: &str = "apt install ";
        let all = self.0.left_out.values();
        let packages = all.clone().flatten().filter_map(|need| need.strip_prefix(APT));
        let packages = APT.to_owned() + &Vec::from_iter(BTreeSet::from_iter(packages)).join(" ");
        let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
        for needs in all {
            let joined =
                needs.iter().map(|need| if need.starts_with(APT) { &packages } else { need });
            for need in BTreeSet::from_iter(joined) {
                *counts.entry(need).or_default() += 1;
            }
        }
        let mut needs: Vec<_> = counts.into_iter().map(|(need, n)| (need.clone(), n)).collect();
        needs.sort_by_key(|(_, tests)| std::cmp::Reverse(*tests));
        needs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSED: &str = "test a ... ok\n\ntest result: ok. 5 passed; 0 failed; 0 ignored\n";
    const FAILED: &str = "test b ... FAILED\n\nfailures:\n\n---- b stdout ----\n    it broke\n\n\
        failures:\n    b\n    c::d\n\ntest result: FAILED. 3 passed; 2 failed; 0 ignored\n";

    fn summed(outcomes: impl IntoIterator<Item = Outcome>) -> (bool, String) {
        let mut summary = Summary::default();
        outcomes.into_iter().for_each(|outcome| summary.add("p", outcome));
        (summary.has_passed(), summary.text(Path::new("list")))
    }

    #[test]
    fn the_last_line_sums_all_programs_up() {
        let outcomes = [(); 2].map(|()| Outcome::read(PASSED, "", true));
        assert_eq!(summed(outcomes), (true, "\n10 passed, 0 failed\n".to_owned()));
    }

    #[test]
    fn a_skipped_test_is_counted_once_and_not_as_passed_and_its_requirements_are_listed() {
        let list = "a\tapt install curl\na\tapt install kcat\nb\tapt install curl\nb\troot\n";
        let text = "\nLeft out, once for each need (list names them):\n    \
            2  apt install curl kcat\n    1  root\n3 passed, 0 failed, 2 left out\n";
        assert_eq!(summed([Outcome::read(PASSED, list, true)]), (true, text.to_owned()));
    }

    #[test]
    fn the_ten_slowest_tests_of_all_programs_are_named_slowest_first() {
        let program = |seconds: [u32; 6]| {
            let lines = seconds.map(|n| format!("test t{n} ... ok <{n}.500s>\n"));
            Outcome::read(&(lines.concat() + PASSED), "", true)
        };
        let (_, text) = summed([[1, 11, 3, 9, 5, 7], [2, 4, 12, 6, 8, 10]].map(program));
        let named = Vec::from_iter(text.lines().filter(|line| line.contains(" s  ")));
        assert_eq!(named, Vec::from_iter((3..=12).rev().map(|n| format!("{n:>4}.5 s  p t{n}"))));
    }

    #[test]
    fn failed_tests_are_listed_with_their_output() {
        let outcome = Outcome::read(FAILED, "b\troot\n", false);
        assert!(outcome.details.contains("it broke"), "{}", outcome.details);
        let text = "\nFAILED p b\nFAILED p c::d\n3 passed, 2 failed\n";
        assert_eq!(summed([outcome]), (false, text.to_owned()));
    }

    #[test]
    fn a_program_that_dies_or_exits_early_has_failed() {
        for (output, has_succeeded) in [("test a ... ok\n", false), ("", true), (PASSED, false)] {
            assert!(!summed([Outcome::read(output, "", has_succeeded)]).0, "{output}");
        }
    }
}
