//! Operator benchmarks. They print their measurements and never assert on them.

mod backup;
mod edits;
mod revocations;
mod users;

use std::path::PathBuf;

use anyhow::Result;

/// Options of the operator benchmarks.
#[derive(Clone, Debug, clap::Args)]
pub struct BenchArgs {
    /// The directory with the release binaries mqtt-operator and mqtt-broker.
    #[arg(long, default_value = "target/release")]
    pub binaries: PathBuf,
    /// Only the parts whose names contain one of these words (comma-separated): start, edits, revocations, users, backup.
    #[arg(long, default_value = "")]
    pub only: String,
    /// Number of ACL edits to time, and of revocations of each kind.
    #[arg(long, default_value_t = 100)]
    pub edits: usize,
    /// Numbers of users in the memory runs.
    #[arg(long, value_delimiter = ',', default_values_t = [1000, 10_000])]
    pub users: Vec<usize>,
    /// The number of queued messages that are backed up and restored.
    #[arg(long, default_value_t = 1_000_000)]
    pub queued: usize,
}

impl BenchArgs {
    fn wants(&self, part: &str) -> bool {
        self.only.is_empty() || self.only.split(',').any(|word| part.contains(word))
    }

    fn operator(&self) -> PathBuf {
        self.binaries.join("mqtt-operator")
    }
}

/// Runs the selected parts.
///
/// # Errors
/// A broker or operator could not be started or did not become ready.
pub async fn run(args: BenchArgs) -> Result<bool> {
    if args.wants("start") || args.wants("edits") {
        edits::run(&args).await?;
    }
    if args.wants("revocations") {
        revocations::run(&args).await?;
    }
    if args.wants("users") {
        for count in &args.users {
            users::run(&args, *count).await?;
        }
    }
    if args.wants("backup") {
        backup::run(&args).await?;
    }
    Ok(true)
}

/// The quantile `q` (0..=1) of `sorted`, which must not be empty.
fn quantile(sorted: &[f64], q: f64) -> f64 {
    sorted[((sorted.len() - 1) as f64 * q).round() as usize]
}
