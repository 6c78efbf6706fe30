//! Checks that each dependency is used, and belongs to a lower layer.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::tidy::{code_of, files_of_type, is_test};

/// Dependencies that are needed although no source file references them, by package.
const UNNAMED: [(&str, &str); 4] = [
    // A macro names the curves.
    ("broker-certificates", "p384"),
    ("broker-certificates", "p521"),
    // Its library is called webpki.
    ("broker-certificates", "rustls-webpki"),
    // Chooses the Kubernetes version where the crate is built alone.
    ("mock-api", "k8s-openapi"),
];

/// The directories whose crates each crate's production code may depend on. The first row that
/// contains the crate applies. Tools and tests may use everything.
const DIRECTIONS: [(&str, &[&str]); 17] = [
    // These convert the replicated state from and to the formats of other brokers.
    ("broker/shared/mosquitto", &["broker/shared", "broker/core"]),
    ("operator/emqx", &["broker/shared", "broker/core", "operator"]),
    ("operator/migration", &["broker/shared", "broker/core", "operator"]),
    ("operator/mosquitto", &["broker/shared", "broker/core", "operator"]),
    ("broker/shared", &["broker/shared"]),
    ("broker/core", &["broker/shared"]),
    ("broker/control", &["broker/shared"]),
    ("broker/validation", &["broker/shared", "broker/core"]),
    ("broker/logins", &["broker/shared"]),
    ("broker/process", &["broker/shared"]),
    (
        "broker/drivers",
        &["broker/shared", "broker/core", "broker/logins", "broker/process", "broker/drivers"],
    ),
    ("broker/tls", &["broker/shared", "broker/core", "broker/process", "broker/drivers/remote"]),
    (
        "broker/cluster",
        &[
            "broker/shared",
            "broker/core",
            "broker/control",
            "broker/process",
            "broker/drivers/remote",
            "broker/tls",
        ],
    ),
    (
        "broker/kinds",
        &[
            "broker/shared",
            "broker/core",
            "broker/process",
            "broker/drivers",
            "broker/cluster",
            "broker/validation",
        ],
    ),
    (
        "broker/services",
        &[
            "broker/shared",
            "broker/core",
            "broker/process",
            "broker/drivers",
            "broker/cluster",
            "broker/logins",
            "broker/tls",
        ],
    ),
    ("broker", &["broker"]),
    ("operator", &["broker/shared", "operator"]),
];

/// Whether a crate in `from` may depend on one in `to`. Both paths are relative to the root.
fn may_use(from: &Path, to: &Path) -> bool {
    let row = DIRECTIONS.iter().find(|(dir, _)| from.starts_with(dir));
    row.is_none_or(|(_, below)| below.iter().any(|dir| to.starts_with(dir)))
        // The plugin decides access offline with the engine's own topic resolution.
        || (from, to) == (Path::new("operator"), Path::new("broker/core"))
}

/// The empty package that enables all features used by the workspace's tests.
const FEATURES: &str = "workspace-features";

/// One package's sources, as far as dependencies are concerned.
struct Sources {
    /// Production code.
    product: String,
    /// Everything, tests included.
    all: String,
}

/// Reports unused dependencies of the members and of the workspace table.
pub(crate) fn check(root: &Path, breaches: &mut Vec<String>) -> Result<()> {
    let workspace = fs::read_to_string(root.join("Cargo.toml")).context("Cargo.toml")?;
    let mut taken = BTreeSet::new();
    for package in packages(root)? {
        let name = package["name"].as_str().context("cargo metadata: name")?;
        let manifest = package["manifest_path"].as_str().context("cargo metadata: manifest")?;
        let dir = Path::new(manifest).parent().context("no manifest directory")?;
        let sources = Sources::read(dir)?;
        breaches.extend(crate::profile::inactive_assertions(&workspace, name, &sources.all));
        breaches.extend(crate::profile::test_targets(&package, dir)?);
        let dependencies = package["dependencies"].as_array().context("cargo metadata")?;
        for dependency in dependencies {
            let wanted = dependency["rename"].as_str().or(dependency["name"].as_str());
            let wanted = wanted.context("cargo metadata: dependency")?;
            taken.insert(wanted.to_owned());
            let is_dev = dependency["kind"] == "dev";
            if let Some(to) = dependency["path"].as_str().filter(|_| !is_dev)
                && !may_use(dir.strip_prefix(root)?, Path::new(to).strip_prefix(root)?)
            {
                breaches
                    .push(format!("{name} depends on {wanted}, which is not in a layer below it"));
            }
            let code = if is_dev { &sources.all } else { &sources.product };
            if !names(code, wanted) && !UNNAMED.contains(&(name, wanted)) && name != FEATURES {
                let section = if is_dev { "dev-dependency" } else { "dependency" };
                breaches.push(format!("{name}: {section} {wanted} is unused"));
            }
        }
    }
    for name in table(&workspace).filter(|name| !taken.contains(*name)) {
        breaches.push(format!("Cargo.toml: no member depends on {name}"));
    }
    let united = libraries(root, &["--package", FEATURES])?;
    for library in libraries(root, &["--workspace"])?.difference(&united) {
        breaches.push(format!("xtask/features/Cargo.toml: add {library}, which other tests use"));
    }
    Ok(())
}

