//! Tests of the JSON Schema format through its crate-internal interface.

mod bounds;
mod compile_errors;
mod payloads;
mod versions;

use broker_config::SchemaText;
use broker_sql::Meter;

use crate::format::{CompileError, Format};

fn compiled(source: &str) -> Result<Box<dyn Format>, CompileError> {
    super::compile(&SchemaText { source: source.into(), file: None }, Default::default())
}

/// A million steps.
fn meter() -> Meter {
    Meter::for_checks(0)
}

/// Why the payload fails, or `fits`.
fn verdict(source: &str, payload: impl AsRef<[u8]>) -> String {
    let checked = compiled(source).unwrap().check("a", payload.as_ref(), &meter());
    checked.map_or_else(|violation| violation.reason().reveal().to_owned(), |()| "fits".into())
}

/// Compares all rows before it fails. Each has its columns between ` | `, and the last is expected.
fn table(rows: &str, run: impl Fn(&[&str]) -> String) {
    let mut wrong = String::new();
    for row in rows.lines().map(str::trim).filter(|row| !row.is_empty()) {
        let columns: Vec<_> = row.split(" | ").collect();
        let found = run(&columns);
        if Some(&found.as_str()) != columns.last() {
            wrong += &format!("\n{row}\n    gave: {found}");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}
