//! Certificate authorities, leaf certificates and their renewal.
//!
//! One root signs four intermediates, one for each [`Purpose`], and the intermediates sign leaves.
//! Each verifier has its own trust anchor, so a certificate is valid for one purpose only:
//!
//! | verifier | trust anchor | leaf |
//! |---|---|---|
//! | MQTT client, verifying a broker | root (`ca.crt`) | [`Purpose::Server`] |
//! | broker, verifying a peer | peer intermediate | [`Purpose::Peer`] |
//! | broker, verifying an MQTT client | client intermediate | [`Purpose::Client`] |
//! | admin API, verifying the operator | admin intermediate | [`Purpose::Admin`] |
//!
//! The entry points are [`reconcile_authority`], [`ensure_leaf`] and, after querying the brokers,
//! [`advance_rotation`]. They take a Secret's data and the desired state, and return the new data
//! with a reason. Time is a parameter; the only impurity is randomness for keys and serial numbers.
//! This crate does not access Secrets or files.

mod adopt;
mod ca_loss;
mod ca_set;
mod ca_signing;
mod ca_validation;
mod certificate;
mod chain;
mod crl;
mod dates;
mod der;
mod device_csr;
mod enrolment;
mod error;
mod external_ca;
mod external_ca_trial;
mod hierarchy;
mod internal_certificates;
mod issue_outcome;
mod leaf;
mod parent_ca;
mod personal_certificate;
mod purpose;
mod reconcile_ca;
mod renewal;
mod retired_ca;
mod rotation;
mod secret_layout;
mod secret_validation;

pub use adopt::{ExternalRoot, adopt_root};
pub use ca_loss::{CasInUse, loss_id};
pub use ca_set::{Authority, AuthorityRequest, ensure_authority};
pub use certificate::{
    CertificateFacts, KeyPairPem, with_complete_chains, with_intermediates, without_expired,
};
pub use chain::{check_client_chain, check_renewed_chain, check_server_chain, public_key_of};
pub use crl::{CrlEntry, Crls, ensure_crls};
pub use dates::{CertificateDates, certificate_dates, next_updates, revocation_list_dates};
pub use device_csr::{Curve, DeviceRequest, ensure_leaf_for_csr};
pub use enrolment::{EnrolmentCa, EnrolmentCaSpec, reconcile_enrolment_ca};
pub use error::PkiError;
pub use external_ca::has_intermediates;
pub use external_ca::{read_external_ca, share_external_ca};
pub use hierarchy::Counters;
pub use internal_certificates::InternalCertificates;
pub use issue_outcome::{Ensured, IssueReason, SecretData};
pub use leaf::{Leaf, LeafRequest, ensure_leaf};
pub use personal_certificate::{Holder, SigningRequest, sign_personal};
pub use purpose::Purpose;
pub use reconcile_ca::{CaSecrets, CaSpec, ReconciledCa, Source, reconcile_authority};
pub use renewal::renew_at;
pub use retired_ca::{CaStage, ListedCa};
pub use rotation::{
    Broker, BrokerTlsState, Phase, Progress, RotationEvent, RotationInputs, advance_rotation,
    trust_digest,
};
pub use secret_layout::is_authority_entry;
pub use secret_validation::{
    check_certificates, check_enrolment_ca, check_pem, check_revocation_lists,
};

#[cfg(test)]
mod ca_set_test;
#[cfg(test)]
mod leaf_test;
#[cfg(test)]
mod trust_test;
