//! Defers spec fields until all brokers support them. Older brokers would refuse to start. Pure.

use super::{Problem, ProblemReason, ValidatedCluster, configuration};
use crate::policy::OWNED_RECORDS_LEVEL;
use crate::rollout::History;
use operator_api::cluster::{ClientCertificates, Protocol};

/// The advice where a cap keeps the feature level too low.
pub(crate) const REMOVE_CAP: &str =
    "remove brokerConfig.cluster.feature_level_max or rollout.holdFeatureLevel";

/// The feature level required for HTTP listeners.
const HTTP_LEVEL: u32 = 8;

/// The feature level required for listener TLS settings and `certificates.identity`.
const DEVICE_TLS_LEVEL: u32 = 9;

/// The feature level required for `limits.orphan_retention_seconds`.
const ORPHANS_LEVEL: u32 = 9;

/// The feature level required for `brokerConfig.devices`.
const DEVICES_LEVEL: u32 = 9;
/// The feature level required for its alerts.
const ALERTS_LEVEL: u32 = 10;
/// The feature level required for the settings that emulate EMQX.
const EMQX_LEVEL: u32 = 9;

/// The feature level required to enforce team quotas.
const QUOTAS_LEVEL: u32 = 10;

impl ValidatedCluster {
    /// The brokers don't raise the feature level above this.
    pub(crate) fn level_cap(&self) -> Option<u32> {
        configuration::effective_config(self)?.cluster?.feature_level_max.map(u32::from)
    }

    /// The cluster's feature level and advice on raising it, if it stays below `needed`.
    pub(super) fn insufficient_level(
        &self,
        history: &History,
        needed: u32,
    ) -> Option<(u32, &'static str)> {
        let is_low = |level: &u32| *level < needed;
        // A held level is unknown until a broker has reported it.
        let cap = self.level_cap().filter(|_| !self.rollout.holds_level || history.level() > 0);
        // A cap doesn't lower a level that the cluster has reached.
        match cap.map(|cap| cap.max(history.level())).filter(is_low) {
            Some(level) => Some((level, REMOVE_CAP)),
            None => Some((history.last_good_level().filter(is_low)?, "upgrade all brokers")),
        }
    }

    /// Removes the fields that the brokers are too old for, and names them in a problem.
    ///
    /// The rest of the spec stays, so one edit can upgrade the brokers and add such a field.
    pub fn hold_back(&mut self, history: &History) -> Option<Problem> {
        self.apply_browser_default(history);
        let enrolment = self.hold_back_enrolment(history);
        let checks = self.hold_back_revocation_checks(history);
        let certificates = self.hold_back_certificates(history);
        let console = self.hold_back_console(history);
        let level_4 = self.hold_back_level_4(history);
        let device_tls = self.hold_back_device_tls(history);
        let http = self.hold_back_http(history);
        let orphans = self.hold_back_orphan_retention(history);
        let devices = self.hold_back_devices(history);
        let proxies = self.hold_back_proxies(history);
        let accounts = self.hold_back_service_accounts(history);
        let emqx = self.hold_back_emqx(history);
        // Older brokers store a quota without enforcing it, so nothing needs to be removed.
        let quotas = self.too_old(history, QUOTAS_LEVEL, &["allowedNamespaces.quotaPercent"]);
        level_4
            .or(enrolment)
            .or(certificates)
            .or(checks)
            .or(console)
            .or(http)
            .or(device_tls)
            .or(orphans)
            .or(devices)
            .or(proxies)
            .or(accounts)
            .or(emqx)
            .or(quotas.filter(|_| self.has_team_quotas))
    }

    /// Chromium cancels a WebSocket whose server requests a client certificate.
    fn apply_browser_default(&mut self, history: &History) {
        for listener in self.listeners.iter_mut().filter(|_| history.suits_browsers) {
            if listener.protocol == Protocol::Wss && listener.authentication.is_none() {
                listener.client_certificates.get_or_insert(ClientCertificates::None);
            }
        }
    }

    /// Defers the first such provider with all later ones, which could accept clients that it rejects.
    fn hold_back_emqx(&mut self, history: &History) -> Option<Problem> {
        const KEYS: [(&str, &str); 4] = [
            ("mqtt", "client_id_bytes_max"),
            ("mqtt", "on_denial"),
            ("mqtt", "emqx_compatibility"),
            ("sessions", "mqtt3_expiry_seconds"),
        ];
        let first = self.authentication.iter().position(|it| {
            it.http_template.is_some()
                || it.accept_all
                || it.hash_scheme.is_some()
                || !it.emqx_fields.is_empty()
                || it.authorization.is_some()
        });
        let is_set = |(table, key): &(&str, &str)| {
            self.broker_config.get(*table).is_some_and(|it| it.get(key).is_some())
        };
        let mut used = Vec::from_iter(KEYS.into_iter().filter(is_set).map(|(_, key)| key));
        used.extend(
            first.map(|_| "httpTemplate, acceptAll, hashScheme, emqxFields or authorization"),
        );
        let problem = self.too_old(history, EMQX_LEVEL, &used).filter(|_| !used.is_empty())?;
        self.authentication.truncate(first.unwrap_or(usize::MAX));
        for (table, key) in KEYS {
            self.broker_config.get_mut(table).and_then(|it| it.as_object_mut()?.remove(key));
        }
        Some(problem)
    }

