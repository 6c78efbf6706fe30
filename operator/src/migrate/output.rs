//! The folder that a command writes. It is written whole or not at all, and overwrites nothing. IO.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use operator_mosquitto::Report;

const REPORT: &str = "report.md";
/// Items of one difference that are printed. The file has all.
const PRINTED_ITEMS_MAX: usize = 5;

/// Writes the files and the report for their owner only. Returns the text to print.
pub(super) fn write(
    folder: &Path,
    mut files: Vec<(&str, Vec<u8>)>,
    report: &Report,
    steps: &str,
) -> Result<String> {
    let shown = folder.display();
    let is_free = fs::read_dir(folder).map_or(!folder.exists(), |mut all| all.next().is_none());
    ensure!(is_free, "{shown} exists and is no empty folder: name another one with --output");
    let text = |items_max| format!("{}## Next steps\n\n{steps}", report.render(items_max));
    files.push((REPORT, text(usize::MAX).into()));
    let mut created = Vec::new();
    if let Err(error) = create(folder, &files, &mut created) {
        // Half of the rules could allow more than all of them.
        created.iter().for_each(|path| drop(fs::remove_file(path)));
        return Err(error).context(format!("write {shown} (--output names another folder)"));
    }
    let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
    Ok(format!("{}\nWritten to {shown}: {}\n", text(PRINTED_ITEMS_MAX), names.join(", ")))
}

fn create(folder: &Path, files: &[(&str, Vec<u8>)], created: &mut Vec<PathBuf>) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    for (name, content) in files {
        let path = folder.join(name);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        created.push(path);
        file.write_all(content)?;
        file.sync_all()?;
    }
    Ok(())
}
