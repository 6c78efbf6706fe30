//! What a pass over a cluster does on both platforms.

pub(crate) mod credentials;
pub(crate) mod given_certificates;
pub(crate) mod inventory;
pub(crate) mod membership_change;
pub(crate) mod revocation;
pub(crate) mod rotation;
