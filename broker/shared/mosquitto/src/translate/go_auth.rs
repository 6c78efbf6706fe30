//! Gives each listener the sources and the policy of its mosquitto-go-auth. Pure.

use broker_config::{PolicyPaths, RawSource};

use super::Translator;
use crate::go_auth::GoAuth;
use crate::model::{MosquittoConfig, Plugin, Security};

impl Translator<'_> {
    /// Adds the sources of the listener `name`, and returns its policy; `None` without the plugin.
    pub(super) fn go_auth(
        &mut self,
        config: &MosquittoConfig,
        index: usize,
        name: &str,
    ) -> Option<PolicyPaths> {
        let security = config.security(index);
        let plugin = &config.plugins[security.go_auth?];
        let (faults, warnings) = (self.faults.len(), self.warnings.len());
        for second in config.go_auth_plugins(index).skip(1) {
            let why = "a listener has go-auth twice; list all backends in one plugin";
            self.refuse(&config.plugins[second].at, "plugin", why);
        }
        self.beside_go_auth(plugin, &security);
        let own = GoAuth::read(plugin, &security);
        self.faults.extend(own.faults);
        self.warnings.extend(own.warnings);
        drop_repeated(&mut self.faults, faults);
        drop_repeated(&mut self.warnings, warnings);
        if !security.by_certificate {
            match self.chains.iter_mut().find(|chain| chain.sources == own.sources) {
                Some(chain) => chain.listeners.push(name.to_owned()),
                None => self
                    .chains
                    .push(Chain { sources: own.sources, listeners: vec![name.to_owned()] }),
            }
        }
        Some(own.policy)
    }

    fn beside_go_auth(&mut self, plugin: &Plugin, security: &Security) {
        if let Some(file) = &security.password_file {
            let why = "it and go-auth exclude each other here; move its lines to the file of \
                       auth_opt_files_password_path";
            self.refuse(&file.at, "password_file", why);
        }
        if let Some(file) = &security.dynamic_security {
            let why = "dynamic security and go-auth exclude each other here; keep one of the two";
            self.refuse(&file.at, "plugin_opt_config_file", why);
        }
        for (holds, message) in [
            (
                security.acl_file.is_some(),
                "acl_file alone decides over topics, and go-auth only checks passwords",
            ),
            (
                security.anonymous,
                "clients without a user name are refused, as go-auth refuses them",
            ),
            (
                security.by_certificate,
                "names from certificates get rights only from the ACL file, not from go-auth's servers",
            ),
        ] {
            if holds {
                self.warn(Some(&plugin.at), format!("plugin: {message}"));
            }
        }
    }

    /// The sources of all listeners, each with a name of its own.
    pub(super) fn sources(&mut self) -> Vec<RawSource> {
        let mut all: Vec<RawSource> = Vec::new();
        for (number, Chain { sources, listeners }) in (1..).zip(self.chains.drain(..)) {
            for mut source in sources {
                if all.iter().any(|other| other.name == source.name) {
                    source.name = format!("{}-{number}", source.name);
                }
                all.push(RawSource { listeners: listeners.clone(), ..source });
            }
        }
        all
    }
}

/// Sources, and the listeners that ask them.
pub(super) struct Chain {
    sources: Vec<RawSource>,
    listeners: Vec<String>,
}

/// Listeners share a plugin, but each message appears once.
fn drop_repeated<T: PartialEq>(messages: &mut Vec<T>, from: usize) {
    for message in messages.split_off(from) {
        if !messages.contains(&message) {
            messages.push(message);
        }
    }
}
