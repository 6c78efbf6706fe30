//! Fixtures written by released versions: the archives in `e2e/stored`.

use std::path::{Path, PathBuf};
use std::process::Command;

fn archive(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../stored/{name}.tar.gz"))
}

fn tar(arguments: &[&str], archive: &Path, dir: &Path) {
    let mut tar = Command::new("tar");
    tar.arg("-C").arg(dir).arg("-zf").arg(archive).args(arguments);
    assert!(tar.status().is_ok_and(|status| status.success()), "{tar:?} failed");
}

/// Unpacks `e2e/stored/NAME.tar.gz` into a directory.
///
/// # Panics
/// There is no such archive.
pub fn unpack(name: &str, dir: &Path) {
    tar(&["-x", "--no-same-owner"], &archive(name), dir);
}

/// Packs a directory as `e2e/stored/VERSION-KIND.tar.gz`, if `DUNLIN_STORE_AS` names a version.
///
/// # Panics
/// The archive can't be written.
pub fn store(kind: &str, dir: &Path) {
    if let Ok(version) = std::env::var("DUNLIN_STORE_AS") {
        // These files hold absolute paths, and are written again at each start.
        let excluded =
            "--exclude=logs --exclude=*.out --exclude=session.json --exclude=fleet-?.toml";
        let arguments = Vec::from_iter(excluded.split(' ').chain(["-c", "--numeric-owner", "."]));
        tar(&arguments, &archive(&format!("{version}-{kind}")), dir);
    }
}
