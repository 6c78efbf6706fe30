//! Loads Mosquitto configuration files from disk. IO.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use broker_mosquitto::{ConfErrors, ConfSource, Options, Translation, translate};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::{LoadError, legacy_data};
use crate::args::MosquittoArgs;
use broker_process::text_file::read_text;

/// A temporary data directory for a broker without persistence, removed on exit.
#[derive(Debug)]
pub(super) struct TempDataDir(PathBuf);

impl TempDataDir {
    /// Generates a unique path.
    pub(super) fn unique_path() -> Result<PathBuf, LoadError> {
        let path = std::env::temp_dir();
        let mut random = [0; 8];
        match SystemRandom::new().fill(&mut random) {
            Ok(()) => Ok(path.join(format!("dunlin-{:016x}", u64::from_be_bytes(random)))),
            Err(_) => {
                let source = std::io::Error::other("cannot generate random bytes");
                Err(LoadError::TransientFolder { path, source })
            }
        }
    }

    /// Whether [`Self::unique_path`] generated this path.
    pub(super) fn is_generated_path(path: &Path) -> bool {
        let name = path.strip_prefix(std::env::temp_dir()).ok().and_then(Path::to_str);
        let random = name.and_then(|name| name.strip_prefix("dunlin-")).unwrap_or_default();
        random.len() == 16 && u64::from_str_radix(random, 16).is_ok()
    }

    /// Creates the directory, accessible only to the current user.
    pub(super) fn create(path: PathBuf) -> Result<Self, LoadError> {
        match std::fs::DirBuilder::new().mode(0o700).create(&path) {
            Ok(()) => Ok(Self(path)),
            Err(source) => Err(LoadError::TransientFolder { path, source }),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDataDir {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            tracing::warn!(path = %self.0.display(), %error, "cannot remove a temporary directory");
        }
    }
}

/// The output of `import-mosquitto`.
#[derive(Debug)]
pub struct Imported {
    /// `broker.toml`.
    pub text: String,
    /// Differences in behaviour, one per line.
    pub warnings: Vec<String>,
}

/// Converts a `mosquitto.conf` to `broker.toml`.
///
/// # Errors
/// [`LoadError::Mosquitto`] with every invalid setting and significant unsupported setting.
pub fn import_mosquitto(conf: &Path) -> Result<Imported, LoadError> {
    let args = MosquittoArgs { conf: Some(conf.to_owned()), ..MosquittoArgs::default() };
    let dir = Path::new("dunlin");
    let mut translation = translate_mosquitto(&args, dir)?;
    let mut warnings: Vec<String> = translation.warnings.iter().map(ToString::to_string).collect();
    if translation.config.data_dir == dir {
        warnings.push(
            "data_dir: without persistence and persistence_location it is relative to the working \
             directory; choose another"
                .to_owned(),
        );
    }
    if let Some(earlier) = translation.legacy_data_dir {
        translation.config.data_dir = earlier;
    }
    Ok(Imported { text: translation.config.render(), warnings })
}

/// Translates the files. The result has a legacy data directory only if this broker adopts it.
pub(super) fn translate_mosquitto(
    args: &MosquittoArgs,
    transient_dir: &Path,
) -> Result<Translation, ConfErrors> {
    let options = Options {
        ports: &args.ports,
        verbose: args.verbose,
        quiet: args.quiet,
        is_daemon: args.daemon,
        transient_dir,
    };
    let path = args.conf.as_ref().map(|path| path.to_string_lossy());
    let mut translation = translate(path.as_deref(), &mut Disk, options)?;
    let own = &translation.config.data_dir;
    translation
        .legacy_data_dir
        .take_if(|earlier| !legacy_data::uses_legacy_directory(earlier, own));
    Ok(translation)
}

/// The host's file system and name resolver.
struct Disk;

impl ConfSource for Disk {
    fn read(&mut self, path: &str) -> Result<String, String> {
        read_text(Path::new(path))
    }

    fn list(&mut self, dir: &str) -> Result<Vec<String>, String> {
        let entries = std::fs::read_dir(dir).map_err(|error| error.to_string())?;
        entries
            .map(|entry| match entry {
                Ok(entry) => Ok(entry.file_name().to_string_lossy().into_owned()),
                Err(error) => Err(error.to_string()),
            })
            .collect()
    }

    fn resolve(&mut self, host: &str) -> Result<IpAddr, String> {
        let mut found = (host, 0).to_socket_addrs().map_err(|error| error.to_string())?;
        let address = found.next().ok_or_else(|| "the name has no address".to_owned())?;
        Ok(address.ip())
    }

    fn interface(&mut self, name: &str) -> Result<Vec<IpAddr>, String> {
        let all = nix::ifaddrs::getifaddrs().map_err(|error| error.to_string())?;
        let own = all.filter(|entry| entry.interface_name.eq_ignore_ascii_case(name));
        let addresses = own.filter_map(|entry| {
            let address = entry.address?;
            let v4 = address.as_sockaddr_in().map(|v4| IpAddr::from(v4.ip()));
            v4.or_else(|| address.as_sockaddr_in6().map(|v6| v6.ip().into()))
        });
        Ok(addresses.collect())
    }
}
