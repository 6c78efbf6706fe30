//! A disk that a test can fill.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::broker::Broker;

/// A 64 MiB file system, unmounted on drop.
pub(crate) struct SmallDisk(pub(crate) PathBuf);

impl SmallDisk {
    pub(crate) fn mount(path: &Path) -> Option<Self> {
        fs::create_dir_all(path).unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=64m", "tmpfs"])
            .arg(path)
            .output();
        if !mounted.is_ok_and(|output| output.status.success()) {
            test_kit::left_out("running as root, to mount a small file system");
            return None;
        }
        Some(Self(path.to_owned()))
    }

    /// Restarts a broker with its data on a small disk at `path`.
    pub(crate) fn under(broker: &mut Broker, path: &Path) -> Option<Self> {
        let disk = Self::mount(path)?;
        broker.process.stop();
        let copied =
            Command::new("cp").arg("-a").arg(broker.raw.data_dir.join(".")).arg(path).status();
        assert!(copied.unwrap().success());
        broker.raw.data_dir.clone_from(&disk.0);
        broker.restart();
        Some(disk)
    }

    pub(crate) fn fill(&self) {
        let mut file = File::create(self.0.join("others")).unwrap();
        let block = vec![1; 64 << 10];
        while file.write_all(&block).is_ok() {}
        while file.write_all(&[1]).is_ok() {}
    }

    pub(crate) fn empty(&self) {
        fs::remove_file(self.0.join("others")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because the broker may still have files open.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
