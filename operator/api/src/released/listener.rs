//! `spec.listeners`, as released in 0.2.0. Pure.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{
    AuthenticationMethod, ClientCertificates, ListenerLimits, Protocol, ServiceType,
};

/// Superseded by [`crate::latest::Listener`], which documents the fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::Listener")]
pub struct Listener {
    pub name: String,
    #[serde(default)]
    pub protocol: Protocol,
    pub port: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<Vec<AuthenticationMethod>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificates: Option<ClientCertificates>,
    #[serde(default)]
    pub acknowledge_plaintext: bool,
    #[serde(default)]
    pub service: ListenerService,
    #[serde(default)]
    pub limits: ListenerLimits,
}

impl Listener {
    #[must_use]
    pub fn tls() -> Self {
        Self {
            name: "tls".into(),
            protocol: Protocol::Mqtts,
            port: 8883,
            authentication: None,
            client_certificates: None,
            acknowledge_plaintext: false,
            service: ListenerService::default(),
            limits: ListenerLimits::default(),
        }
    }

    #[must_use]
    pub fn authentication_methods(&self) -> Vec<AuthenticationMethod> {
        match &self.authentication {
            Some(methods) => methods.clone(),
            None if self.client_certificates() == ClientCertificates::None => {
                vec![AuthenticationMethod::Password]
            }
            None => vec![AuthenticationMethod::Password, AuthenticationMethod::X509],
        }
    }

    #[must_use]
    pub fn client_certificates(&self) -> ClientCertificates {
        let wants_x509 = self
            .authentication
            .as_ref()
            .is_none_or(|methods| methods.contains(&AuthenticationMethod::X509));
        match self.client_certificates {
            Some(client_certificates) => client_certificates,
            None if self.protocol.is_tls() && wants_x509 => ClientCertificates::Optional,
            None => ClientCertificates::None,
        }
    }
}

/// Superseded by [`crate::latest::ListenerService`], which documents the fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::ListenerService")]
pub struct ListenerService {
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_port: Option<i32>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}
