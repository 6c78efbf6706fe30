//! Selects the access policy files, globally or per listener. Pure.

use std::path::PathBuf;

use broker_config::{PolicyPaths, RawListener};

use super::Translator;
use crate::model::{MosquittoConfig, Security, Setting};

/// The access policy files of the listeners.
pub(super) enum Policies {
    /// All listeners share the same files.
    Same(PolicyPaths),
    /// One set of files per listener, in order.
    Own(Vec<PolicyPaths>),
}

impl Translator<'_> {
    pub(super) fn policies(
        &mut self,
        config: &MosquittoConfig,
        listeners: &[RawListener],
    ) -> Policies {
        let mut all: Vec<PolicyPaths> = Vec::new();
        for (index, listener) in listeners.iter().enumerate() {
            let security = config.security(index);
            all.push(
                self.translate_go_auth(config, index, &listener.name)
                    .unwrap_or_else(|| policy(&security)),
            );
        }
        match all.iter().all(|policy| *policy == all[0]) {
            true => Policies::Same(all.into_iter().next().unwrap_or_default()),
            false => Policies::Own(all),
        }
    }
}

fn policy(security: &Security) -> PolicyPaths {
    let path = |setting: &Option<Setting>| setting.as_ref().map(|file| PathBuf::from(&file.text));
    PolicyPaths {
        trust_anonymous: false,
        allow_replay: false,
        go_auth: None,
        password_file: path(&security.password_file),
        acl_file: path(&security.acl_file),
        document: path(&security.dynamic_security),
    }
}

impl Security {
    /// Whether any users are authenticated.
    pub(super) fn has_users(&self) -> bool {
        self.password_file.is_some() || self.dynamic_security.is_some() || self.by_certificate
    }
}
