//! `[control]`: settings of the `$CONTROL` APIs. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::raw::RawConfig;

/// `[control]`. Without this table, the broker rejects every PUBLISH under `$CONTROL`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Control {
    /// Whether `$CONTROL/dynamic-security/v1` is served.
    pub dynamic_security: bool,
    /// Whether `$CONTROL/broker/v1` is served.
    pub broker: bool,
    /// Whether a command disconnects clients whose permissions it changes, like Mosquitto.
    /// Otherwise the change applies to the live connection.
    pub kick: bool,
    /// A dynamic-security file whose clients, groups and roles a cluster imports once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initial_document: Option<PathBuf>,
    /// File with the `admin` password, used when a stand-alone broker creates `policy.document`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_init_file: Option<PathBuf>,
}

impl Default for Control {
    fn default() -> Self {
        Self {
            dynamic_security: true,
            broker: true,
            kick: true,
            initial_document: None,
            password_init_file: None,
        }
    }
}

/// A conflict between `[control]` and the rest of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// A stand-alone broker has no file to store changes in.
    #[error(
        "control.dynamic_security needs a file to store changes: set policy.document, or set \
         dynamic_security = false"
    )]
    NoDocument,
    /// A cluster-only key is set on a stand-alone broker.
    #[error("control.initial_document is for clusters: use policy.document")]
    InitialDocumentAlone,
    /// A key for stand-alone brokers is set in a cluster.
    #[error("control.password_init_file is for stand-alone brokers: use control.initial_document")]
    PasswordFileInCluster,
}

/// Validates the table. Returns `None` if no API is enabled.
pub(crate) fn validate_control(raw: &RawConfig) -> Result<Option<Control>, ControlError> {
    let Some(control) = &raw.control else { return Ok(None) };
    let own = raw.listeners.iter().filter_map(|listener| listener.policy.as_ref());
    let has_document = raw.policy.iter().chain(own).any(|policy| policy.document.is_some());
    match raw.cluster {
        Some(_) if control.password_init_file.is_some() => Err(ControlError::PasswordFileInCluster),
        None if control.initial_document.is_some() => Err(ControlError::InitialDocumentAlone),
        None if control.dynamic_security && !has_document => Err(ControlError::NoDocument),
        _ => Ok((control.dynamic_security || control.broker).then(|| control.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_control_table_is_validated_for_standalone_and_cluster_mode() {
        let is_on = |tables: &str| {
            let raw = toml::from_str(&format!("data_dir = 'd'\nlisteners = []\n{tables}")).unwrap();
            validate_control(&raw).map(|control| control.is_some())
        };
        assert_eq!(is_on("[policy]\ndocument = 'a'"), Ok(false));
        assert_eq!(is_on("[policy]\ndocument = 'a'\n[control]"), Ok(true));
        assert_eq!(is_on("[control]\ndynamic_security = false\nbroker = false"), Ok(false));
        assert_eq!(is_on("[control]"), Err(ControlError::NoDocument));
        let initial = "[control]\ninitial_document = 'a'";
        assert_eq!(is_on(initial), Err(ControlError::InitialDocumentAlone));
        let password = "[cluster]\nname = 'a'\nid = 'b'\n[control]\npassword_init_file = 'a'";
        assert_eq!(is_on(password), Err(ControlError::PasswordFileInCluster));
    }
}
