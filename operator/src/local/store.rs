//! Stores objects and Secrets in the state directory, in place of an API server. IO.
//!
//! Unchanged content is not rewritten.

use std::collections::HashMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;

use operator_core::kinds::{Object, Status};
use operator_core::policy::SOURCE_ANNOTATION;
use operator_core::user::SecretData;
use operator_core::user::orphaned::{Orphan, Orphans, name_prefix};
use parking_lot::Mutex;
use serde::Serialize;

use super::manifest::{Identity, Kind, ManifestObject, Objects, Stored, scoped_name};
use super::state_directory::{StateDir, StateError, write_private};

const OBJECTS: &str = "objects";
const SECRETS: &str = "secrets";
const TRASH: &str = "trash";

/// The store of one state directory. Clones share the write cache.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    state: StateDir,
    /// The content hash of each object's file.
    written: Arc<Mutex<HashMap<PathBuf, u64>>>,
    /// The thread that empties the trash.
    trash_thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Store {
    pub(crate) fn new(state: &StateDir) -> Self {
        Self { state: state.clone(), written: Arc::default(), trash_thread: Arc::default() }
    }

    /// Loads the objects that the last operator applied, skipping unreadable ones.
    pub(crate) fn load(&self) -> Objects {
        Kind::all().flat_map(|kind| self.load_kind(kind)).collect()
    }

    /// As [`Store::load`], of one kind.
    pub(crate) fn load_kind(&self, kind: Kind) -> Objects {
        let mut objects = Objects::new();
        for namespace in entries(&self.state.path(OBJECTS)) {
            for path in entries(&namespace.join(kind.plural())) {
                let Ok(text) = std::fs::read(&path) else { continue };
                let Some(object) = parse(kind, &text) else { continue };
                self.record_hash(&path, &text);
                insert(&mut objects, kind, object);
            }
        }
        objects
    }

    /// Writes an object with its status. Returns whether it changed.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub(crate) fn write<T: Serialize>(
        &self,
        identity: &Identity,
        object: &T,
    ) -> Result<bool, StateError> {
        let path = self.path(identity);
        let mut text = serde_json::to_vec_pretty(object).unwrap_or_default();
        text.push(b'\n');
        if !self.record_hash(&path, &text) {
            return Ok(false);
        }
        write_private(&path, &text)?;
        Ok(true)
    }

    /// Reads an object; `None` if it is missing or unreadable.
    pub(crate) fn read<T: serde::de::DeserializeOwned>(&self, identity: &Identity) -> Option<T> {
        serde_json::from_slice(&std::fs::read(self.path(identity)).ok()?).ok()
    }

    /// The stored status of a declared object.
    pub(crate) fn integration_status(&self, identity: &Identity) -> Option<Status> {
        let mut object: serde_json::Value = self.read(identity)?;
        serde_json::from_value(object.get_mut("status")?.take()).ok()
    }

    /// As [`Store::write`], for a declared object.
    pub(crate) fn write_integration(
        &self,
        identity: &Identity,
        mut object: Object,
        status: &Status,
    ) -> Result<bool, StateError> {
        object.set_status(Some(status));
        self.write(identity, &object.to_json())
    }

    /// Removes an object if it exists.
    pub(crate) fn remove(&self, identity: &Identity) {
        let path = self.path(identity);
        self.written.lock().remove(&path);
        self.move_to_trash(&path);
    }

    /// Moves a file or directory to the trash. Deleting it can wait milliseconds for the disk.
    fn move_to_trash(&self, path: &Path) {
        let (trash, name) =
            (self.state.path(TRASH), u128::from_le_bytes(crate::random::secure_bytes()));
        let _ = std::fs::create_dir(&trash);
        let _ = std::fs::rename(path, trash.join(name.to_string())).or_else(|_| delete(path));
    }

    /// Starts deleting the removed objects and Secrets in the background.
    pub(crate) fn empty_trash(&self) {
        let mut thread = self.trash_thread.lock();
        if thread.as_ref().is_none_or(JoinHandle::is_finished)
            && let paths = entries(&self.state.path(TRASH))
            && !paths.is_empty()
        {
            let work = move || paths.iter().for_each(|path| drop(delete(path)));
            *thread = std::thread::Builder::new().spawn(work).ok();
        }
    }

    fn path(&self, identity: &Identity) -> PathBuf {
        self.state
            .path(OBJECTS)
            .join(&identity.namespace)
            .join(identity.kind.plural())
            .join(format!("{}.json", identity.name))
    }

    /// Caches a file's content hash. Returns whether it changed.
    fn record_hash(&self, path: &Path, text: &[u8]) -> bool {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let hash = hasher.finish();
        self.written.lock().insert(path.to_owned(), hash) != Some(hash)
    }

    /// Reads a generated Secret, if it exists.
    pub(crate) fn secret(&self, namespace: &str, name: &str) -> Option<SecretData> {
        read_secret(&self.secret_dir(namespace, name))
    }

    /// A user's Secret, which is in the user's namespace.
    pub(crate) fn secret_of(&self, user: &operator_api::MqttUser) -> Option<SecretData> {
        self.secret(user.metadata.namespace.as_deref()?, &user.secret_name())
    }

    /// The credentials of a cluster's deleted users.
    pub(crate) fn orphans(&self, namespace: &str, cluster: &str) -> Orphans {
        let (names, prefix) = (self.secret_names().into_iter(), name_prefix(cluster));
        let own = names.filter(|(of, name)| of == namespace && name.starts_with(&prefix));
        let read = |(_, name): (String, String)| {
            let orphan = Orphan::read(&self.secret(namespace, &name)?)?;
            Some((name, orphan))
        };
        Orphans(own.filter_map(read).collect())
    }

    /// Writes a Secret as one owner-only file per entry. Returns whether it changed.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub(crate) fn write_secret(
        &self,
        namespace: &str,
        name: &str,
        data: &SecretData,
    ) -> Result<bool, StateError> {
        let dir = self.secret_dir(namespace, name);
        let before = read_secret(&dir).unwrap_or_default();
        if before == *data {
            return Ok(false);
        }
        // `orphans restore` writes while the operator reads, which would replace a half-written Secret.
        let _lock = File::open(&dir).inspect(|it| drop(it.lock()));
        // Write keys first, so that a reader of the certificate finds its key.
        let (keys, others): (Vec<_>, Vec<_>) =
            data.iter().partition(|(key, _)| key.ends_with(".key"));
        for (key, content) in keys.into_iter().chain(others) {
            if before.get(key) != Some(content) {
                write_private(&dir.join(key), content)?;
            }
        }
        for key in before.keys().filter(|key| !data.contains_key(*key)) {
            self.move_to_trash(&dir.join(key));
        }
        Ok(true)
    }

    /// Removes a Secret if it exists.
    pub(crate) fn remove_secret(&self, namespace: &str, name: &str) {
        self.move_to_trash(&self.secret_dir(namespace, name));
    }

    /// The directory of a Secret.
    pub(crate) fn secret_dir(&self, namespace: &str, name: &str) -> PathBuf {
        self.state.path(SECRETS).join(scoped_name(namespace, name))
    }

    /// The directory of a Secret, for display.
    pub(crate) fn display_secret_dir(&self, namespace: &str, name: &str) -> String {
        self.state.display_path(Path::new(SECRETS).join(scoped_name(namespace, name)))
    }

    /// The namespaces and names of all generated Secrets, sorted.
    pub(crate) fn secret_names(&self) -> Vec<(String, String)> {
        let dirs = entries(&self.state.path(SECRETS));
        let names = dirs.iter().filter_map(|dir| {
            let name = dir.file_name()?.to_str()?;
            Some(match name.split_once('_') {
                Some((namespace, name)) => (namespace.to_owned(), name.to_owned()),
                None => ("default".to_owned(), name.to_owned()),
            })
        });
        names.collect()
    }
}

