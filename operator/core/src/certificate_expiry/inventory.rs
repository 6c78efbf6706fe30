//! An inventory of a cluster's certificates and their locations. Pure.

use std::collections::BTreeMap;
use std::fmt;

use broker_certificates::expiry::BUNDLE_MAX;
use jiff::Timestamp;
use operator_api::{MqttUser, MqttUserStatus};

use super::thresholds::Validity;
use super::user::validity_of_user;
use crate::cluster::RequiredCrl;

/// A certificate's purpose. If two expire together, the earlier variant is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A server certificate.
    Server,
    /// A peer certificate.
    Peer,
    /// The operator's client certificate for the admin API.
    Admin,
    /// An MqttUser's certificate.
    User,
    /// The root CA or an intermediate.
    Authority,
    /// A certificate in a Secret that the MqttCluster refers to.
    Given,
    /// A certificate in a Secret that a sink or bridge refers to.
    Integration,
}

impl Role {
    /// The value of the label `certificate` in metrics.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Peer => "peer",
            Self::Admin => "admin",
            Self::User => "user",
            Self::Authority => "authority",
            Self::Given => "given",
            Self::Integration => "integration",
        }
    }
}

/// An entry of a Secret or a ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// `Secret` or `ConfigMap`.
    pub kind: &'static str,
    /// The object's name.
    pub name: String,
    /// The entry's key.
    pub entry: String,
}

impl Place {
    /// An entry of a Secret.
    #[must_use]
    pub fn secret(name: &str, entry: &str) -> Self {
        Self { kind: "Secret", name: name.to_owned(), entry: entry.to_owned() }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}, entry {}", self.kind, self.name, self.entry)
    }
}

/// One certificate in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Its purpose.
    pub role: Role,
    /// The entry to update when replacing it.
    pub location: Place,
    /// Its common name.
    pub name: String,
    /// Identifies its subject and key, which a re-signed certificate shares.
    pub identity: String,
    /// Whether it is a CA.
    pub is_authority: bool,
    /// Whether the operator renews it. Otherwise its owner must.
    pub is_managed: bool,
    /// Its validity period.
    pub validity: Validity,
}

impl Certificate {
    /// Whether `other` is the same certificate in the same Secret.
    fn is_duplicate_of(&self, other: &Self) -> bool {
        self.location.name == other.location.name
            && self.identity == other.identity
            && self.validity == other.validity
    }
}

/// All certificates of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// Keyed by identity, and also by location where each entry is tracked separately.
    pub(super) certificates: BTreeMap<(Option<Place>, String), Certificate>,
    /// MqttUser certificates. Their own statuses have the details.
    pub(super) users: Vec<Validity>,
    /// The CRLs that the operator signs, up to their next update.
    pub(super) crls: Vec<Validity>,
    /// The required external CRLs, each with its next update time.
    pub(super) required_crls: Vec<(Timestamp, RequiredCrl)>,
}

impl Inventory {
    /// Adds the certificates of one entry.
    ///
    /// A certificate re-signed with the same key replaces the older one: within the entry or, for
    /// the cluster's CA, wherever it was first found. In a general trust store only the last to
    /// expire counts, because some members are always near expiry.
    pub fn add(&mut self, mut entry: Vec<Certificate>) {
        if entry.len() > BUNDLE_MAX {
            entry.sort_by_key(|certificate| certificate.validity.not_after);
            entry = entry.pop().into_iter().collect();
        }
        for found in entry {
            if self.certificates.values().any(|known| known.is_duplicate_of(&found)) {
                continue;
            }
            let place = (found.role != Role::Authority).then(|| found.location.clone());
            let validity = found.validity;
            let known = self.certificates.entry((place, found.identity.clone())).or_insert(found);
            if validity.not_after > known.validity.not_after {
                known.validity = validity;
            }
        }
    }

    /// Adds a CRL that the operator signs. It affects only the operator-down budget.
    pub fn add_revocation_list(&mut self, validity: Validity) {
        self.crls.push(validity);
    }

    /// Adds the brokers' copy of an external CRL. It affects only the operator-down budget.
    pub fn add_required_crl(&mut self, list: RequiredCrl, next_update: Timestamp) {
        self.required_crls.push((next_update, list));
    }

    /// Adds the certificate that a user's status reports. A suspended or deleted user has none in use.
    pub fn add_user(&mut self, user: &MqttUser, status: Option<&MqttUserStatus>) {
        self.users.extend(status.and_then(|status| validity_of_user(user, status)));
    }
}
