//! `mqtt-operator import` and `export`: the files around `operator-mosquitto` and `operator-aws-iot`. IO.

mod aws_iot;
mod disk;
mod export;
mod import;
mod manifests;
mod output;

pub use export::ExportArgs;
pub use import::ImportArgs;

/// The bytes of a file that the command line names.
fn read(path: &std::path::Path) -> anyhow::Result<Vec<u8>> {
    anyhow::Context::with_context(std::fs::read(path), || format!("read {}", path.display()))
}
