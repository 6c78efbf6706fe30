//! Per-listener authentication and access control settings. Pure.

use super::{MosquittoConfig, Plugin, Setting, Settings};

/// The authentication and access control settings of a listener.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Security {
    /// The password file.
    pub password_file: Option<Setting>,
    /// The ACL file.
    pub acl_file: Option<Setting>,
    /// The dynamic-security document, which contains users and ACLs.
    pub dynamic_security: Option<Setting>,
    /// The index of mosquitto-go-auth among the plugins.
    pub go_auth: Option<usize>,
    /// Whether the username comes from the client certificate.
    pub by_certificate: bool,
    /// Whether anonymous clients are allowed.
    pub anonymous: bool,
}

impl MosquittoConfig {
    /// A listener's security settings. Anonymous clients are allowed by default only if no listener
    /// is configured.
    pub fn security(&self, listener: usize) -> Security {
        let own = self.listeners.get(listener).map(|listener| &listener.settings);
        let settings = self.security_settings(listener);
        let said = own.and_then(|own| own.bool("listener_allow_anonymous"));
        let anonymous = said.or_else(|| settings.bool("allow_anonymous"));
        let used = || self.plugins.iter().filter(|plugin| plugin.is_used_by(listener));
        let of_plugin = |kind: PluginKind, option: &str| {
            used()
                .find(|plugin| plugin.kind() == Some(kind))
                .and_then(|p| p.option(option))
                .cloned()
        };
        let file = |name: &str| settings.get(name).cloned();
        Security {
            password_file: file("password_file")
                .or_else(|| of_plugin(PluginKind::PasswordFile, "password_file")),
            acl_file: file("acl_file").or_else(|| of_plugin(PluginKind::AclFile, "acl_file")),
            dynamic_security: of_plugin(PluginKind::DynamicSecurity, "config_file"),
            go_auth: self.go_auth_plugins(listener).next(),
            by_certificate: ["use_identity_as_username", "use_subject_as_username"]
                .into_iter()
                .any(|name| own.and_then(|own| own.bool(name)) == Some(true)),
            anonymous: anonymous.unwrap_or(self.is_local),
        }
    }
}

impl MosquittoConfig {
    /// The indices of the listener's plugins that are mosquitto-go-auth.
    pub(crate) fn go_auth_plugins(&self, listener: usize) -> impl Iterator<Item = usize> {
        let is_meant =
            move |own: &Plugin| own.is_used_by(listener) && own.kind() == Some(PluginKind::GoAuth);
        self.plugins
            .iter()
            .enumerate()
            .filter_map(move |(index, own)| is_meant(own).then_some(index))
    }

    /// The section that contains a listener's security settings: its own or the global one.
    pub fn security_settings(&self, listener: usize) -> &Settings {
        match self.listeners.get(listener) {
            Some(own) if self.per_listener => &own.settings,
            _ => &self.global,
        }
    }
}

/// The plugins that are recognised by the names of their files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PluginKind {
    DynamicSecurity,
    PasswordFile,
    AclFile,
    GoAuth,
    Sqlite,
}

impl Plugin {
    /// Whether Dunlin supports this plugin.
    pub fn is_supported(&self) -> bool {
        self.kind().is_some()
    }

    pub(crate) fn kind(&self) -> Option<PluginKind> {
        match self.file_stem() {
            "mosquitto_dynamic_security" => Some(PluginKind::DynamicSecurity),
            "mosquitto_password_file" => Some(PluginKind::PasswordFile),
            "mosquitto_acl_file" => Some(PluginKind::AclFile),
            "mosquitto_persist_sqlite" => Some(PluginKind::Sqlite),
            stem if stem.replace('_', "-").contains("go-auth") => Some(PluginKind::GoAuth),
            _ => None,
        }
    }
}
