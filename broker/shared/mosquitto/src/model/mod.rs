//! The parsed Mosquitto configuration: global settings, listeners, plugins and bridges. Pure.

mod build;
mod security;
mod settings;
mod value_check;

use crate::conf::Position;

pub(crate) use security::PluginKind;
pub use security::Security;
pub use settings::{Setting, Settings};

pub(crate) use build::Built;

/// The default listener port.
const PORT_DEFAULT: u16 = 1_883;

/// A configuration whose lines are individually valid. Created by `MosquittoConfig::build`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MosquittoConfig {
    /// Broker-wide settings.
    pub global: Settings,
    /// One or more listeners in file order, starting with the default listener if it is used.
    pub listeners: Vec<Listener>,
    /// No `listener`, `port` or `bind_address` is set: loopback only, with anonymous access.
    pub is_local: bool,
    /// The loaded plugins.
    pub plugins: Vec<Plugin>,
    /// Connections to other brokers.
    pub bridges: Vec<Bridge>,
    /// `per_listener_settings`.
    pub per_listener: bool,
}

/// A `listener` section.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listener {
    /// The section's first line; `None` for the default listener.
    pub at: Option<Position>,
    /// TCP port; 0 with a path in `host` for a Unix socket.
    pub port: u16,
    /// The address, host name or socket path to bind; `None`: every address.
    pub host: Option<String>,
    /// The section's settings.
    pub settings: Settings,
}

/// A Mosquitto plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plugin {
    /// The line that loads it.
    pub at: Position,
    /// The name assigned by `plugin_load`.
    pub name: Option<String>,
    /// Its file.
    pub path: String,
    /// Its options, without the directive prefix.
    pub options: Vec<(String, Setting)>,
    /// Whether it is used by all listeners; else by those in `listeners`.
    pub is_global: bool,
    /// Indices of the listeners that use it.
    pub listeners: Vec<usize>,
}

impl Plugin {
    /// The file name without directory and extension.
    pub fn file_stem(&self) -> &str {
        let file = self.path.rsplit('/').next().unwrap_or_default();
        file.split('.').next().unwrap_or_default()
    }

    /// An option.
    pub fn option(&self, name: &str) -> Option<&Setting> {
        self.options.iter().find(|(key, _)| key == name).map(|(_, setting)| setting)
    }

    fn is_used_by(&self, listener: usize) -> bool {
        self.is_global || self.listeners.contains(&listener)
    }
}

/// A connection to another broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bridge {
    /// The section's first line.
    pub at: Position,
    /// Its name.
    pub name: String,
    /// The section's settings.
    pub settings: Settings,
}