/// The libraries from a registry that the tests of some packages are built with, each with its features.
fn libraries(root: &Path, packages: &[&str]) -> Result<BTreeSet<String>> {
    let tree = ["tree", "--quiet", "--prefix", "none", "--format", "{p} with [{f}]"];
    let text = cargo(root, &[&tree, packages].concat())?;
    let lines = text.lines().filter(|line| !line.is_empty() && !line.contains(" (/"));
    Ok(lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

/// Runs cargo and returns its output.
pub(crate) fn cargo(root: &Path, arguments: &[&str]) -> Result<String> {
    let output =
        Command::new("cargo").current_dir(root).args(arguments).output().context("cargo")?;
    if !output.status.success() {
        bail!("cargo {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

impl Sources {
    fn read(dir: &Path) -> Result<Self> {
        let script = fs::read_to_string(dir.join("build.rs")).unwrap_or_default();
        let (mut product, mut all) = (script.clone(), script);
        for kind in ["src", "tests", "benches"].map(|kind| dir.join(kind)) {
            if !kind.is_dir() {
                continue;
            }
            for file in files_of_type("rs", &[kind])? {
                let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
                if !is_test(&file.display().to_string()) {
                    product.push_str(code_of(&text));
                }
                all.push_str(&text);
            }
        }
        Ok(Self { product, all })
    }
}

/// Whether the code has `name::` or `use name` in it, comments aside.
fn names(code: &str, package: &str) -> bool {
    let name = if package == "md-5" { "md5".into() } else { package.replace('-', "_") };
    let (path, import) = (format!("{name}::"), format!("use {name}"));
    let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    code.lines().filter(|line| !line.trim_start().starts_with("//")).any(|line| {
        line.match_indices(&path).any(|(at, _)| !line[..at].ends_with(is_word))
            || line
                .match_indices(&import)
                .any(|(at, found)| !line[at + found.len()..].starts_with(is_word))
    })
}

/// The keys of the workspace's table of dependencies.
fn table(manifest: &str) -> impl Iterator<Item = &str> {
    let rows = manifest.lines().skip_while(|line| *line != "[workspace.dependencies]").skip(1);
    let rows = rows.take_while(|line| !line.starts_with('['));
    rows.filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once('=').map(|(name, _)| name.trim()))
}

/// The members as `cargo metadata` lists them.
fn packages(root: &Path) -> Result<Vec<Value>> {
    let text = cargo(root, &["metadata", "--quiet", "--no-deps", "--format-version", "1"])?;
    let metadata: Value = serde_json::from_str(&text).context("cargo metadata")?;
    Ok(metadata["packages"].as_array().context("cargo metadata: packages")?.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_is_named_by_a_path_or_an_import_and_not_by_a_longer_word_or_a_comment() {
        assert!(names("let a = serde_json::json!({});", "serde-json"));
        assert!(names("use slab;", "slab"));
        assert!(names("pub use slab::Slab;", "slab"));
        assert!(!names("use serde_json::json;", "serde"));
        assert!(!names("tokio_tower::call()", "tower"));
        assert!(!names("use axum::tower::Service;", "tower"));
        assert!(!names("// see tower::Service", "tower"));
    }

    #[test]
    fn a_crate_uses_only_the_layers_below_it() {
        let may = |from: &str, to: &str| may_use(from.as_ref(), to.as_ref());
        assert!(may("broker/cluster", "broker/shared/mqtt") && may("e2e/sim", "broker/cluster"));
        assert!(!may("broker/kinds", "broker/services") && may("broker/admin", "broker/kinds"));
        assert!(!may("broker/tls", "broker/cluster") && !may("operator/core", "broker/core"));
        assert!(!may("broker", "operator/pki") && !may("broker/shared/sql", "broker/logins"));
    }

    #[test]
    fn the_table_ends_where_the_next_section_begins() {
        let manifest =
            "[workspace]\na = 1\n[workspace.dependencies]\n# b = 2\nslab = \"1\"\n\n[x]\nc = 3\n";
        assert_eq!(table(manifest).collect::<Vec<_>>(), ["slab"]);
    }
}
