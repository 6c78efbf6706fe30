//! Tests that `docs/reference/rule-sql.md` matches the implementation.

use std::collections::BTreeSet;

use broker_sql::{Query, function_names};

use crate::{table, value};

const MANUAL: &str = include_str!("../../../../../docs/reference/rule-sql.md");

/// The cells of the tables of functions.
fn functions() -> impl Iterator<Item = Vec<&'static str>> {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with("Functions")).unwrap();
    section.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split(" | ").collect()))
}

#[test]
fn the_manual_lists_exactly_the_functions_that_exist() {
    let signatures = functions().flat_map(|cells| cells[0].split('`').step_by(2));
    let listed: BTreeSet<_> =
        signatures.filter_map(|signature| signature.split('(').next()).collect();
    let known = function_names().collect();
    assert_eq!(Vec::from_iter(listed.symmetric_difference(&known)), [&""; 0]);
}

#[test]
fn the_examples_give_the_results_that_the_manual_shows() {
    let code = |cell: &'static str| cell.split('`').nth(1).unwrap();
    let cases = Vec::from_iter(
        functions().map(|cells| format!("{} => {}", code(cells[1]), code(cells[2]))),
    );
    table(&cases.join("\n"), |expression| value(expression, b""));
    for block in MANUAL.split("```sql").skip(1) {
        Query::parse(block.split("```").next().unwrap()).unwrap();
    }
}
