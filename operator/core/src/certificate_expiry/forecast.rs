//! Derives expiry warnings and the operator-down budget from a certificate inventory. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::MqttClusterStatus;
use operator_api::cluster::OperatorDownBudget;

use super::inventory::{Certificate, Inventory, Place, Role};
use super::thresholds::{Stage, Validity};
use super::{CERTIFICATE_RENEWED, CERTIFICATES_RENEWED};
use crate::condition::{Finding, set_conditions};

/// The maximum warnings listed in the condition. Others appear as these are resolved.
const NAMED_MAX: usize = 20;

/// How far an issuer's clock may be ahead of the operator's without a warning.
const SKEW_MAX: Duration = Duration::from_mins(5);

/// A certificate that has passed a threshold, or all certificates of MqttUsers that have passed one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The last threshold that it has passed.
    pub stage: Stage,
    /// The certificate's purpose.
    pub role: Role,
    /// Its location; `None` for MqttUser certificates.
    pub location: Option<Place>,
    /// The number of certificates covered.
    pub count: usize,
    /// The certificate, its expiry time and the remedy. Differs between stages.
    pub message: String,
}

/// The expiry state of a cluster's certificates at a given time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Forecast {
    /// The most urgent first.
    pub warnings: Vec<Warning>,
    /// Describes the first server or client certificate that is not yet valid.
    pub premature: Option<String>,
    /// The earliest expiry for each role.
    pub expiries: BTreeMap<Role, Timestamp>,
    /// The first failure to expect if the operator stops renewing and copying.
    pub budget: Option<OperatorDownBudget>,
    /// When the next certificate passes a threshold.
    pub next_threshold: Option<Timestamp>,
}

impl Inventory {
    /// Evaluates all certificates at `now`.
    #[must_use]
    pub fn forecast(&self, now: Timestamp) -> Forecast {
        let mut expiries = BTreeMap::new();
        let mut user_stages: BTreeMap<Stage, usize> = BTreeMap::new();
        for stage in self.users.iter().filter_map(|validity| validity.stage(now)) {
            *user_stages.entry(stage).or_default() += 1;
        }
        for (role, validity, _) in self.all() {
            let end = expiries.entry(role).or_insert(validity.not_after);
            *end = validity.not_after.min(*end);
        }
        let own = self.certificates.values().filter_map(|one| warning(one, now));
        let users = user_stages.into_iter().map(|(stage, count)| warning_of_users(stage, count));
        let mut warnings: Vec<Warning> = own.chain(users).collect();
        warnings.sort_by_key(|one| (Reverse(one.stage), one.role, one.location.clone()));
        let thresholds = self.all().filter_map(|(_, validity, _)| validity.next_threshold(now));
        let leaves = self.certificates.values().filter(|one| !one.is_authority);
        let premature = leaves
            .filter(|one| one.validity.not_before > now + SKEW_MAX)
            .min_by_key(|one| one.validity.not_before);
        let thresholds = thresholds.chain(premature.map(|one| one.validity.not_before - SKEW_MAX));
        Forecast {
            warnings,
            premature: premature.map(describe_premature),
            expiries,
            budget: self.operator_down_budget(now),
            next_threshold: thresholds.min(),
        }
    }

    fn all(&self) -> impl Iterator<Item = (Role, Validity, Option<&Certificate>)> {
        let own = self.certificates.values().map(|one| (one.role, one.validity, Some(one)));
        own.chain(self.users.iter().map(|validity| (Role::User, *validity, None)))
    }

    /// Externally renewed certificates count too, because only the operator copies them.
    fn operator_down_budget(&self, now: Timestamp) -> Option<OperatorDownBudget> {
        let own_lists = self.crls.iter().map(|list| Break {
            at: list.not_after,
            displayed_at: list.rounded_end(),
            description: "systems that read the cluster's CRL find it past its next update"
                .to_owned(),
        });
        let needed_lists = self.required_crls.iter().map(|(at, list)| {
            let description = format!(
                "brokers refuse the devices of identity provider {:?}: the CRL in {}, passes its \
                 next update",
                list.provider, list.location
            );
            Break { at: *at, displayed_at: *at, description }
        });
        let all = self.first_expiry(now).into_iter().chain(needed_lists).chain(own_lists);
        let first = all.filter(|one| one.at > now).min_by_key(|one| one.at)?;
        Some(OperatorDownBudget {
            until: Some(Time(first.displayed_at)),
            breaks_first: first.description,
        })
    }

    fn first_expiry(&self, now: Timestamp) -> Option<Break> {
        let valid = self.all().filter(|(_, validity, _)| validity.not_after > now);
        let (role, validity, first) = valid.min_by_key(|(role, validity, one)| {
            (validity.not_after, *role, one.map(|one| &one.location))
        })?;
        let (displayed_at, cause) = match first {
            Some(first) => (validity.not_after, format!("{} expires", describe_certificate(first))),
            None => (validity.rounded_end(), "their certificates begin to expire".to_owned()),
        };
        let effect = expiry_impact(role, first.is_some_and(|first| first.is_authority));
        Some(Break {
            at: validity.not_after,
            displayed_at,
            description: format!("{effect}: {cause}"),
        })
    }
}

