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
//! The entry points are [`keep_authority`], [`ensure_leaf`] and, after querying the brokers,
//! [`advance_rotation`]. They take a Secret's data and the desired state, and return the new data
//! with a reason. Time is a parameter; the only impurity is randomness for keys and serial numbers.
//! This crate does not access Secrets or files.

mod adopt;
mod authority;
mod brought;
mod certificate;
mod chain;
mod crl;
mod dates;
mod der;
mod device_request;
mod enrolment;
mod ensure;
mod error;
mod fitness;
mod given;
mod hierarchy;
mod in_use;
mod keep;
mod layout;
mod leaf;
mod own_leaves;
mod personal;
mod purpose;
mod renewal;
mod retired;
mod rotation;
mod signing;
mod trial;
mod trusted;

pub use adopt::{ForeignRoot, adopt_root};
pub use authority::{Authority, AuthorityRequest, ensure_authority};
pub use certificate::{CertificateFacts, KeyPairPem};
pub use chain::{check_client_chain, check_renewed_chain, check_server_chain, public_key_of};
pub use crl::{CrlEntry, Crls, ensure_crls};
pub use dates::{CertificateDates, certificate_dates, next_updates, revocation_list_dates};
pub use device_request::{Curve, DeviceRequest, ensure_requested_leaf};
pub use enrolment::{EnrolmentCa, EnrolmentWish, keep_enrolment_ca};
pub use ensure::{Ensured, IssueReason, SecretData};
pub use error::PkiError;
pub use given::{given_authority, have_one_source};
pub use hierarchy::Counters;
pub use in_use::{InUse, loss_id};
pub use keep::{Kept, Source, Stored, Wish, keep_authority};
pub use layout::is_authority_entry;
pub use leaf::{Leaf, LeafRequest, ensure_leaf};
pub use own_leaves::OwnLeaves;
pub use personal::{Holder, SigningRequest, sign_personal};
pub use purpose::Purpose;
pub use renewal::renew_at;
pub use retired::{Listed, Standing};
pub use rotation::{Broker, Facts, News, Phase, Progress, Seen, advance_rotation, trust_digest};
pub use trusted::{check_certificates, check_enrolment_ca, check_pem, check_revocation_lists};

#[cfg(test)]
mod authority_test;
#[cfg(test)]
mod leaf_test;
#[cfg(test)]
mod trust_test;
