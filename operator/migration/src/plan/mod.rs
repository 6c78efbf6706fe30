//! Collects what an import has translated, and turns it into validated manifests.

mod acls;
mod finish;
mod listeners;
mod lost_access;
mod users;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use broker_core::bans::Ban;
use broker_core::router::Message;
use jiff::Timestamp;
use operator_core::user::SecretData;
use serde_json::{Value, json};

pub use acls::{AclRule, Audience, EXPANSION_ADVICE, RuleTopic, Selector, expand_username};
pub use listeners::{ClientCertificates, Listener};
pub use users::{Password, User};

use crate::Difference::{self, Translated, Unsupported, Wider};
use crate::report::widening_name;
use crate::settings::Usage;
use crate::{Error, Location, Manifests, Report, Setting, object_name};

/// The largest packet that brokers pass to each other.
const PACKET_BYTES_MAX: u64 = 7 << 20;
/// The lowest `mqtt.client_id_bytes_max`.
const CLIENT_ID_BYTES_MIN: u64 = 23;

/// Import options.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// The name of the MqttCluster.
    pub name: &'a str,
    /// The namespace to set on the objects, if any.
    pub namespace: Option<&'a str>,
    /// The brokers' version.
    pub version: &'a str,
    /// The number of brokers, in place of the source's.
    pub replicas: Option<i32>,
    /// The certificate and key of the CA that devices trust, PEM. The certificate defaults to a listener's.
    pub ca: Option<(Option<&'a [u8]>, &'a [u8])>,
    /// Whether restrictions that Dunlin cannot express may be lost.
    pub accepts_wider: bool,
    /// The names of those that may be lost otherwise.
    pub accepted: &'a [String],
    /// Whether retained messages are left for a bridge to copy.
    pub without_retained: bool,
    /// Entries that expired before this time are omitted.
    pub now: Timestamp,
}

/// The result of an import.
pub struct Imported {
    /// The objects to apply.
    pub manifests: Manifests,
    /// The backup to restore afterwards, if there is any state.
    pub backup: Option<Vec<u8>>,
    /// The differences.
    pub report: Report,
}

/// A cluster under construction.
pub struct Plan<'a> {
    /// The options.
    pub options: Options<'a>,
    /// The differences so far.
    pub report: Report,
    /// The MqttCluster's spec. A `null` is unset.
    pub spec: Value,
    /// Retained messages by topic.
    pub retained: BTreeMap<Arc<str>, Arc<Message>>,
    /// Bans.
    pub bans: Vec<Ban>,
    /// The certificate of the CA that signs client certificates, PEM.
    pub client_ca: Option<String>,
    /// Whether a user is missing, so that its name or client ID is free for others.
    pub has_omitted_users: bool,
    /// Whether the source may see client certificates that Dunlin does not: optional ones, or those
    /// in a PROXY header.
    pub has_unseen_certificates: bool,
    /// The locations of bans, rules and services that restrict clients by their username.
    pub username_restrictions: Vec<String>,
    users: BTreeMap<String, User>,
    acls: acls::Levels,
    /// Sinks, bridges, rules and schemas, with where they come from.
    objects: Vec<(Value, String)>,
    secrets: BTreeMap<String, SecretData>,
}

impl<'a> Plan<'a> {
    /// A cluster that admits nobody.
    #[must_use]
    pub fn new(options: Options<'a>) -> Self {
        Self {
            options,
            report: Report::default(),
            spec: json!({"version": options.version, "replicas": options.replicas}),
            retained: BTreeMap::new(),
            bans: Vec::new(),
            client_ca: None,
            has_omitted_users: false,
            has_unseen_certificates: false,
            username_restrictions: Vec::new(),
            users: BTreeMap::new(),
            acls: acls::Levels::default(),
            objects: Vec::new(),
            secrets: BTreeMap::new(),
        }
    }

    /// Sets a field of the spec by its dotted path.
    pub fn set_spec(&mut self, path: &str, value: impl Into<Value>) {
        *path.split('.').fold(&mut self.spec, |object, key| &mut object[key]) = value.into();
    }

    /// Appends to an array of the spec.
    pub fn push_spec(&mut self, path: &str, value: Value) {
        match path.split('.').fold(&mut self.spec, |object, key| &mut object[key]) {
            Value::Array(items) => items.push(value),
            unset => *unset = json!([value]),
        }
    }