fn delete(path: &Path) -> std::io::Result<()> {
    std::fs::remove_file(path).or_else(|_| std::fs::remove_dir_all(path))
}

/// Reads a Secret from a directory with one file per entry.
pub(crate) fn read_secret(dir: &Path) -> Option<SecretData> {
    if !dir.is_dir() {
        return None;
    }
    let _lock = File::open(dir).inspect(|it| drop(it.lock_shared()));
    let files = entries(dir);
    let data = files.iter().filter_map(|path| {
        let name = path.file_name()?.to_str()?.to_owned();
        if name.ends_with(".new") { None } else { Some((name, std::fs::read(path).ok()?)) }
    });
    Some(data.collect())
}

/// Secrets from manifests are not stored, but reloaded from their files.
fn parse(kind: Kind, text: &[u8]) -> Option<ManifestObject> {
    let json = || serde_json::from_slice::<serde_json::Value>(text).ok();
    ManifestObject::parse(kind, json()?)?.ok().or_else(|| {
        // Another version may have written the status.
        let mut json = json()?;
        json.as_object_mut()?.remove("status");
        ManifestObject::parse(kind, json)?.ok()
    })
}

fn insert(objects: &mut Objects, kind: Kind, object: ManifestObject) {
    let metadata = object.metadata();
    let (Some(namespace), Some(name)) = (metadata.namespace.clone(), metadata.name.clone()) else {
        return;
    };
    let annotations = metadata.annotations.as_ref();
    let source = annotations.and_then(|all| all.get(SOURCE_ANNOTATION)).cloned();
    let source = source.unwrap_or_default();
    objects.insert(Identity { kind, namespace, name }, Stored { object, source });
}

