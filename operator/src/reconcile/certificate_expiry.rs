//! Monitors the expiry of a cluster's certificates.
//!
//! It scans every entry of the Secrets that brokers read, so a new kind of certificate needs no
//! change here.

use jiff::Timestamp;
use operator_api::{MqttClusterStatus, MqttUser, MqttUserStatus};
use operator_core::certificate_expiry::{Certificate, Forecast, Inventory, Place, Role, Validity};
use operator_core::cluster::{SecretFiles, ValidatedCluster};
use operator_pki::{
    CertificateDates, SecretData, certificate_dates, next_updates, revocation_list_dates,
};

use super::{Backend, Event, Reconcile};

/// Finds a Secret by its name.
type FindSecret<'a> = &'a dyn Fn(&str) -> Option<SecretData>;

/// The objects to scan for certificates.
pub(crate) struct CertificateSources<'a> {
    /// Operator-created Secrets.
    pub(crate) own: FindSecret<'a>,
    /// User-provided Secrets.
    pub(crate) given: FindSecret<'a>,
    /// The cluster's ConfigMap. Its trust anchors stay in use if the CA Secret is lost.
    pub(crate) config_map: SecretData,
    /// The users. Only the dates in their statuses are read.
    pub(crate) users: Vec<(&'a MqttUser, Option<&'a MqttUserStatus>)>,
    /// The parts of the CRL that the operator publishes.
    pub(crate) crl: Vec<&'a String>,
}

impl CertificateSources<'_> {
    /// Evaluates the expiry of all certificates and CRLs.
    pub(crate) fn forecast(&self, cluster: &ValidatedCluster, now: Timestamp) -> Forecast {
        let mut inventory = build_inventory(cluster, self);
        for (user, status) in &self.users {
            inventory.add_user(user, *status);
        }
        for (not_before, not_after) in self.crl.iter().flat_map(|it| revocation_list_dates(it)) {
            inventory.add_revocation_list(Validity { not_before, not_after });
        }
        inventory.forecast(now)
    }
}

impl<B: Backend> Reconcile<'_, B> {
    /// Writes a status with expiry information, and emits an event for each newly crossed
    /// threshold.
    pub(crate) async fn write_status_with_expiry(
        &self,
        status: &mut MqttClusterStatus,
        outlook: &Forecast,
    ) -> Result<(), B::Error> {
        outlook.report(status, self.object.metadata.generation, self.now);
        self.backend.write_status(status).await?;
        let before = self.object.status.clone().unwrap_or_default();
        for warning in outlook.new_warnings(&before).collect::<Vec<_>>() {
            self.backend.tell(Event::Expiring(warning)).await;
        }
        Ok(())
    }
}

/// All certificates but those of MqttUsers, and the revocation lists that brokers need.
fn build_inventory(cluster: &ValidatedCluster, holders: &CertificateSources<'_>) -> Inventory {
    let names = &cluster.names;
    let (name, authority) = match &cluster.authority_secret {
        Some(given) => (given.clone(), (holders.given)(given)),
        None => (names.ca_secret(), (holders.own)(&names.ca_secret())),
    };
    let authority = authority.unwrap_or_default();
    let is_managed = cluster.authority_secret.is_none() && authority.contains_key("root.key");
    let external_ca_secret = (!is_managed).then(|| name.clone());
    let mut search =
        Search { inventory: Inventory::default(), external_ca_secret, own: holders.own };
    // Messages report the first location of a certificate.
    search.add(Role::Authority, &authority, |entry| Place::secret(&name, entry));
    let in_effect = names.active_ca_secret();
    let kept = (holders.own)(&in_effect).unwrap_or_default();
    search.add(Role::Authority, &kept, |entry| Place::secret(&in_effect, entry));
    search.add(Role::Authority, &holders.config_map, |entry| Place {
        kind: "ConfigMap",
        ..Place::secret(&names.config_map(), entry)
    });
    let peers = (0..cluster.replicas).map(|ordinal| (Role::Peer, names.peer_secret(ordinal)));
    let others = [
        (Role::Authority, names.ca_bundle_secret()),
        (Role::Server, names.server_secret()),
        (Role::Admin, names.admin_secret()),
        (Role::Given, names.copies_secret()),
        (Role::Integration, names.integration_secret()),
    ];
    for (role, name) in others.into_iter().chain(peers) {
        search.add(role, &(holders.own)(&name).unwrap_or_default(), |entry| {
            let origin = SecretFiles::origin(entry);
            let (name, entry) = origin.unwrap_or_else(|| (name.clone(), entry.to_owned()));
            Place::secret(&name, &entry)
        });
    }
    let copies = (holders.own)(&names.copies_secret()).unwrap_or_default();
    for list in cluster.required_crls() {
        for next_update in copies.get(&list.copy).into_iter().flat_map(|copy| next_updates(copy)) {
            search.inventory.add_required_crl(list.clone(), next_update);
        }
    }
    search.inventory
}

struct Search<'a> {
    own: FindSecret<'a>,
    inventory: Inventory,
    /// The CA Secret, if the operator cannot renew its certificates.
    external_ca_secret: Option<String>,
}

impl Search<'_> {
    fn add(&mut self, role: Role, entries: &SecretData, place: impl Fn(&str) -> Place) {
        let mut entries: Vec<_> = entries.iter().map(|(key, value)| (place(key), value)).collect();
        // Other entries may repeat these two.
        entries.sort_by_key(|(place, _)| !matches!(&*place.entry, "root.crt" | "tls.crt"));
        for (place, content) in entries {
            let found = certificate_dates(content).into_iter();
            let found = found.map(|dates| self.certificate(role, place.clone(), dates)).collect();
            self.inventory.add(found);
        }
    }

    fn certificate(&self, role: Role, location: Place, dates: CertificateDates) -> Certificate {
        let CertificateDates { name, identity, is_authority, not_before, not_after } = dates;
        let (role, is_managed) = match role {
            // A copy may be of a Secret that the operator made.
            Role::Given | Role::Integration => (role, (self.own)(&location.name).is_some()),
            // The Secret of a leaf holds its chain too.
            _ if is_authority => {
                (Role::Authority, self.external_ca_secret.as_ref() != Some(&location.name))
            }
            _ => (role, true),
        };
        let validity = Validity { not_before, not_after };
        Certificate { role, location, name, identity, is_authority, is_managed, validity }
    }
}
