//! Checks that the dev profile turns on debug assertions for each crate that has any.

/// In two parts, so that this crate's own source doesn't match.
const MACRO: &str = concat!("debug_", "assert");

/// Says what to add to the workspace's manifest if no test would evaluate the package's assertions.
pub(crate) fn inactive_assertions(manifest: &str, package: &str, code: &str) -> Option<String> {
    let has_any = ["!", "_eq!", "_ne!"].iter().any(|end| code.contains(&format!("{MACRO}{end}")));
    let setting = format!("{package}.debug-assertions = true");
    (has_any && !manifest.lines().any(|line| line == setting))
        .then(|| format!("Cargo.toml: add `{setting}` to [profile.dev.package]"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_with_debug_assertions_must_be_listed() {
        let (manifest, code) = ("a-b.debug-assertions = true\n", format!("{MACRO}_eq!(1, 2);"));
        assert_eq!(inactive_assertions(manifest, "a-b", &code), None);
        assert_eq!(inactive_assertions(manifest, "b", "assert!(true);"), None);
        assert!(inactive_assertions(manifest, "b", &code).is_some());
    }
}
