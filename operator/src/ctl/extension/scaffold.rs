//! `extension new`: generates a project with a vendored copy of the unpublished SDK.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;

use crate::ctl::output::CommandOutput;

/// The files in which `@name@` and `@module@` are replaced.
const PROJECT: [(&str, &str); 5] = [
    ("Cargo.toml", include_str!("project/Cargo.toml.in")),
    ("README.md", include_str!("project/README.md.in")),
    ("extension.yaml", include_str!("project/extension.yaml.in")),
    ("src/lib.rs", include_str!("project/lib.rs.in")),
    (".gitignore", "/target\n/.dunlin\n"),
];

macro_rules! sdk {
    ($($file:literal),*) => {
        &[$((concat!("sdk/", $file), include_str!(concat!("../../../../sdk/rust/", $file)))),*]
    };
}

const SDK: &[(&str, &str)] = sdk![
    "Cargo.toml",
    "src/events.rs",
    "src/lib.rs",
    "src/message.rs",
    "src/services.rs",
    "src/testing.rs",
    "src/wasm.rs"
];

/// Names of crates that the project itself uses.
const TAKEN: [&str; 5] = ["dunlin-extension", "core", "alloc", "std", "test"];

pub(super) fn new(name: &str) -> Result<CommandOutput> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let has_ends = name.starts_with(|c: char| c.is_ascii_lowercase()) && !name.ends_with('-');
    ensure!(
        name.len() <= 63 && has_ends && name.chars().all(is_plain),
        "the name must have up to 63 lower-case letters, digits and -, begin with a letter and not \
         end with -: for example, sensor-frames"
    );
    ensure!(!TAKEN.contains(&name), "{name} is a reserved Rust crate name: choose another");
    match fs::create_dir(name) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            bail!("{name} already exists: choose another name or directory")
        }
        made => made.with_context(|| format!("cannot create directory {name}"))?,
    }
    let module = format!("target/wasm32-unknown-unknown/release/{}.wasm", name.replace('-', "_"));
    let mut files = PROJECT.iter().chain(SDK);
    let written = files.try_for_each(|(file, text)| {
        let text = text.replace("@name@", name).replace("@module@", &module);
        write(&Path::new(name).join(file), &text)
    });
    if written.is_err() {
        // A partial project would block a retry.
        let _ = fs::remove_dir_all(name);
    }
    written.with_context(|| format!("cannot write to {name}"))?;
    let text = format!(
        "Created an extension in {name}, with its code in src/lib.rs. Next:

  cd {name}
  cargo test
  rustup target add wasm32-unknown-unknown
  cargo build --release --target wasm32-unknown-unknown
  kubectl mqtt extension test -f extension.yaml -m 21.5

README.md explains how to deploy it to a cluster.
"
    );
    Ok(CommandOutput { text, json: json!({"folder": name, "module": module}), is_success: true })
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    fs::write(path, text)
}
