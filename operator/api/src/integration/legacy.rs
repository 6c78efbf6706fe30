//! The `Integration` enum, unused by the operator but kept for API compatibility.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::IntegrationStatus;
use crate::{MqttBridge, MqttRule, MqttSink};

/// A sink, bridge or rule. See [`crate::kinds`] for all kinds, including newer ones.
#[derive(Clone, Debug, PartialEq)]
pub enum Integration {
    /// An MqttSink.
    Sink(Arc<MqttSink>),
    /// An MqttBridge.
    Bridge(Arc<MqttBridge>),
    /// An MqttRule.
    Rule(Arc<MqttRule>),
}

impl Integration {
    /// Returns the manifest kind.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Sink(_) => "MqttSink",
            Self::Bridge(_) => "MqttBridge",
            Self::Rule(_) => "MqttRule",
        }
    }

    /// Returns the metadata.
    #[must_use]
    pub fn metadata(&self) -> &ObjectMeta {
        match self {
            Self::Sink(object) => &object.metadata,
            Self::Bridge(object) => &object.metadata,
            Self::Rule(object) => &object.metadata,
        }
    }

    /// Returns the metadata mutably.
    #[must_use]
    pub fn metadata_mut(&mut self) -> &mut ObjectMeta {
        match self {
            Self::Sink(object) => &mut Arc::make_mut(object).metadata,
            Self::Bridge(object) => &mut Arc::make_mut(object).metadata,
            Self::Rule(object) => &mut Arc::make_mut(object).metadata,
        }
    }

    /// Returns the object name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.metadata().name.as_deref().unwrap_or_default()
    }

    /// Returns the cluster name.
    #[must_use]
    pub fn cluster(&self) -> &str {
        match self {
            Self::Sink(object) => &object.spec.cluster_ref.name,
            Self::Bridge(object) => &object.spec.cluster_ref.name,
            Self::Rule(object) => &object.spec.cluster_ref.name,
        }
    }

    /// Returns the status.
    #[must_use]
    pub fn status(&self) -> Option<&IntegrationStatus> {
        match self {
            Self::Sink(object) => object.status.as_ref(),
            Self::Bridge(object) => object.status.as_ref(),
            Self::Rule(object) => object.status.as_ref(),
        }
    }

    /// Returns the status mutably.
    #[must_use]
    pub fn status_mut(&mut self) -> &mut Option<IntegrationStatus> {
        match self {
            Self::Sink(object) => &mut Arc::make_mut(object).status,
            Self::Bridge(object) => &mut Arc::make_mut(object).status,
            Self::Rule(object) => &mut Arc::make_mut(object).status,
        }
    }

    /// Serialises the object to JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        match self {
            Self::Sink(object) => json!(**object),
            Self::Bridge(object) => json!(**object),
            Self::Rule(object) => json!(**object),
        }
    }
}
