//! Locates Mosquitto's files, even in a copied tree where the configured paths don't exist. IO.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result};
use broker_config::text_decoding::decode;
use broker_mosquitto::ConfSource;
use operator_mosquitto::Files;

const CONF: &str = "mosquitto.conf";
/// Subdirectories searched for `mosquitto.conf`.
const CONF_DIRS: [&str; 5] = ["", "config", "mosquitto", "mosquitto/config", "etc/mosquitto"];
/// A configuration in one of these directories is a live installation, not a copy.
const INSTALLED: [&str; 4] = [
    "/etc/mosquitto",
    "/mosquitto/config",
    "/usr/local/etc/mosquitto",
    "/opt/homebrew/etc/mosquitto",
];

pub(super) struct Disk {
    /// The file to import.
    pub(super) main: String,
    /// The files that were read.
    pub(super) used: BTreeSet<PathBuf>,
    /// The directory of `main`.
    dir: PathBuf,
    /// The root of the copied tree.
    root: PathBuf,
    /// Whether absolute paths are local. In a copy, they could point to another installation.
    is_in_place: bool,
    /// Paths from the command line, which are used verbatim.
    argument_paths: Vec<PathBuf>,
}

impl Disk {
    /// Whether `source` is a `mosquitto.conf`, or a directory with one.
    pub(super) fn has_conf(source: &Path) -> bool {
        source.ends_with(CONF) || CONF_DIRS.iter().any(|dir| source.join(dir).join(CONF).is_file())
    }

    pub(super) fn open(source: &Path, database: Option<&Path>, is_in_place: bool) -> Result<Self> {
        for path in database.into_iter().chain([source]) {
            path.metadata().with_context(|| format!("cannot read {}", path.display()))?;
        }
        let places = CONF_DIRS.iter().map(|dir| source.join(dir).join(CONF));
        let main = places.chain([source.to_owned()]).find(|path| path.is_file());
        let main = main.with_context(|| {
            format!("{} has no {CONF}, and no files of EMQX or HiveMQ: specify the configuration file itself", source.display())
        })?;
        let dir = std::path::absolute(&main)?.with_file_name("").canonicalize()?;
        let top = if source.is_dir() { source.canonicalize()? } else { dir.clone() };
        // The Docker image has `config` and `data` side by side.
        let root = top.parent().filter(|_| top.ends_with("config")).unwrap_or(&top).to_owned();
        Ok(Self {
            is_in_place: is_in_place || INSTALLED.iter().any(|own| dir == Path::new(own)),
            main: main.to_string_lossy().into_owned(),
            argument_paths: database.map(Path::to_owned).into_iter().chain([main]).collect(),
            used: BTreeSet::new(),
            dir,
            root,
        })
    }

    /// Finds the longest path suffix that exists in the copy, or the file name in a subdirectory.
    fn locate(&self, written: &str) -> Result<Option<PathBuf>, String> {
        let path = PathBuf::from(written.replace('\\', "/"));
        let is_here = path.is_absolute() && (self.is_in_place || path.starts_with(&self.root));
        if is_here || self.argument_paths.contains(&path) {
            return Ok(path.try_exists().map_err(|error| error.to_string())?.then_some(path));
        }
        let parts: Vec<_> = path.components().filter(|part| *part != Component::RootDir).collect();
        let ends = (0..parts.len()).map(|from| parts[from..].iter().collect::<PathBuf>());
        let mut places = ends.flat_map(|end| [self.dir.join(&end), self.root.join(end)]);
        if let Some(found) = places.find(|place| place.exists()) {
            return Ok(Some(found));
        }
        let dirs = std::fs::read_dir(&self.root).into_iter().flatten().flatten();
        let places = dirs.filter_map(|dir| Some(dir.path().join(path.file_name()?)));
        let mut found = places.filter(|place| place.exists());
        match (found.next(), found.next()) {
            (Some(one), Some(other)) => Err(format!(
                "it may be {} or {}: copy the correct file next to {CONF}",
                one.display(),
                other.display()
            )),
            (found, _) => Ok(found),
        }
    }

    fn not_found(&self) -> String {
        match self.is_in_place {
            true => "it does not exist: correct the path".to_owned(),
            false => format!(
                "it is not in {}: copy it there, or add --in-place if the path is local",
                self.root.display()
            ),
        }
    }
}

impl Files for Disk {
    fn bytes(&mut self, path: &str) -> Result<Option<Vec<u8>>, String> {
        let Some(path) = self.locate(path)? else { return Ok(None) };
        if !path.is_file() {
            return Err(format!("{} is not a regular file", path.display()));
        }
        let bytes = super::read(&path).map_err(|error| format!("{error:#}"))?;
        self.used.insert(path);
        Ok(Some(bytes))
    }
}

impl ConfSource for Disk {
    fn read(&mut self, path: &str) -> Result<String, String> {
        self.bytes(path)?.map(decode).ok_or_else(|| self.not_found())
    }

    fn list(&mut self, dir: &str) -> Result<Vec<String>, String> {
        let dir = self.locate(dir)?.ok_or_else(|| self.not_found())?;
        let name = |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
        let names =
            std::fs::read_dir(dir).and_then(|all| all.map(|entry| entry.map(name)).collect());
        names.map_err(|error| error.to_string())
    }

    /// No DNS lookup: the names belong to another host, and only loopback affects the import.
    fn resolve(&mut self, host: &str) -> Result<IpAddr, String> {
        Ok(if host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::BROADCAST }.into())
    }

    fn interface(&mut self, name: &str) -> Result<Vec<IpAddr>, String> {
        self.resolve(if name == "lo" { "localhost" } else { name }).map(|address| vec![address])
    }
}
