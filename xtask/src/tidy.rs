//! Repository lints: file sizes, APIs forbidden in pure crates, unfinished work, unused
//! dependencies and documentation coverage.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::{dependencies, links};

/// The maximum lines per file; the target is 300.
const FILE_LINES_MAX: usize = 500;

/// Exceptions, each with its line limit. Never add entries, and remove a file once it is split.
const LONG_FILES: [(&str, usize); 0] = [];

/// The maximum methods of the types that can reach a whole subsystem. Never raise a limit.
const METHODS_MAX: [(&str, usize); 2] = [("Engine", 250), ("RaftGroup<E>", 95)];

/// Crates that use no sockets or runtime, even transitively.
const PURE: &[&str] = &[
    "broker-backoff",
    "broker-redact",
    "broker-backup",
    "broker-certificates",
    "broker-control",
    "broker-extension",
    "broker-wasm",
    "broker-validation",
    "broker-logins",
    "broker-mosquitto",
    "broker-integration-spec",
    "broker-revocation",
    "broker-schema",
    "operator-aws-iot",
    "operator-core",
    "operator-emqx",
    "operator-hivemq",
    "operator-migration",
    "operator-mosquitto",
];

/// Directories, and the names that their code must not use: I/O, or modules of a higher layer.
const LAYERS: &[(&str, &[&str])] = &[
    ("broker/kinds/src/integrations", &["crate::registry", "crate::Kinds"]),
    ("broker/kinds/src/schemas", &["crate::extensions", "crate::integrations", "crate::registry"]),
    ("broker/kinds/src/extensions", &["crate::schemas", "crate::integrations", "crate::registry"]),
    ("broker/shared/problems/src", PURE_FILE),
    ("broker/shared/extension/src", PURE_FILE),
    ("broker/shared/wasm/src", PURE_FILE),
    ("broker/shared/certificates/src", PURE_FILE),
    ("broker/shared/revocation/src", PURE_FILE),
    ("broker/drivers/bridge/src/relay", PURE_FILE),
    ("broker/shared/sql/src", PURE_FILE),
    ("broker/shared/integration-spec/src", PURE_FILE),
    ("broker/shared/schema/src", PURE_FILE),
    ("broker/shared/records/src", PURE_FILE),
    ("broker/control/src", PURE_FILE),
    ("broker/validation/src", PURE_FILE),
    ("broker/logins/src", PURE_FILE),
    ("operator/aws-iot/src", PURE_FILE),
    ("operator/emqx/src", &["tokio::", "Timestamp::now", "std::fs::"]),
    ("operator/hivemq/src", PURE_FILE),
    ("operator/migration/src", &["tokio::", "Timestamp::now", "std::fs::"]),
    ("operator/mosquitto/src", &["tokio::", "Timestamp::now", "std::fs::"]),
    ("broker/shared/client/src/protocol", PURE_FILE),
    (
        "broker/core/src",
        &["tokio::", "Instant::now", "SystemTime::now", "std::net::Tcp", "std::fs::"],
    ),
    ("broker/shared/policy/src", &["tokio::", "Instant::now", "SystemTime::now", "std::fs::"]),
    ("broker/shared/config/src", &["tokio::", "Instant::now", "SystemTime::now", "std::fs::"]),
    ("broker/shared/mosquitto/src", &["tokio::", "Instant::now", "SystemTime::now", "std::fs::"]),
    ("operator/core/src", &["kube::Client", "kube::Api", "tokio::", "Timestamp::now", "std::fs::"]),
    ("operator/api/src", &["kube::Client", "tokio::", "std::fs::"]),
    ("broker/src", SYSTEM_CLOCK),
    ("broker/admin/src", SYSTEM_CLOCK),
    ("broker/cluster/src", SYSTEM_CLOCK),
    ("broker/kinds/src", SYSTEM_CLOCK),
    ("broker/services/src", SYSTEM_CLOCK),
    ("broker/tls/src", SYSTEM_CLOCK),
    // Time and faults must derive from the seed.
    ("e2e/sim/src", &["Instant::now", "SystemTime", "tokio::time", "std::fs::"]),
];

/// One system clock may be wrong, so brokers use cluster time or the agreed date. See ADR 27.
const SYSTEM_CLOCK: &[&str] = &["SystemTime::now", "Timestamp::now", "UnixTime::now", "Zoned::now"];

/// Names that are forbidden in a file marked as pure.
const PURE_FILE: &[&str] =
    &["tokio::", "Instant::now", "SystemTime::now", "std::net::Tcp", "std::fs::"];

/// Markers of unfinished work.
const UNFINISHED: [&str; 4] = ["todo!(", "unimplemented!(", "FIXME", "#[ignore"];

