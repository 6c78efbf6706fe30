//! Writes generated files, or checks them. IO.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

/// Writes the files. With `check`, writes nothing and fails if a file is stale.
pub(crate) fn write(files: impl IntoIterator<Item = (PathBuf, String)>, check: bool) -> Result<()> {
    let mut stale = Vec::new();
    for (path, wanted) in files {
        if fs::read_to_string(&path).is_ok_and(|found| found == wanted) {
            continue;
        }
        if check {
            stale.push(path.display().to_string());
            continue;
        }
        let written = path.parent().map_or(Ok(()), fs::create_dir_all);
        let written = written.and_then(|()| fs::write(&path, wanted));
        written.with_context(|| format!("cannot write {}", path.display()))?;
    }
    ensure!(stale.is_empty(), "run `make fix`: not up to date: {}", stale.join(", "));
    Ok(())
}