    /// Reports a setting with all below it. An absent one is reported as a default.
    pub fn remark(&mut self, kind: Difference, text: &str, setting: &Setting<'_>) {
        let leaves = setting.leaves();
        if leaves.is_empty() || kind == Wider {
            self.report.entry_for(kind, text, setting.describe());
        }
        for (leaf, usage) in leaves {
            if usage.replace(Usage::Reported) != Usage::Reported && kind != Wider {
                self.report.entry_for(kind, text, leaf.describe());
            }
        }
    }

    /// Reports the settings at or below `setting` that nothing has used.
    pub fn report_unused(&mut self, kind: Difference, text: &str, setting: &Setting<'_>) {
        for (leaf, _) in setting.leaves().iter().filter(|(_, usage)| usage.get() == Usage::Unread) {
            self.remark(kind, text, leaf);
        }
    }

    /// Reports all remaining settings of a configuration.
    ///
    /// # Errors
    /// A section is not an object.
    pub fn report_remaining(&mut self, root: &Setting<'_>) -> Result<(), Error> {
        if root.members().is_empty() {
            return Ok(());
        }
        root.check_objects()?;
        let text = "Dunlin has no equivalent, so its own behaviour applies. Check whether you depend on these";
        self.report_unused(Unsupported, text, root);
        for (leaf, _) in root.leaves().iter().filter(|(_, usage)| usage.get() == Usage::Read) {
            self.remark(Translated, "Settings", leaf);
        }
        Ok(())
    }

    /// Decides about something whose `restriction` Dunlin cannot enforce. Returns whether it is kept
    /// without the restriction, which the user must have accepted.
    pub fn may_omit_limit(&mut self, restriction: &str, what: &str, item: impl ToString) -> bool {
        let kept = format!("Dunlin cannot enforce {restriction}, but {what} kept");
        if self.accepts(&kept) {
            self.report.entry_for(Wider, &kept, item);
            return true;
        }
        let omitted = format!("Dunlin cannot enforce {restriction}, so {what} omitted");
        let advice = format!(
            "To keep that access without the restriction, add --accept-wider={}",
            widening_name(&kept)
        );
        self.report.entry_for(Unsupported, &format!("{omitted}. {advice}"), item.to_string());
        self.report.entry_for(Difference::LostAccess, &omitted, item);
        false
    }

    /// Whether the user has accepted the widening with this description.
    #[must_use]
    pub fn accepts(&self, text: &str) -> bool {
        self.options.accepts_wider || self.options.accepted.contains(&widening_name(text))
    }

