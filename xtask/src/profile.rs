//! Checks that the dev profile turns on debug assertions for each crate that has any.

use std::path::Path;

use serde_json::Value;

use crate::tidy::files_of_type;

/// In two parts, so that this crate's own source doesn't match.
const MACRO: &str = concat!("debug_", "assert");

/// Returns the required manifest change if the package's assertions are disabled in tests.
pub(crate) fn inactive_assertions(manifest: &str, package: &str, code: &str) -> Option<String> {
    let has_any = ["!", "_eq!", "_ne!"].iter().any(|end| code.contains(&format!("{MACRO}{end}")));
    let setting = format!("{package}.debug-assertions = true");
    (has_any && !manifest.lines().any(|line| line == setting))
        .then(|| format!("Cargo.toml: add `{setting}` to [profile.dev.package]"))
}

/// Reports tests that would never run: unit tests under `test = false`, and integration tests that
/// `tests/main.rs` does not include.
pub(crate) fn test_targets(package: &Value, directory: &Path) -> anyhow::Result<Vec<String>> {
    let mut targets = package["targets"].as_array().into_iter().flatten();
    let has_unit_tests = targets.any(|it| it["test"] == true && it["kind"][0] != "test");
    let (src, tests) = (directory.join("src"), directory.join("tests"));
    let main = std::fs::read_to_string(tests.join("main.rs")).ok();
    let mut breaches = Vec::new();
    for file in files_of_type("rs", &[directory.to_owned()])? {
        let top = file.strip_prefix(&tests).ok().and_then(|it| it.iter().next()?.to_str());
        let advice = match (top.map(|it| it.trim_end_matches(".rs")), &main) {
            (Some(top), Some(main)) if top != "main" && !main.contains(&format!("mod {top};")) => {
                "add its module to tests/main.rs"
            }
            _ if file.starts_with(&src) && !has_unit_tests => "remove `test = false`",
            _ => continue,
        };
        let text = std::fs::read_to_string(&file)?;
        if text.contains("#[test]") || text.contains("#[tokio::test") {
            breaches.push(format!("{}: its tests never run: {advice}", file.display()));
        }
    }
    Ok(breaches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_tests_of_a_target_with_test_false_are_reported() {
        for is_tested in [true, false] {
            let package = serde_json::json!({"targets": [{"kind": ["bin"], "test": is_tested}]});
            let breaches = test_targets(&package, env!("CARGO_MANIFEST_DIR").as_ref()).unwrap();
            assert_eq!(breaches.is_empty(), is_tested);
        }
    }

    #[test]
    fn a_crate_with_debug_assertions_must_be_listed() {
        let (manifest, code) = ("a-b.debug-assertions = true\n", format!("{MACRO}_eq!(1, 2);"));
        assert_eq!(inactive_assertions(manifest, "a-b", &code), None);
        assert_eq!(inactive_assertions(manifest, "b", "assert!(true);"), None);
        assert!(inactive_assertions(manifest, "b", &code).is_some());
    }
}
