//! Validates a plan as the operator would, and writes its manifests and backup.

use std::collections::BTreeMap;
use std::path::Path;

use broker_core::cluster_state::PlainState;
use broker_policy::records::Owner;
use broker_policy::{Edit, Policy, Record};
use operator_api::admit::{Admission, Refusal};
use operator_api::cluster::FoundedFrom;
use operator_api::{MqttBridge, MqttCluster, MqttRule, MqttSchema, MqttSink};
use operator_core::kinds::{DesiredRecords, Find, Kind, Object};
use operator_core::policy::{Problem, ProblemReason};
use operator_pki::{CertificateFacts, ExternalRoot};
use serde_json::Value;

use super::{Imported, Plan};
use crate::Difference::{Different, Note, Unsupported, Wider};
use crate::tls::adopt_ca;
use crate::{Error, Location, Manifests, write_backup};

impl Plan<'_> {
    /// Builds the result. `guide` is the source's page in `docs/migrate`.
    ///
    /// # Errors
    /// The operator would reject the cluster, or it would allow more than the source.
    pub fn finish(mut self, guide: &str) -> Result<Imported, Error> {
        let (name, options) = (self.options.name, self.options);
        if self.listeners().is_empty() {
            self.check_wider_access()?;
            let reason = format!("no listener is left\n\n{}", self.report.bullets(Unsupported, 3));
            return Err(Error::invalid_object("MqttCluster", name, &[reason]));
        }
        let cluster = Admission::of::<MqttCluster>()
            .admit(&self.manifest("MqttCluster", name, self.spec.clone()), None);
        let mut manifests = Manifests {
            cluster: cluster
                .map_err(|refusals| Error::invalid_object("MqttCluster", name, &refusals))?,
            users: self.user_manifests(),
            acls: self.acl_manifests()?,
            integrations: Vec::new(),
            secrets: std::mem::take(&mut self.secrets),
        };
        if let Some((given, key)) = options.ca {
            let own = self.client_ca.as_ref().map(String::as_bytes);
            let certificate = given.or(own).ok_or_else(|| Error::Authority {
                reason: "no listener has a CA certificate".to_owned(),
            })?;
            let signs_clients = own.is_some_and(|own| {
                CertificateFacts::from_pem(own) == CertificateFacts::from_pem(certificate)
            });
            adopt_ca(
                &mut manifests,
                ExternalRoot { certificate, key, signs_clients },
                options.now,
                &mut self.report,
            )?;
        }
        self.add_valid_objects(&mut manifests)?;
        let compiled = manifests.compile();
        if let Some((name, facts)) =
            compiled.acls.iter().find(|(_, facts)| !facts.problems.is_empty())
        {
            return Err(Error::invalid_object("MqttAcl", name, &facts.problems));
        }
        self.check_wider_access()?;
        let names = self.report.widenings();
        if let Some(name) = options.accepted.iter().find(|it| !names.contains(*it)) {
            return Err(Error::UnknownWidening { name: name.clone() });
        }
        self.report_missing_users();
        let policy = Policy::from(compiled.records);
        self.report_lost_access(&policy);
        let text = "All imports differ in some ways. For example, sessions and their queues are not imported";
        self.report
            .add(Different, format!("{text}. See docs/migrate/{guide}#defaults in the manual"));
        let Manifests { users, acls, integrations, .. } = &manifests;
        self.report.imported.push(format!(
            "listeners: {}, users: {}, MqttAcls: {}, rules, sinks, bridges and schemas: {}",
            self.listeners().len(),
            users.len(),
            acls.len(),
            integrations.len(),
        ));
        let backup = self.build_backup(policy)?;
        if backup.is_some() {
            manifests.cluster.spec.founded_from = FoundedFrom::Backup;
        }
        Ok(Imported { manifests, backup, report: self.report })
    }

    fn add_valid_objects(&mut self, manifests: &mut Manifests) -> Result<(), Error> {
        let (mut origins, mut specs) = (BTreeMap::new(), BTreeMap::new());
        for (manifest, origin) in std::mem::take(&mut self.objects) {
            match validate_manifest(&manifest) {
                Ok(object) => match specs.insert(object.key(), manifest["spec"].clone()) {
                    None => {
                        origins.insert(object.key(), origin);
                        manifests.integrations.push(object);
                    }
                    Some(earlier) if earlier == manifest["spec"] => {}
                    Some(_) => {
                        let other = &origins[&object.key()];
                        let advice = format!("{other} has the same name: rename or remove one");
                        return Err(Location::of_file(&origin).error(advice));
                    }
                },
                Err(reason) => self.report_omitted(
                    manifest["kind"].as_str().unwrap_or_default(),
                    &origin,
                    &reason,
                ),
            }
        }
        let find = Find {
            secret: &|name| manifests.secrets.get(name).cloned(),
            config_map: &|_| None,
            module: &|_| {
                Err(Problem {
                    reason: ProblemReason::LimitReached,
                    message: "an import has no extensions".to_owned(),
                })
            },
        };
        let desired = DesiredRecords::of(
            &manifests.validated_cluster()?,
            &manifests.integrations,
            Path::new("/"),
            find,
        );
        let problems = desired.problems();
        for object in manifests.integrations.extract_if(.., |it| problems.contains_key(&it.key())) {
            self.report_omitted(
                object.kind(),
                &origins[&object.key()],
                &problems[&object.key()].message,
            );
        }
        if manifests.integrations.iter().any(|it| it.kind() != "MqttSchema") {
            let text = "Rules and bridges start when they are applied. While both brokers run, enable each on only one of them";
            self.report.add(Note, text);
        }
        Ok(())
    }

    fn report_omitted(&mut self, kind: &str, origin: &str, reason: &str) {
        // Without its schema, a topic would accept any payload.
        let difference = if kind == "MqttSchema" { Wider } else { Unsupported };
        let text = format!(
            "The operator would reject these {kind}s, so they are omitted. Write them by hand"
        );
        self.report.entry_for(difference, &text, format!("{origin}: {reason}"));
        // An origin is a line, which may be followed by the path of its settings.
        let below = origin.rsplit_once(' ').map(|(_, path)| format!(" {path}."));
        let is_lost = |it: &str| it == origin || below.as_ref().is_some_and(|own| it.contains(own));
        self.report.reclassify(difference, &text, is_lost);
    }

    fn build_backup(&mut self, policy: Policy) -> Result<Option<Vec<u8>>, Error> {
        if self.retained.is_empty() && self.bans.is_empty() {
            return Ok(None);
        }
        self.report.imported.push(format!(
            "retained messages: {}, bans: {}",
            self.retained.len(),
            self.bans.len()
        ));
        let bans: Result<Vec<_>, _> = self.bans.iter().map(Record::of).collect();
        let edit =
            bans.map_err(Error::backup)?.into_iter().fold(Edit::new(Owner::Console), Edit::put);
        let policy = policy.edited(&edit).map_err(Error::backup)?;
        let state =
            PlainState { retained: std::mem::take(&mut self.retained), sessions: Vec::new() };
        write_backup(policy, &state, self.options.version, self.options.now).map(Some)
    }
}

/// Checks a manifest against its CRD.
fn validate_manifest(manifest: &Value) -> Result<Object, String> {
    let kind = manifest["kind"].as_str().unwrap_or_default();
    let admission = match kind {
        "MqttSink" => Admission::of::<MqttSink>(),
        "MqttBridge" => Admission::of::<MqttBridge>(),
        "MqttRule" => Admission::of::<MqttRule>(),
        _ => Admission::of::<MqttSchema>(),
    };
    let join = |refusals: Vec<Refusal>| {
        Vec::from_iter(refusals.iter().map(ToString::to_string)).join("; ")
    };
    let admitted: Value = admission.admit(manifest, None).map_err(join)?;
    let parse = Kind::named(kind).ok_or_else(|| format!("there is no kind {kind}"))?.parse;
    parse(admitted).map_err(|error| error.to_string())
}
