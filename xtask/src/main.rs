//! Repository maintenance tasks, run as `cargo xtask NAME`. IO.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Parser;

mod argocd_health;
mod capacity;
mod compatibility;
mod conformance;
mod crds;
mod dependencies;
mod docs;
mod generated;
mod links;
mod profile;
mod reference;
mod tidy;

/// Repository maintenance tasks.
#[derive(Parser)]
#[command(name = "xtask")]
enum Task {
    /// Lists the breaking changes since the previous release. Run it with `make check-compatibility`.
    Compatibility {
        /// The source tree of that release.
        release: PathBuf,
    },
    /// Checks that docs/reference/conformance.md lists a module and a test for every normative MQTT
    /// statement.
    Conformance,
    /// Writes the CustomResourceDefinitions to crds/ and the chart, the health checks for Argo CD and the capacity guide's table, or checks them.
    Crds {
        /// Fails when a file is stale instead of writing it.
        #[arg(long)]
        check: bool,
    },
    /// Writes the generated pages of the manual, or checks them. Requires the built binaries.
    Reference {
        /// Fails when a page is stale instead of writing it.
        #[arg(long)]
        check: bool,
    },
    /// Checks file sizes, layering, dependencies, unfinished work and documentation coverage.
    Tidy,
}

fn main() -> anyhow::Result<()> {
    match Task::parse() {
        Task::Compatibility { release } => compatibility::run(&root()?, &release),
        Task::Conformance => conformance::run(&root()?),
        Task::Crds { check } => crds::run(&root()?, check),
        Task::Reference { check } => reference::run(&root()?, check),
        Task::Tidy => tidy::run(&root()?),
    }
}

/// The repository root. It comes from `cargo run`, because working trees may share a build.
fn root() -> anyhow::Result<PathBuf> {
    let own = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or(env!("CARGO_MANIFEST_DIR").into());
    let root = Path::new(&own).parent().context("xtask has no parent directory")?;
    Ok(root.to_owned())
}
