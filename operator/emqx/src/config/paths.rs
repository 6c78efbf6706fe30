//! Maps the paths in a configuration to the input's files.

use operator_migration::{Error, Setting};

use super::HOME;
use crate::Source;

/// A configured path as the EMQX image resolves it. A relative one starts at `base`.
pub(crate) fn container_path(path: &str, base: &str) -> String {
    match path.trim_start_matches("./").replace("${EMQX_ETC_DIR}", &format!("{HOME}/etc")) {
        path if path.starts_with('/') => path,
        path => format!("{HOME}/{base}{path}"),
    }
}

/// An installation's `etc/` has a default `acl.conf` and a demo CA, so a file there must not stand in
/// for one with the same name elsewhere.
pub(super) fn may_substitute_for(name: &str, path: &str) -> bool {
    let name = format!("/{name}");
    let Some((_, rest)) = name.rsplit_once("/etc/") else { return true };
    // The packages use /etc/emqx.
    let rest = rest.strip_prefix("emqx/").unwrap_or(rest);
    [format!("/etc/{rest}"), format!("/emqx/{rest}")].iter().any(|end| path.ends_with(end))
}

impl Source<'_> {
    /// Whether the input has the mount that supplies a configured path.
    pub(crate) fn has_mount_for(&self, path: &str) -> bool {
        self.input.mounted_name(&container_path(path, "")).is_some()
    }

    /// The input's name for a configured path.
    pub(crate) fn find_file(&self, path: &str) -> Result<Option<String>, Error> {
        let full = container_path(path, "");
        let found = self.input.find_referenced(&full, |name| may_substitute_for(name, &full))?;
        let is_guess = |name: &&String| {
            !self.has_mount_for(path)
                && (self.input.is_mount_point(&full)
                    || ["", "etc/"].iter().all(|dir| full != format!("{HOME}/{dir}{name}")))
        };
        let guess = found.iter().filter(is_guess).map(|name| format!("{name} for {path}"));
        self.guessed_files.borrow_mut().extend(guess);
        Ok(found)
    }

    /// The PEM text that a setting contains or refers to.
    pub(crate) fn read_pem(&self, setting: &Setting<'_>) -> Result<Option<String>, Error> {
        match setting.text()? {
            Some(text) if text.contains("-----BEGIN") => Ok(Some(text.to_owned())),
            Some(path) => self.find_file(path)?.map(|name| self.input.text(&name)).transpose(),
            None => Ok(None),
        }
    }

    /// A password, which may be in a file.
    pub(crate) fn read_secret(&self, setting: &Setting<'_>) -> Result<Option<Vec<u8>>, Error> {
        let Some(text) = setting.text()?.filter(|text| !text.is_empty()) else { return Ok(None) };
        let Some(path) = text.strip_prefix("file://") else { return Ok(Some(text.into())) };
        let name = self
            .find_file(path)?
            .ok_or_else(|| setting.error(&format!("is in {path}: copy that file to the input")))?;
        Ok(Some(self.input.text(&name)?.trim_end().into()))
    }
}
