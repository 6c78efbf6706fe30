//! Writes the output directory. Never overwrites files or leaves partial output. IO.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use operator_migration::Report;

const REPORT: &str = "report.md";
/// Maximum items printed per difference. The report file lists all.
const PRINTED_ITEMS_MAX: usize = 5;

/// Writes the files and the report with owner-only permissions. Returns the text to print.
pub(super) fn write(
    dir: &Path,
    mut files: Vec<(&str, Vec<u8>)>,
    report: &Report,
    steps: &str,
) -> Result<String> {
    let shown = dir.display();
    let text = |items_max| format!("{}## Next steps\n\n{steps}", report.render(items_max));
    files.push((REPORT, text(usize::MAX).into()));
    write_private_files(dir, &files, "choose another with --output")?;
    let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
    Ok(format!("{}\nWritten to {shown}: {}\n", text(PRINTED_ITEMS_MAX), names.join(", ")))
}

/// Creates a directory with files that only their owner can read.
pub(crate) fn write_private_files(
    dir: &Path,
    files: &[(impl AsRef<Path>, Vec<u8>)],
    advice: &str,
) -> Result<()> {
    let shown = dir.display();
    let is_free = fs::read_dir(dir).map_or(!dir.exists(), |mut all| all.next().is_none());
    ensure!(is_free, "{shown} exists and is not an empty directory: {advice}");
    let mut created = Vec::new();
    let written = create_files(dir, files, &mut created);
    if written.is_err() {
        // A partial set of ACLs could allow more than the full set.
        created.iter().for_each(|path| drop(fs::remove_file(path)));
    }
    written.with_context(|| format!("cannot write {shown} ({advice})"))
}

fn create_files(
    dir: &Path,
    files: &[(impl AsRef<Path>, Vec<u8>)],
    created: &mut Vec<PathBuf>,
) -> io::Result<()> {
    crate::os::create_private_dir(dir)?;
    for (name, content) in files {
        let path = dir.join(name);
        let mut file = crate::os::create_private_file(&path)?;
        created.push(path);
        file.write_all(content)?;
        file.sync_all()?;
    }
    Ok(())
}