/// A failure that occurs if the operator stays down.
struct Break {
    at: Timestamp,
    /// The time for the status: rounded down where `at` moves often.
    displayed_at: Timestamp,
    description: String,
}

impl Forecast {
    /// Writes the condition and the budget into a status.
    pub fn report(&self, status: &mut MqttClusterStatus, generation: Option<i64>, now: Timestamp) {
        status.operator_down_budget.clone_from(&self.budget);
        set_conditions(&mut status.conditions, &[self.condition()], generation, now);
    }

    /// The warnings not yet in `before`. Comparing with the status reports each threshold of each
    /// certificate once, even across restarts.
    pub fn new_warnings<'a>(
        &'a self,
        before: &'a MqttClusterStatus,
    ) -> impl Iterator<Item = &'a Warning> {
        let told = before.conditions.iter().find(|one| one.type_ == CERTIFICATES_RENEWED);
        self.listed_warnings()
            .filter(move |one| told.is_none_or(|told| !told.message.contains(&one.message)))
    }

    /// `pause`, or the time to the next threshold if that is shorter.
    #[must_use]
    pub fn cap_requeue_delay(&self, pause: Duration, now: Timestamp) -> Duration {
        let left = |at: Timestamp| Duration::try_from(at.duration_since(now)).unwrap_or_default();
        self.next_threshold.map_or(pause, |at| left(at).min(pause))
    }

    fn listed_warnings(&self) -> impl Iterator<Item = &Warning> {
        self.warnings.iter().take(NAMED_MAX)
    }

    fn condition(&self) -> Finding {
        let premature = self.premature.as_ref().map(|_| "CertificateNotYetValid");
        let Some(reason) = premature.or(self.warnings.first().map(|one| one.stage.as_str())) else {
            let message = "no certificate is near its end";
            return Finding::new(CERTIFICATES_RENEWED, true, "InTime", message);
        };
        let warnings = self.listed_warnings().map(|one| &*one.message);
        let mut message =
            Vec::from_iter(self.premature.as_deref().into_iter().chain(warnings)).join("; ");
        if let more @ 1.. = self.warnings.len().saturating_sub(NAMED_MAX) {
            message += &format!("; and {more} more");
        }
        Finding::new(CERTIFICATES_RENEWED, false, reason, message)
    }
}

fn describe_certificate(certificate: &Certificate) -> String {
    format!("the certificate \"{}\" in {},", certificate.name, certificate.location)
}

fn describe_premature(certificate: &Certificate) -> String {
    format!(
        "{} is not valid before {}: its issuer's clock was ahead, or the operator's is behind. \
         Check time synchronisation (NTP)",
        describe_certificate(certificate),
        certificate.validity.not_before
    )
}

fn warning(certificate: &Certificate, now: Timestamp) -> Option<Warning> {
    let Certificate { role, validity, .. } = *certificate;
    let stage = validity.stage(now)?;
    let advice = match (certificate.is_managed, certificate.is_authority) {
        (_, true) if role == Role::Authority && certificate.location.entry.starts_with("old.") => {
            "it is retired, so make sure that every device has the new bundle and certificate"
        }
        (true, _) => {
            "the operator has not replaced it, so fix the problem that CertificatesValid reports"
        }
        (false, true) => "put a renewed one there, or remove it if nothing depends on it",
        (false, false) => "put a renewed certificate and its key there",
    };
    let (name, end) = (describe_certificate(certificate), validity.not_after);
    let message = format!("{name} {} at {end}: {advice}", stage.expiry_phrase());
    Some(Warning { stage, role, location: Some(certificate.location.clone()), count: 1, message })
}

/// It names neither users nor their number: in a large fleet both change all the time.
fn warning_of_users(stage: Stage, count: usize) -> Warning {
    let message = format!(
        "MqttUsers report {}: their condition {CERTIFICATE_RENEWED} names the Secret and what to do",
        stage.as_str()
    );
    Warning { stage, role: Role::User, location: None, count, message }
}

fn expiry_impact(role: Role, is_authority: bool) -> &'static str {
    match role {
        Role::Server => "clients refuse the brokers",
        Role::Peer => "a broker cannot connect to its peers",
        Role::Admin => "the admin API refuses the operator's certificate",
        Role::User => "brokers refuse MqttUsers",
        Role::Authority => "certificates issued by the cluster's CA are refused",
        Role::Given if is_authority => "certificates of a CA in the spec are refused",
        Role::Given => "a certificate that the brokers present is refused",
        Role::Integration => "a sink or a bridge can't connect",
    }
}
