//! Assigns mosquitto-go-auth's identity providers and access policy to listeners. Pure.

use broker_config::{PolicyPaths, RawProvider};

use super::Translator;
use crate::go_auth::GoAuth;
use crate::model::{MosquittoConfig, Plugin, Security};

impl Translator<'_> {
    /// Adds the providers of listener `name` and returns its policy; `None` without the plugin.
    pub(super) fn translate_go_auth(
        &mut self,
        config: &MosquittoConfig,
        index: usize,
        name: &str,
    ) -> Option<PolicyPaths> {
        let security = config.security(index);
        let plugin = &config.plugins[security.go_auth?];
        let (faults, warnings) = (self.errors.len(), self.warnings.len());
        for second in config.go_auth_plugins(index).skip(1) {
            let why = "a listener loads go-auth twice; list all backends in one plugin";
            self.reject(&config.plugins[second].at, "plugin", why);
        }
        self.check_go_auth_conflicts(plugin, &security);
        let own = GoAuth::read(plugin, &security);
        self.errors.extend(own.errors);
        self.warnings.extend(own.warnings);
        drop_repeated(&mut self.errors, faults);
        drop_repeated(&mut self.warnings, warnings);
        if !security.by_certificate {
            match self.chains.iter_mut().find(|chain| chain.providers == own.providers) {
                Some(chain) => chain.listeners.push(name.to_owned()),
                None => self
                    .chains
                    .push(Chain { providers: own.providers, listeners: vec![name.to_owned()] }),
            }
        }
        Some(own.policy)
    }

    fn check_go_auth_conflicts(&mut self, plugin: &Plugin, security: &Security) {
        if let Some(file) = &security.password_file {
            let why = "it cannot be combined with go-auth; move its lines to the file in \
                auth_opt_files_password_path";
            self.reject(&file.at, "password_file", why);
        }
        if let Some(file) = &security.dynamic_security {
            let why = "dynamic security cannot be combined with go-auth; remove one of them";
            self.reject(&file.at, "plugin_opt_config_file", why);
        }
        for (holds, message) in [
            (
                security.acl_file.is_some(),
                "only acl_file controls topic access; go-auth only checks passwords",
            ),
            (security.anonymous, "clients without a username are rejected, as with go-auth"),
            (
                security.by_certificate,
                "certificate users get permissions only from the ACL file, not from go-auth's servers",
            ),
        ] {
            if holds {
                self.warn(Some(&plugin.at), format!("plugin: {message}"));
            }
        }
    }

    /// The identity providers of all listeners, with unique names.
    pub(super) fn providers(&mut self) -> Vec<RawProvider> {
        let mut all: Vec<RawProvider> = Vec::new();
        for (number, Chain { providers, listeners }) in (1..).zip(self.chains.drain(..)) {
            for mut source in providers {
                if all.iter().any(|other| other.name == source.name) {
                    source.name = format!("{}-{number}", source.name);
                }
                all.push(RawProvider { listeners: listeners.clone(), ..source });
            }
        }
        all
    }
}

/// Identity providers and the listeners that use them.
pub(super) struct Chain {
    providers: Vec<RawProvider>,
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
