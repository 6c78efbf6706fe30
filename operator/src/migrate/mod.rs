//! `mqtt-operator import` and `export`: file handling for the crates of other brokers. IO.

mod aws_iot;
mod export;
mod import;
mod manifests;
mod mosquitto_files;
mod output;
mod source_tree;

pub use export::ExportArgs;
pub use import::ImportArgs;

/// Reads a file specified on the command line.
fn read(path: &std::path::Path) -> anyhow::Result<Vec<u8>> {
    anyhow::Context::with_context(std::fs::read(path), || format!("cannot read {}", path.display()))
}
pub(crate) use output::write_private_files;
