//! `[devices]`: the device registry. Pure.

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::limits::{nonzero_or, percent};
use crate::raw::is_default;
use crate::validate::check_range;

/// Percentage of the memory budget for the registry.
const BUDGET_PERCENT: u64 = 10;

/// `[devices]`: the device registry, which records the presence and last refusal of each client ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Devices {
    /// Whether clients are registered. By default, a cluster registers them, and a stand-alone
    /// broker does only if an alert is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Maximum entries, which online devices may exceed. 0 (default): as many as fit in 10 % of the
    /// memory budget.
    #[serde(skip_serializing_if = "is_default")]
    pub entries_max: u64,
    /// How long an offline device is remembered after it was last seen, in seconds.
    pub age_max_seconds: u32,
    /// Raises an alert when a device has been offline for this many seconds. 0 (default): never.
    #[serde(skip_serializing_if = "is_default")]
    pub offline_alert_seconds: u32,
    /// Raises an alert when a device has not published for this many seconds, whether it is
    /// connected or not. 0 (default): never.
    #[serde(skip_serializing_if = "is_default")]
    pub silent_alert_seconds: u32,
}

impl Default for Devices {
    fn default() -> Self {
        Self {
            enabled: None,
            entries_max: 0,
            age_max_seconds: 90 * 86_400,
            offline_alert_seconds: 0,
            silent_alert_seconds: 0,
        }
    }
}

impl Devices {
    /// The memory of one entry. A larger entry counts as several.
    pub const ENTRY_BYTES: u64 = 200;

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        check_range("devices.age_max_seconds", self.age_max_seconds, 1, u32::MAX)?;
        if self.enabled == Some(false) && self.has_alerts() {
            let (path, value) = ("devices.enabled".into(), "false".to_owned());
            let advice = "alerts need the registry, so enable it or remove their delays";
            return Err(ConfigError::Malformed { path, value, advice });
        }
        // A forgotten device raises no alert.
        let max = self.age_max_seconds;
        check_range("devices.offline_alert_seconds", self.offline_alert_seconds, 0, max)?;
        check_range("devices.silent_alert_seconds", self.silent_alert_seconds, 0, max)
    }

    /// Whether any alert is set.
    #[must_use]
    pub const fn has_alerts(&self) -> bool {
        self.offline_alert_seconds > 0 || self.silent_alert_seconds > 0
    }

    /// Derives an unset limit from the memory budget. An alert enables the registry.
    #[must_use]
    pub fn with_budget(self, budget: Option<u64>) -> Self {
        let fitting = percent(budget, BUDGET_PERCENT) / Self::ENTRY_BYTES;

        Self {
            enabled: self.enabled.or(self.has_alerts().then_some(true)),
            entries_max: nonzero_or(self.entries_max, fitting),
            ..self
        }
    }
}