/// Words that names must not contain, each with the term to use.
const AVOIDED_WORDS: [(&str, &str); 10] = [
    ("bequeath", "reassign"),
    ("expel", "disconnect"),
    ("look_again", "recheck"),
    ("make_good", "repair"),
    ("obey", "execute"),
    ("send_away", "disconnect"),
    ("surroundings", "context"),
    ("turn_away", "reject"),
    ("whoever", "the client or user that is meant"),
    ("whom", "recipient"),
];

/// Runs all checks and reports each violation.
///
/// # Errors
/// A check fails, or a file can't be read.
pub(crate) fn run(root: &Path) -> Result<()> {
    let mut breaches = Vec::new();
    let mut sources = Vec::new();
    let dirs = ["broker", "operator", "e2e", "examples", "xtask"].map(|name| root.join(name));
    for file in files_of_type("rs", &dirs)? {
        let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        let name = file.strip_prefix(root).unwrap_or(&file).display().to_string();
        sizes(&name, &text, &mut breaches);
        layers(&name, &text, &mut breaches);
        examples(&name, &text, &mut breaches);
        terminology(&name, &text, &mut breaches);
        sources.push((name, text));
    }
    breaches.extend(crate::docs::breaches(root, &sources)?);
    breaches.extend(METHODS_MAX.iter().filter_map(|(name, max)| methods(&sources, name, *max)));
    for package in PURE {
        if depends_on(root, package, "tokio")? {
            breaches.push(format!("{package} depends on tokio, so it is not pure"));
        }
    }
    for (name, text) in &sources {
        breaches.extend(links::missing(root, name, text));
    }
    for page in files_of_type("md", &[root.to_owned()])? {
        let name = page.strip_prefix(root).unwrap_or(&page).display().to_string();
        breaches.extend(links::broken(root, &name, &fs::read_to_string(&page)?));
    }
    dependencies::check(root, &mut breaches)?;
    if breaches.is_empty() {
        return Ok(());
    }
    bail!("{}", breaches.join("\n"))
}

fn methods(sources: &[(String, String)], name: &str, max: usize) -> Option<String> {
    let (header, mut is_inside, mut count) = (format!(" {name} {{"), false, 0);
    let product =
        sources.iter().filter(|(file, _)| file.starts_with("broker/") && !file.contains("/tests/"));
    for line in product.flat_map(|(_, text)| text.lines()) {
        if line.starts_with("impl") || line == "}" {
            is_inside = line.ends_with(&header) && !line.contains(" for ");
        }
        let item = line.strip_prefix("    ").filter(|it| !it.starts_with([' ', '/']));
        count += usize::from(is_inside && item.is_some_and(|it| it.contains("fn ")));
    }
    (count > max)
        .then(|| format!("{name}: {count} methods, at most {max}: move some into a component"))
}

fn sizes(name: &str, text: &str, breaches: &mut Vec<String>) {
    let lines = text.lines().count();
    let exception = LONG_FILES.iter().find(|(file, _)| *file == name).map(|(_, max)| *max);
    let max = exception.unwrap_or(FILE_LINES_MAX);
    if lines > max {
        breaches.push(format!("{name}: {lines} lines, at most {max}: split it by concern"));
    } else if exception.is_some() && lines <= FILE_LINES_MAX {
        breaches
            .push(format!("{name}: now within the limit: remove it from the list of long files"));
    }
}

fn layers(name: &str, text: &str, breaches: &mut Vec<String>) {
    if name.starts_with("xtask/") {
        return;
    }
    let is_test = is_test(name);
    let own: &[&str] = if calls_itself_pure(text) { PURE_FILE } else { &[] };
    for (number, line) in code_of(text).lines().enumerate() {
        if line.trim_start().starts_with("//") {
            continue;
        }
        let dirs = LAYERS.iter().filter(|(dir, _)| name.starts_with(dir));
        let words = dirs.flat_map(|(_, words)| *words).chain(own);
        let mut found: Vec<_> = words.filter(|word| !is_test && has_word(line, word)).collect();
        found.dedup();
        for word in found {
            breaches.push(format!("{name}:{}: {word} is not allowed in this layer", number + 1));
        }
        for word in UNFINISHED.iter().filter(|word| line.contains(**word)) {
            breaches.push(format!("{name}:{}: {word}", number + 1));
        }
    }
}

/// Checks the names of functions, variables, constants and modules.
fn terminology(name: &str, text: &str, breaches: &mut Vec<String>) {
    for (number, line) in text.lines().enumerate() {
        let code = line.split(['"', '/']).next().unwrap_or_default().to_lowercase();
        let words = format!("_{}_", code.replace(|it: char| !it.is_alphanumeric(), "_"));
        for (word, term) in AVOIDED_WORDS {
            if words.contains(word) && words.contains(&format!("_{word}_")) {
                breaches.push(format!("{name}:{}: instead of {word}, write {term}", number + 1));
            }
        }
    }
}