/// A directory's entries, sorted; empty if it does not exist.
pub(crate) fn entries(dir: &Path) -> Vec<PathBuf> {
    let Ok(listing) = std::fs::read_dir(dir) else { return Vec::new() };
    let mut paths: Vec<PathBuf> = listing.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(dir: &tempfile::TempDir) -> Store {
        Store::new(&StateDir::new(dir.path()).unwrap())
    }

    fn identity() -> Identity {
        Identity { kind: Kind::User, namespace: "default".into(), name: "a".into() }
    }

    fn user() -> operator_api::MqttUser {
        let spec = serde_json::json!({"clusterRef": {"name": "fleet"}, "authentication": {"password": {}}});
        let mut user = operator_api::MqttUser::new("a", serde_json::from_value(spec).unwrap());
        user.metadata.namespace = Some("default".into());
        user
    }

    #[test]
    fn unchanged_content_is_not_rewritten() {
        let dir = tempfile::tempdir().unwrap();
        assert!(store(&dir).write(&identity(), &user()).unwrap());
        let again = store(&dir);
        assert_eq!(again.load().len(), 1);
        assert!(!again.write(&identity(), &user()).unwrap());
    }

    #[test]
    fn an_object_with_an_unreadable_status_is_loaded() {
        let (dir, mut user) = (tempfile::tempdir().unwrap(), serde_json::json!(user()));
        user["status"]["conditions"] = 7.into();
        store(&dir).write(&identity(), &user).unwrap();
        assert_eq!(store(&dir).load().len(), 1);
    }

    #[test]
    fn a_secret_comes_back_as_it_was_written() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(&dir);
        let data = SecretData::from([
            ("tls.key".into(), b"k".to_vec()),
            ("tls.crt".into(), b"c".to_vec()),
        ]);
        assert!(store.write_secret("default", "s", &data).unwrap());
        assert!(!store.write_secret("default", "s", &data).unwrap());
        assert_eq!(store.secret("default", "s"), Some(data));
        let smaller = SecretData::from([("tls.key".into(), b"k2".to_vec())]);
        assert!(store.write_secret("default", "s", &smaller).unwrap());
        assert_eq!(store.secret("default", "s"), Some(smaller));
        store.write_secret("iot", "t", &SecretData::new()).unwrap();
        store.remove_secret("default", "s");
        assert_eq!(store.secret("default", "s"), None);
    }

    #[test]
    fn a_secret_is_never_read_half_written() {
        let dir = tempfile::tempdir().unwrap();
        let (reader, writer) = (store(&dir), store(&dir));
        let data = |byte| SecretData::from(["a", "b"].map(|key| (key.into(), vec![byte])));
        let write = move |byte| assert!(writer.write_secret("default", "s", &data(byte)).unwrap());
        write(0);
        let writing = std::thread::spawn(|| (1..100).for_each(write));
        while !writing.is_finished() {
            assert!(reader.secret("default", "s").is_some_and(|it| it["a"] == it["b"]));
        }
    }

    #[test]
    fn an_unreadable_object_is_treated_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(&dir);
        store.write(&identity(), &user()).unwrap();
        write_private(&dir.path().join("objects/default/mqttusers/b.json"), b"{").unwrap();
        assert_eq!(store.load().len(), 1);
        store.remove(&identity());
        assert!(store.load().is_empty());
    }
}