    fn hold_back_devices(&mut self, history: &History) -> Option<Problem> {
        const ALERTS: [&str; 2] = ["offline_alert_seconds", "silent_alert_seconds"];
        let devices = self.broker_config.get("devices")?;
        if let Some(problem) = self.too_old(history, DEVICES_LEVEL, &["brokerConfig.devices"]) {
            self.broker_config.remove("devices");
            return Some(problem);
        }
        let key = ALERTS.into_iter().find(|it| devices.get(it).is_some())?;
        let problem =
            self.too_old(history, ALERTS_LEVEL, &[&format!("brokerConfig.devices.{key}")])?;
        let devices = self.broker_config.get_mut("devices")?.as_object_mut()?;
        devices.retain(|key, _| !ALERTS.contains(&key.as_str()));
        Some(problem)
    }

    fn hold_back_orphan_retention(&mut self, history: &History) -> Option<Problem> {
        const KEY: &str = "orphan_retention_seconds";
        self.broker_config.get("limits")?.get(KEY)?;
        let problem = self.too_old(history, ORPHANS_LEVEL, &[KEY])?;
        self.broker_config.get_mut("limits")?.as_object_mut()?.remove(KEY);
        Some(problem)
    }

    /// Defers the whole identity provider: without `identity` it would accept more certificates,
    /// under other names. Later providers with its CA would get its clients, so they are deferred
    /// too.
    fn hold_back_device_tls(&mut self, history: &History) -> Option<Problem> {
        let listeners = || self.listeners.iter();
        let mut providers = self.authentication.iter().filter_map(|it| it.certificates.as_ref());
        let fields = [
            ("tlsRecordBytesMax", listeners().any(|it| it.tls_record_bytes_max.is_some())),
            ("tlsSessionTickets", listeners().any(|it| it.tls_session_tickets == Some(false))),
            (
                "httpIdleTimeoutSeconds",
                listeners().any(|it| it.http_idle_timeout_seconds.is_some()),
            ),
            ("httpAlways200", listeners().any(|it| it.http_always_200)),
            ("certificates.identity", providers.any(|it| it.identity.is_some())),
            ("sessions.whenFull", self.sessions.rejects_when_full()),
        ];
        let used: Vec<&str> = fields.iter().filter(|field| field.1).map(|field| field.0).collect();
        let problem =
            self.too_old(history, DEVICE_TLS_LEVEL, &used).filter(|_| !used.is_empty())?;
        for listener in &mut self.listeners {
            (listener.tls_record_bytes_max, listener.tls_session_tickets) = (None, None);
            (listener.http_idle_timeout_seconds, listener.http_always_200) = (None, false);
        }
        self.sessions.when_full = Default::default();
        let mut waiting = Vec::new();
        self.authentication.retain(|provider| {
            provider.certificates.as_ref().is_none_or(|spec| {
                waiting.extend(spec.identity.as_ref().map(|_| spec.ca_secret_ref.clone()));
                !waiting.contains(&spec.ca_secret_ref)
            })
        });
        Some(problem)
    }

    /// The listeners stay if no broker could start without them.
    fn hold_back_http(&mut self, history: &History) -> Option<Problem> {
        self.listeners.iter().find(|listener| listener.protocol.is_http())?;
        let problem = self.too_old(history, HTTP_LEVEL, &["a listener with http or https"])?;
        let mut rest = self.clone();
        rest.listeners.retain(|listener| !listener.protocol.is_http());
        // An empty list means all listeners, so a provider is removed with its last listener.
        rest.authentication.retain_mut(|source| {
            let is_for_all = source.listeners.is_empty();
            source.listeners.retain(|name| rest.listeners.iter().any(|kept| kept.name == *name));
            is_for_all || !source.listeners.is_empty()
        });
        if configuration::effective_config(&rest).is_some() {
            *self = rest;
        }
        Some(problem)
    }

    fn hold_back_level_4(&mut self, history: &History) -> Option<Problem> {
        let fields = [
            ("spec.authentication", !self.authentication.is_empty()),
            ("the dynamic security API", self.policy.has_dynamic_security()),
            ("spec.monitoring.tokenSecretRef", self.metrics_token.is_some()),
        ];
        let used: Vec<&str> = fields.iter().filter(|field| field.1).map(|field| field.0).collect();
        if used.is_empty() {
            return None;
        }
        let problem = self.too_old(history, OWNED_RECORDS_LEVEL, &used)?;
        self.authentication.clear();
        self.policy.dynamic_security_api = false;
        self.metrics_token = None;
        Some(problem)
    }

    /// The problem of the `used` fields if the brokers lack the feature level that they need.
    pub(super) fn too_old(&self, history: &History, needed: u32, used: &[&str]) -> Option<Problem> {
        let (level, advice) = self.insufficient_level(history, needed)?;
        let message = format!(
            "the brokers have feature level {level}, and need {needed} for {}: {advice}. The rest \
             of the spec is applied",
            used.join(" and ")
        );
        Some(Problem::new(ProblemReason::BrokersTooOld, message))
    }
}
