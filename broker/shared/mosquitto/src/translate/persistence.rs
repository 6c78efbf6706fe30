//! Locates Mosquitto's database and the broker's data directory. Pure.

use std::path::{Path, PathBuf};

use super::Translator;
use crate::conf::Position;
use crate::model::{MosquittoConfig, Plugin, PluginKind, Setting};

/// The broker's data directory, inside Mosquitto's persistence directory.
pub const DATA_DIR: &str = "dunlin";
/// Mosquitto's default database file names.
const PERSISTENCE_FILE: &str = "mosquitto.db";
const SQLITE_FILE: &str = "mosquitto.sqlite3";

/// Mosquitto's database.
#[derive(Clone, Copy)]
pub(super) struct Persistence<'a> {
    /// The line that enables persistence.
    at: &'a Position,
    dir: &'a Path,
    /// The path relative to the persistence directory.
    file: &'a Path,
    is_sqlite: bool,
}

fn sqlite_plugin(config: &MosquittoConfig) -> Option<&Plugin> {
    config.plugins.iter().find(|plugin| plugin.kind() == Some(PluginKind::Sqlite))
}

/// `persistence true`.
fn built_in_persistence(config: &MosquittoConfig) -> Option<&Setting> {
    let names = ["persistence", "retained_persistence"];
    names.into_iter().find_map(|name| config.global.get(name)).filter(|line| line.text == "true")
}

impl<'a> Persistence<'a> {
    /// Returns `None` if persistence is disabled.
    pub(super) fn of(config: &'a MosquittoConfig) -> Option<Self> {
        let location = config.global.text("persistence_location");
        let dir = Path::new(location.unwrap_or_default());
        let of_plugin = sqlite_plugin(config).and_then(|plugin| {
            let named = plugin.option("db_file").map(|file| file.text.as_str());
            let file = Path::new(location.map(|_| SQLITE_FILE).or(named)?);
            Some(Self { at: &plugin.at, dir, file, is_sqlite: true })
        });
        of_plugin.or_else(|| {
            let file = config.global.text("persistence_file").unwrap_or(PERSISTENCE_FILE);
            // Mosquitto concatenates the two, so even an absolute path is inside the directory.
            let file = Path::new(location.map_or(file, |_| file.trim_start_matches('/')));
            Some(Self { at: &built_in_persistence(config)?.at, dir, file, is_sqlite: false })
        })
    }

    pub(super) fn database(self) -> PathBuf {
        self.dir.join(self.file)
    }

    fn data_dir(self) -> PathBuf {
        let usual = if self.is_sqlite { SQLITE_FILE } else { PERSISTENCE_FILE };
        match self.file.file_name().filter(|_| self.file != Path::new(usual)) {
            None => self.dir.join(DATA_DIR),
            // This name distinguishes brokers that share the directory.
            Some(name) => {
                self.database().with_file_name(format!("{DATA_DIR}-{}", name.to_string_lossy()))
            }
        }
    }

    /// The data directory of releases that ignored `persistence_file`, if it differs.
    pub(super) fn legacy_data_dir(self) -> Option<PathBuf> {
        Some(self.dir.join(DATA_DIR)).filter(|it| !self.is_sqlite && *it != self.data_dir())
    }
}

impl Translator<'_> {
    /// The data directory, if persistence is enabled.
    pub(super) fn persistence(&mut self, config: &MosquittoConfig) -> Option<PathBuf> {
        let persistence = Persistence::of(config);
        let is_sqlite = persistence.is_some_and(|it| it.is_sqlite);
        if let Some(plugin) = sqlite_plugin(config).filter(|_| !is_sqlite) {
            let message = "plugin: SQLite persistence is off; add persistence_location";
            self.warn(Some(&plugin.at), message);
        }
        let persistence = persistence?;
        let (database, data_dir) = (persistence.database(), persistence.data_dir());
        let [file, dir] = [&database, &data_dir].map(|it| it.file_name().unwrap_or_default());
        let message = format!(
            "persistence: retained messages and sessions are stored in Dunlin's own format; {} is \
             never written, and is read only at startup if there is no `{}` directory next to it",
            file.display(),
            dir.display()
        );
        self.warn(Some(persistence.at), message);
        let named = sqlite_plugin(config).and_then(|plugin| plugin.option("db_file"));
        let named = named.filter(|file| Path::new(&file.text) != database);
        for other in
            [named, built_in_persistence(config)].into_iter().flatten().filter(|_| is_sqlite)
        {
            let message = format!("this line has no effect: only {} is read", database.display());
            self.warn(Some(&other.at), message);
        }
        Some(data_dir)
    }
}