    /// As [`Self::may_omit_limit`], for each restriction that applies, with the setting that asks for it.
    pub fn may_drop_restrictions<'s>(
        &mut self,
        restrictions: impl IntoIterator<Item = (bool, &'static str, Setting<'s>)>,
        what: &str,
    ) -> bool {
        let mut is_kept = true;
        for (_, restriction, setting) in restrictions.into_iter().filter(|(applies, ..)| *applies) {
            is_kept = self.may_omit_limit(restriction, what, setting.describe());
            if is_kept {
                setting.leaves().iter().for_each(|(_, usage)| usage.set(Usage::Reported));
            }
        }
        is_kept
    }

    /// Stores values in a Secret that is named after `purpose`, and returns its name.
    pub fn add_secret<'k>(
        &mut self,
        purpose: &str,
        values: impl IntoIterator<Item = (&'k str, Vec<u8>)>,
    ) -> String {
        let values = Vec::from_iter(values);
        let clashes = |data: &SecretData| {
            values.iter().any(|(key, value)| data.get(*key).is_some_and(|own| own != value))
        };
        let mut name = object_name(&format!("{}-{purpose}", self.options.name));
        while self.secrets.get(&name).is_some_and(clashes) {
            name = object_name(&format!("{name}-2"));
        }
        let data = self.secrets.entry(name.clone()).or_default();
        data.extend(values.into_iter().map(|(key, value)| (key.to_owned(), value)));
        name
    }

    /// Adds a sink, bridge, rule or schema. An invalid one is reported with its `origin`.
    pub fn add_object(&mut self, kind: &str, name: &str, spec: Value, origin: String) {
        let manifest = self.manifest(kind, name, spec);
        self.objects.push((manifest, origin));
    }

    fn manifest(&self, kind: &str, name: &str, mut spec: Value) -> Value {
        if kind != "MqttCluster" {
            spec["clusterRef"] = json!({"name": self.options.name});
        }
        json!({
            "apiVersion": format!("{}/{}", operator_api::GROUP, operator_api::VERSION),
            "kind": kind,
            "metadata": {"name": name, "namespace": self.options.namespace},
            "spec": spec,
        })
    }

    /// Admits every client under any username, on these listeners.
    pub fn accept_all_clients(&mut self, listeners: &[String]) {
        self.push_spec(
            "authentication",
            json!({"name": "unauthenticated", "acceptAll": true, "listeners": listeners}),
        );
    }

    /// The nearest value in Dunlin's range. Reports the setting if that changes its value.
    pub fn clamp(&mut self, value: u64, range: RangeInclusive<u64>, setting: &Setting<'_>) -> u64 {
        if setting.is_set() && !range.contains(&value) {
            let text = "These values are outside Dunlin's range, so the MqttCluster has the nearest one. Check that your clients stay within it";
            self.remark(Difference::Different, text, setting);
        }
        value.clamp(*range.start(), *range.end())
    }

    /// Sets the packet size limit, which a cluster caps.
    pub fn limit_packets(&mut self, bytes: u64, setting: &Setting<'_>) {
        if bytes > PACKET_BYTES_MAX {
            self.remark(
                Difference::Different,
                "A cluster accepts packets of up to 7 MiB. Split larger messages",
                setting,
            );
        }
        if bytes < 1_024 {
            self.remark(Difference::Different, "The lowest packet size limit is 1 KiB", setting);
        }
        let bytes = bytes.clamp(1_024, PACKET_BYTES_MAX);
        self.set_spec("brokerConfig.mqtt.packet_bytes_max", bytes);
        self.set_spec("brokerConfig.mqtt.output_bytes_max", (bytes > 4 << 20).then_some(bytes));
    }

    /// Sets the limit on the length of client IDs.
    ///
    /// # Errors
    /// The setting is not a number.
    pub fn limit_client_ids(&mut self, setting: &Setting<'_>) -> Result<(), Error> {
        let Some(bytes) = setting.number()?.filter(|it| *it < u16::MAX.into()) else {
            return Ok(());
        };
        if bytes < CLIENT_ID_BYTES_MIN {
            self.remark(
                Wider,
                "Client IDs of 23 bytes are always accepted, as MQTT requires",
                setting,
            );
        }
        self.set_spec("brokerConfig.mqtt.client_id_bytes_max", bytes.max(CLIENT_ID_BYTES_MIN));
        Ok(())
    }

    /// Sets the in-flight window and the queue limit, which includes the window in Dunlin.
    pub fn limit_queues(&mut self, inflight: u64, queued: u64, setting: &Setting<'_>) {
        let queued = self.clamp(queued, inflight..=100_000_000, setting);
        self.set_spec("sessions.inflightMax", inflight);
        self.set_spec("sessions.queuedMessagesMax", queued);
    }

    /// Reports that the source drops the oldest message of a full queue.
    pub fn report_drops_oldest(&mut self, setting: &Setting<'_>) {
        let text = "A full queue drops its newest message instead of its oldest. Raise spec.sessions.queuedMessagesMax, or set whenFull: Refuse";
        self.remark(Difference::Different, text, setting);
    }

    /// An error unless the user accepts the differences that allow more.
    fn check_wider_access(&self) -> Result<(), Error> {
        let mut names = self.report.widenings();
        if self.options.accepts_wider || names.iter().all(|it| self.options.accepted.contains(it)) {
            return Ok(());
        }
        names.extend(self.options.accepted.iter().cloned());
        Err(Error::Wider {
            list: self.report.bullets(Wider, 5),
            names: Vec::from_iter(names).join(","),
        })
    }

    /// Reports an entry of a file.
    pub fn report_line(&mut self, kind: Difference, text: &str, at: &Location) {
        self.report.entry_for(kind, text, at);
    }
}
