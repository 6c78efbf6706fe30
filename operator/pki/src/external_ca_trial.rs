//! Dry run for external CAs: issues a leaf, and verifies it as brokers, devices and the operator
//! would.

use std::time::Duration;

use broker_certificates::{ChainError, Purpose as Side, Trust};
use jiff::Timestamp;

use crate::ca_set::Authority;
use crate::certificate::CertificateFacts;
use crate::chain::certificates;
use crate::hierarchy::{Hierarchy, split_certificates};
use crate::leaf::{LeafRequest, ensure_leaf};
use crate::purpose::Purpose;
use crate::reconcile_ca::CaSpec;

const LIFETIME: Duration = Duration::from_hours(1);

/// The CAs that a leaf of `purpose` is verified with, PEM. The last one is the trust anchor.
pub(crate) fn verification_path(hierarchy: &Hierarchy, purpose: Purpose) -> Vec<String> {
    let mut path = vec![hierarchy.intermediate(purpose).certificate.clone()];
    if purpose == Purpose::Server {
        path.extend(split_certificates(&hierarchy.chain));
        path.push(hierarchy.root.certificate.clone());
    }
    path
}

/// Why leaves of `purpose` would be refused. `None` also if none can be issued: that has its own
/// message.
pub(crate) fn test_leaf_error(
    hierarchy: &Hierarchy,
    purpose: Purpose,
    desired: &CaSpec<'_>,
    now: Timestamp,
) -> Option<ChainError> {
    let path = verification_path(hierarchy, purpose);
    // A clock that was set back must not cause the CAs to be rejected.
    let facts = path.iter().filter_map(|pem| CertificateFacts::from_pem(pem.as_bytes()).ok());
    let now = facts.map(|facts| facts.not_before).fold(now, Timestamp::max);
    let names = match purpose {
        Purpose::Server => desired.server_names.to_vec(),
        Purpose::Peer => vec![LeafRequest::peer_name(desired.cluster_id)],
        Purpose::Client | Purpose::Admin => Vec::new(),
    };
    let common_name = desired.cluster_name.to_owned();
    let wanted = LeafRequest { purpose, common_name, names, lifetime: LIFETIME };
    let leaf =
        ensure_leaf(None, &Authority::from_hierarchy(hierarchy.clone()), &wanted, now).ok()?;
    let chain = certificates(leaf.value().pair.certificate.as_bytes()).ok()?;
    let (own, issuers) = chain.split_first()?;
    let anchor = certificates(path.last()?.as_bytes()).ok()?.into_iter().next()?;
    let side = if purpose == Purpose::Server { Side::Server } else { Side::Client };
    Trust::strict(&[anchor])
        .and_then(|trust| trust.verify(own, issuers, side, now.as_second()))
        .err()
}
