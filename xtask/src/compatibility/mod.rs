//! Compares the public interfaces with those of a release. IO: reads files.
//!
//! `docs/reference/compatibility.md` states the rules. `xtask/compatibility.sh` prepares the input.

mod schema;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::tidy::{code_of, files_of_type, is_test};

/// The items of an interface, each with the properties that its users rely on.
#[derive(Default)]
struct Interface(BTreeMap<String, Item>);

#[derive(Default)]
struct Item {
    /// Features that users may rely on. Removing an entry is a breaking change.
    provides: BTreeSet<String>,
    /// What users must supply or handle. Adding an entry is a breaking change.
    requires: BTreeSet<String>,
}

impl Interface {
    fn item(&mut self, name: &str) -> &mut Item {
        self.0.entry(name.to_owned()).or_default()
    }

    /// The breaking changes from this interface to `new`.
    fn breaks(&self, new: &Self) -> Vec<String> {
        if self.0.is_empty() {
            return vec!["nothing was found in the release: adapt xtask/src/compatibility".into()];
        }
        let mut breaks = Vec::new();
        for (name, old) in &self.0 {
            let Some(new) = new.0.get(name) else {
                breaks.push(format!("{name} was removed"));
                continue;
            };
            let lost = old.provides.difference(&new.provides);
            breaks.extend(lost.map(|lost| format!("{name} no longer has {lost}")));
            let added = new.requires.difference(&old.requires);
            breaks.extend(added.map(|added| format!("{name} now requires {added}")));
        }
        breaks
    }
}

/// Fails with the breaking changes since the source tree `release` that the changelog does not list.
pub(crate) fn run(root: &Path, release: &Path) -> Result<()> {
    let mut breaks = Vec::new();
    let mut report = |subject: &str, found: Vec<String>| {
        breaks.extend(found.into_iter().map(|line| format!("{subject}: {line}")));
    };
    let runbook = read(release, "docs/reference/runbook.md")?;
    let [old, new] = [release, root].map(|tree| interfaces(tree, &runbook));
    for ((subject, old), (_, new)) in old?.iter().zip(new?) {
        report(subject, old.breaks(&new));
    }
    let both = |file: &str| anyhow::Ok([parse(release, file)?, parse(root, file)?]);
    for file in files_of_type("yaml", &[release.join("crds")])? {
        let file = file.strip_prefix(release)?.to_string_lossy();
        report(&file, schema::crd(&both(&file)?));
    }
    report("admin API", schema::openapi(&both("docs/reference/openapi.json")?));
    report("chart", schema::input(&both("charts/mqtt-operator/values.schema.json")?));
    report("chart", schema::values(&both("charts/mqtt-operator/values.yaml")?));
    let markers = unlisted(&breaks, &read(release, "CHANGELOG.md")?, &read(root, "CHANGELOG.md")?);
    ensure!(
        markers.is_empty(),
        "these changes break users of the previous release. Undo each, or add its upgrade step to \
         CHANGELOG.md, followed by its line:\n{}",
        markers.join("\n")
    );
    Ok(())
}

/// The changelog comments that are missing for these breaking changes. A comment that the release's
/// changelog already had belongs to an earlier change.
fn unlisted(breaks: &[String], released: &str, current: &str) -> Vec<String> {
    let markers = breaks.iter().map(|change| format!("<!-- breaks {change} -->"));
    markers.filter(|it| current.matches(it).count() <= released.matches(it).count()).collect()
}

/// `runbook` is that of the release, which names the condition reasons to keep.
fn interfaces(tree: &Path, runbook: &str) -> Result<[(&'static str, Interface); 7]> {
    let code = sources(tree, |_| true)?;
    let exporters = sources(tree, |file| file.contains("/src/metrics"))?;
    Ok([
        ("command line", text::commands(&read(tree, "docs/reference/commands.md")?)),
        ("environment", text::variables(&code)),
        ("metrics", text::metrics(&read(tree, "docs/reference/metrics.md")?, &exporters)),
        ("conditions", text::reasons(runbook, &code)),
        ("broker.toml", text::keys(&read(tree, "docs/reference/broker-toml.md")?)),
        ("Makefile", text::targets(&read(tree, "Makefile")?)),
        ("dunlin.h", text::header(&read(tree, "sdk/c/dunlin.h")?)),
    ])
}

/// The selected source files of the broker and the operator, without their tests.
fn sources(tree: &Path, is_selected: impl Fn(&str) -> bool) -> Result<String> {
    let mut code = String::new();
    for file in files_of_type("rs", &[tree.join("broker"), tree.join("operator")])? {
        let file = file.strip_prefix(tree)?.to_string_lossy();
        if is_selected(&file) && !is_test(&file) {
            code += code_of(&read(tree, &file)?);
        }
    }
    Ok(code)
}

fn read(tree: &Path, file: &str) -> Result<String> {
    let path = tree.join(file);
    fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
}

fn parse(tree: &Path, file: &str) -> Result<Value> {
    let text = read(tree, file)?;
    if file.ends_with(".json") {
        return serde_json::from_str(&text).context(file.to_owned());
    }
    serde_yaml::from_str(&text).context(file.to_owned())
}

fn list(value: &Value) -> impl Iterator<Item = &Value> + Clone {
    value.as_array().into_iter().flatten()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Applies each edit (from, to, expected) to `old`. It must cause a break that contains `expected`,
/// or no break if that is empty.
#[cfg(test)]
fn assert_edits(old: &str, edits: &[[&str; 3]], mut breaks: impl FnMut([&str; 2]) -> Vec<String>) {
    for [from, to, expected] in edits {
        assert!(old.contains(from), "{from}");
        let found = breaks([old, &old.replace(from, to)]).join("\n");
        let is_right = found.contains(expected) && found.is_empty() == expected.is_empty();
        assert!(is_right, "{from} -> {to}: expected {expected:?}, found {found:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_break_that_the_changelog_has_listed_since_the_release_is_accepted() {
        let breaks = ["listed", "listed earlier", "list"].map(String::from);
        let released = "1. An earlier step. <!-- breaks listed earlier -->\n";
        let current = format!("1. A step. <!-- breaks listed -->\n{released}");
        let missing = ["<!-- breaks listed earlier -->", "<!-- breaks list -->"];
        assert_eq!(unlisted(&breaks, released, &current), missing);
    }
}
