//! Certificate authorities, leaf certificates and their renewal.
//!
//! One root signs four intermediates, one for each [`Purpose`]; an intermediate signs leaves. Every
//! side of the product trusts one intermediate only, so that a certificate made for one purpose
//! opens no other door:
//!
//! | who checks | trust anchor | leaf |
//! |---|---|---|
//! | an MQTT client, of a broker | root (`ca.crt`) | [`Purpose::Server`] |
//! | a broker, of another broker | peer intermediate | [`Purpose::Peer`] |
//! | a broker, of an MQTT client | client intermediate | [`Purpose::Client`] |
//! | the admin API, of the operator | admin intermediate | [`Purpose::Admin`] |
//!
//! The entry points are [`keep_authority`], [`ensure_leaf`] and, once the brokers were asked,
//! [`advance_rotation`]: what a Secret holds and what is wanted go in, what the Secret shall hold and
//! why comes out. Time is passed in; the only impurity
//! is the random numbers that new keys and serial numbers need. Nothing here reads or writes a
//! Secret or a file.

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