/// Forbids doctests, because `make test` does not run them.
fn examples(name: &str, text: &str, breaches: &mut Vec<String>) {
    let fences = text.lines().enumerate().filter_map(|(number, line)| {
        let comment =
            ["///", "//!"].iter().find_map(|mark| line.trim_start().strip_prefix(mark))?;
        Some((number + 1, comment.trim().strip_prefix("```")?))
    });
    for (number, _) in fences.step_by(2).filter(|(_, language)| ["", "rust"].contains(language)) {
        breaches.push(format!("{name}:{number}: nothing runs this example: make it a test"));
    }
}

/// Whether `word` starts at a word boundary: `SimInstant::now` is not `Instant::now`.
fn has_word(line: &str, word: &str) -> bool {
    let is_part = |before: char| before.is_alphanumeric() || before == '_';
    line.match_indices(word).any(|(at, _)| !line[..at].ends_with(is_part))
}

/// Whether a file's opening comment marks it as pure.
fn calls_itself_pure(text: &str) -> bool {
    let mut head = text.lines().take_while(|line| line.starts_with("//!"));
    head.any(|line| line.contains("Pure."))
}

/// Whether a file contains only tests.
pub(crate) fn is_test(name: &str) -> bool {
    name.contains("/tests/") || name.ends_with("_test.rs")
}

/// A file's text without its trailing test module.
pub(crate) fn code_of(text: &str) -> &str {
    let mut modules = text.match_indices("\n#[cfg(test)]\nmod ");
    let is_inline = |at: usize, head: &str| {
        text[at + head.len()..].lines().next().is_some_and(|line| line.ends_with('{'))
    };
    let end = modules.find(|(at, head)| is_inline(*at, head)).map_or(text.len(), |(at, _)| at);
    &text[..end]
}

/// Whether `forbidden` is among the package's normal dependencies.
fn depends_on(root: &Path, package: &str, forbidden: &str) -> Result<bool> {
    let arguments = ["tree", "--quiet", "-p", package, "-e", "normal", "--prefix", "none"];
    let tree = dependencies::cargo(root, &arguments)?;
    Ok(tree.lines().any(|line| line.split(' ').next() == Some(forbidden)))
}

/// All files with this extension under `dirs`, sorted. Skips build and hidden directories.
pub(crate) fn files_of_type(wanted: &str, dirs: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut dirs = dirs.to_vec();
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).with_context(|| dir.display().to_string())? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if path.is_dir() && name != "target" && name != "node_modules" && !name.starts_with('.')
            {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == wanted) {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_types_methods_are_counted_across_files_without_those_of_other_types() {
        let text = "impl Engine {\n    /// A fn too.\n    pub fn a() {\n    }\n}\nimpl Other {\n    fn b() {}\n}\n";
        let sources = ["broker/a.rs", "broker/b.rs"].map(|it| (it.to_owned(), text.to_owned()));
        assert_eq!(methods(&sources, "Engine", 2), None);
        assert!(methods(&sources, "Engine", 1).unwrap().starts_with("Engine: 2 methods"));
    }

    #[test]
    fn avoided_words_are_reported_in_names_but_not_in_text() {
        let (text, mut breaches) =
            ("f(\"expel\"); // expel\nfn expel_all() {}\nlet expelled;", Vec::new());
        terminology("a.rs", text, &mut breaches);
        assert_eq!(breaches, ["a.rs:2: instead of expel, write disconnect"]);
    }

    #[test]
    fn pure_modules_and_the_simulation_may_not_read_the_clock() {
        let breaches = |name: &str, text: &str| {
            let mut breaches = Vec::new();
            layers(name, text, &mut breaches);
            breaches.len()
        };
        let pure = "//! Frames.\n//! Pure.\n\nfn f() { std::time::Instant::now(); }\n";
        assert_eq!(breaches("broker/src/frame.rs", pure), 1);
        assert_eq!(breaches("broker/src/frame_test.rs", pure), 0);
        assert_eq!(breaches("broker/src/frame.rs", &pure.replace("Pure.", "IO.")), 0);
        assert_eq!(breaches("e2e/sim/src/node.rs", "fn f() { SimInstant::now(); }\n"), 0);
        assert_eq!(breaches("e2e/sim/src/node.rs", "use tokio::time::sleep;\n"), 1);
    }

    #[test]
    fn a_doc_code_example_is_refused_and_a_text_block_is_not() {
        let mut breaches = Vec::new();
        examples("a.rs", "//! ```text\n//! ```\n/// ```\n/// f();\n/// ```\n", &mut breaches);
        assert_eq!(breaches, ["a.rs:3: nothing runs this example: make it a test"]);
    }

    #[test]
    fn product_code_ends_at_an_inline_test_module_and_not_at_a_test_file_declaration() {
        let text = "#[cfg(test)]\nmod a_test;\n\nfn code() {}\n#[cfg(test)]\nmod tests {\n}\n";
        let text = format!("//! Code.\n{text}");
        let code = code_of(&text);
        assert!(code.ends_with("fn code() {}"), "{code}");
    }
}
