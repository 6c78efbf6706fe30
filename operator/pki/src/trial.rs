//! Tries CAs from outside: issues a leaf, and verifies it as brokers, devices and the operator would.

use std::time::Duration;

use jiff::Timestamp;
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::ring::default_provider;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls_pki_types::UnixTime;

use crate::authority::Authority;
use crate::certificate::CertificateFacts;
use crate::chain::certificates;
use crate::hierarchy::{Hierarchy, each_certificate};
use crate::keep::Wish;
use crate::leaf::{LeafRequest, ensure_leaf};
use crate::purpose::Purpose;

const LIFETIME: Duration = Duration::from_hours(1);

/// The CAs that a leaf of `purpose` is verified with, PEM. The last one is the trust anchor.
pub(crate) fn path(hierarchy: &Hierarchy, purpose: Purpose) -> Vec<String> {
    let mut path = vec![hierarchy.intermediate(purpose).certificate.clone()];
    if purpose == Purpose::Server {
        path.extend(each_certificate(&hierarchy.chain));
        path.push(hierarchy.root.certificate.clone());
    }
    path
}

/// Why leaves of `purpose` would be refused. `None` also if none can be issued: that has its own
/// message.
pub(crate) fn refusal(
    hierarchy: &Hierarchy,
    purpose: Purpose,
    wish: &Wish<'_>,
    now: Timestamp,
) -> Option<rustls::Error> {
    let path = path(hierarchy, purpose);
    // A clock that was set back says nothing about the CAs.
    let facts = path.iter().filter_map(|pem| CertificateFacts::from_pem(pem.as_bytes()).ok());
    let now = facts.map(|facts| facts.not_before).fold(now, Timestamp::max);
    let names = match purpose {
        Purpose::Server => wish.server_names.to_vec(),
        Purpose::Peer => vec![LeafRequest::peer_name(wish.cluster_id)],
        Purpose::Client | Purpose::Admin => Vec::new(),
    };
    let common_name = wish.cluster_name.to_owned();
    let wanted = LeafRequest { purpose, common_name, names, lifetime: LIFETIME };
    let leaf = ensure_leaf(None, &Authority::of(hierarchy.clone()), &wanted, now).ok()?;
    let chain = certificates(leaf.value().pair.certificate.as_bytes()).ok()?;
    let (own, issuers) = chain.split_first()?;
    let anchor = certificates(path.last()?.as_bytes()).ok()?.into_iter().next()?;
    let mut roots = RootCertStore::empty();
    if let Err(error) = roots.add(anchor) {
        return Some(error);
    }
    let at = UnixTime::since_unix_epoch(now.as_duration().unsigned_abs());
    let provider = default_provider();
    if purpose == Purpose::Server {
        let own = ParsedCertificate::try_from(own).ok()?;
        let algorithms = provider.signature_verification_algorithms.all;
        return verify_server_cert_signed_by_trust_anchor(&own, &roots, issuers, at, algorithms)
            .err();
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.into());
    verifier.build().ok()?.verify_client_cert(own, issuers, at).err()
}
