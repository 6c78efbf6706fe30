//! The fleet benchmark's result table. Each row is printed as soon as it is measured.

use crate::output::print_head;

/// Counts the rows that miss their targets.
pub(super) struct Table {
    pub(super) missed: usize,
    pub(super) failed: Vec<String>,
}

impl Table {
    pub(super) fn begin() -> Self {
        print_head("A fleet on three brokers", &["what", "measured", "target", "met"]);
        Self { missed: 0, failed: Vec::new() }
    }

    pub(super) fn row(&mut self, what: &str, measured: &str, goal: &str, is_met: bool) {
        self.missed += usize::from(!is_met);
        println!("| {what} | {measured} | {goal} | {} |", if is_met { "yes" } else { "no" });
    }

    pub(super) fn at_most(&mut self, what: &str, measured: f64, goal: f64, unit: &str) {
        let measured = measured.round();
        self.row(what, &format!("{measured} {unit}"), &format!("{goal} {unit}"), measured <= goal);
    }

    pub(super) fn failure(&mut self, what: &str, error: &anyhow::Error) {
        self.failed.push(format!("{what}: {error:#}"));
        println!("| {what} | failed: {error:#} | | no |");
    }
}

/// Prints a row without a target.
pub(super) fn note(what: &str, measured: &str) {
    println!("| {what} | {measured} | | |");
}
