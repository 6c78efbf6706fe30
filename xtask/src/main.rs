//! Tasks of the repository, run as `cargo xtask NAME`. IO.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Parser;

mod capacity;
mod compatibility;
mod conformance;
mod crds;
mod dependencies;
mod docs;
mod generated;
mod health;
mod links;
mod profile;
mod reference;
mod tidy;

/// Tasks of the repository.
#[derive(Parser)]
#[command(name = "xtask")]
enum Task {
    /// Lists the breaking changes since the previous release. Run it with `make check-compatibility`.
    Compatibility {
        /// The directory that xtask/compatibility.sh has prepared.
        work: PathBuf,
    },
    /// Checks that docs/reference/conformance.md names a module and a test for every statement of MQTT.
    Conformance,
    /// Writes the CustomResourceDefinitions to crds/ and the chart, the health checks for Argo CD and the capacity guide's table, or checks them.
    Crds {
        /// Fails when a file is stale instead of writing it.
        #[arg(long)]
        check: bool,
    },
    /// Writes the generated pages of the manual, or checks them. It needs the built programs.
    Reference {
        /// Fails when a page is stale instead of writing it.
        #[arg(long)]
        check: bool,
    },
    /// Checks what the compiler doesn't: sizes of files, layers, dependencies, unfinished work, what docs/ explains.
    Tidy,
}

fn main() -> anyhow::Result<()> {
    match Task::parse() {
        Task::Compatibility { work } => compatibility::run(&root()?, &work),
        Task::Conformance => conformance::run(&root()?),
        Task::Crds { check } => crds::run(&root()?, check),
        Task::Reference { check } => reference::run(&root()?, check),
        Task::Tidy => tidy::run(&root()?),
    }
}

/// The repository's top folder. `cargo run` names the working tree, which may share its build with
/// another.
fn root() -> anyhow::Result<PathBuf> {
    let own = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or(env!("CARGO_MANIFEST_DIR").into());
    let root = Path::new(&own).parent().context("xtask lies below the root")?;
    Ok(root.to_owned())
}
