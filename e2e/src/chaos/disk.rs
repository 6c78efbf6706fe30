//! A small in-memory file system per broker, for disk-full faults. Mounting requires root.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::fault::BROKERS;
use super::network::is_left_over;
use crate::subprocess::run;

/// Enough for logs, snapshots and several times the run's stored data.
const DISK_MEBIBYTES: u32 = 512;
/// The name of the file that fills a disk.
const FILLER: &str = "filler";

/// The mounted disks; unmounted when dropped.
#[derive(Debug)]
pub(super) struct Disks(Vec<PathBuf>);

impl Drop for Disks {
    fn drop(&mut self) {
        for disk in &self.0 {
            if let Err(error) = run("umount", &[&disk.to_string_lossy()]) {
                eprintln!("{error:#}");
            }
        }
    }
}

impl Disks {
    /// Mounts a disk for each broker below `dir`.
    ///
    /// # Errors
    /// The user lacks permission to mount.
    pub(super) fn mount(dir: &Path) -> Result<Self> {
        let mut disks = Self(Vec::new());
        for node in 0..BROKERS {
            let disk = dir.join(format!("disk-{node}"));
            std::fs::create_dir(&disk)?;
            let size = format!("size={DISK_MEBIBYTES}m,mode=0700");
            let options = ["-t", "tmpfs", "-o", &size, "dunlin-chaos"];
            run("mount", &[&options[..], &[&disk.to_string_lossy()]].concat())?;
            disks.0.push(disk);
        }
        Ok(disks)
    }

    /// The directory for a broker's data.
    pub(super) fn data(&self, node: usize) -> PathBuf {
        self.0[node].join("data")
    }

    /// Fills a broker's disk.
    ///
    /// # Errors
    /// A write fails for a reason other than a full disk.
    pub(super) fn fill(&self, node: usize) -> Result<()> {
        let path = self.0[node].join(FILLER);
        let mut file = File::create(&path).with_context(|| format!("{}", path.display()))?;
        // Smaller writes use up the last bytes.
        for chunk in [1 << 20, 4096, 1] {
            let zeros = vec![0; chunk];
            loop {
                match file.write_all(&zeros) {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    Err(error) => return Err(error).context("fill a disk"),
                }
            }
        }
        Ok(())
    }

    /// Removes the filler file.
    ///
    /// # Errors
    /// The file can't be removed.
    pub(super) fn free(&self, node: usize) -> Result<()> {
        std::fs::remove_file(self.0[node].join(FILLER)).context("empty a disk")
    }
}

/// Unmounts and removes the disks of killed runs.
///
/// # Errors
/// It can't be unmounted or removed.
pub(super) fn remove_leftovers() -> Result<()> {
    let mounts = std::fs::read_to_string("/proc/mounts")?;
    for mounted in mounts.lines().filter_map(|line| line.split(' ').nth(1)) {
        let run_dir = Path::new(mounted).parent().and_then(Path::file_name);
        if run_dir.is_some_and(|name| is_left_over(&name.to_string_lossy())) {
            run("umount", &[mounted])?;
        }
    }
    Ok(())
}
