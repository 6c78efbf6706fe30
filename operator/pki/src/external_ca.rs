//! External CAs: either four intermediates, or one CA under which the operator creates them. Pure.

use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::ca_set::{self, Authority};
use crate::ca_validation::{ChainLink, bad_ca};
use crate::error::PkiError;
use crate::external_ca_trial;
use crate::hierarchy::{Ca, Counters, Hierarchy, Names, ca_id, not_after, split_certificates};
use crate::issue_outcome::SecretData;
use crate::parent_ca::{self, ParentCa};
use crate::purpose::Purpose;
use crate::reconcile_ca::CaSpec;
use crate::secret_layout::{self, Keys, Marks};

/// Reads a root with four intermediates for issuing, without renewing any.
///
/// # Errors
/// [`PkiError::AuthorityBroken`] if an entry is missing, damaged or inconsistent,
/// [`PkiError::GivenAuthorityEnded`] if one has expired.
pub fn read_external_ca(data: &SecretData, now: Timestamp) -> Result<Authority, PkiError> {
    let authority = ca_set::read_authority(data)?;
    check_not_expired(&hierarchy_links(&authority.current), now)?;
    Ok(authority)
}

/// Whether two Secrets, user-provided or operator-managed, derive from the same external CA.
#[must_use]
pub fn share_external_ca(one: &SecretData, other: &SecretData) -> bool {
    let others = external_ca_ids(other);
    external_ca_ids(one).iter().any(|source| others.contains(source))
}

fn external_ca_ids(data: &SecretData) -> Vec<String> {
    if !has_intermediates(data) {
        // Every reissue of a CA has the same ID, so any time will do.
        return ParentCa::read(data, Timestamp::MIN).iter().map(ParentCa::id).collect();
    }
    let Ok(authority) = secret_layout::read_authority(data, Keys::Ignored) else {
        return Vec::new();
    };
    let source = |hierarchy: &Hierarchy| {
        let client = &hierarchy.intermediate(Purpose::Client).certificate;
        hierarchy.signer.clone().unwrap_or_else(|| ca_id(Purpose::Client.as_str(), client))
    };
    std::iter::once(&authority.current).chain(&authority.next).map(source).collect()
}

/// Whether an external CA Secret has an intermediate for each purpose, instead of one CA.
#[must_use]
pub fn has_intermediates(data: &SecretData) -> bool {
    let has_one = data.contains_key(parent_ca::CERTIFICATE) || data.contains_key(parent_ca::KEY);
    Purpose::ALL.iter().any(|purpose| data.contains_key(&format!("{purpose}.crt")))
        || !has_one && data.contains_key("root.crt")
}

/// The contents of an external CA Secret.
pub(crate) enum ExternalCa {
    Four(Box<Hierarchy>),
    One(Box<ParentCa>),
}

impl ExternalCa {
    /// # Errors
    /// [`PkiError::GivenAuthorityUnfit`], [`PkiError::GivenAuthorityEnded`].
    pub(crate) fn read(data: &SecretData, now: Timestamp) -> Result<Self, PkiError> {
        let given = if has_intermediates(data) {
            let read = secret_layout::read_hierarchy(data, "", Marks::default(), Keys::Needed);
            let mut four = read.map_err(|error| match error {
                PkiError::AuthorityBroken { entry, problem } => {
                    bad_ca(&entry, problem + "; correct the Secret, all entries in one edit")
                }
                other => other,
            })?;
            // An external root signs nothing here, so its key is never copied.
            four.root.key = None;
            Self::Four(Box::new(four))
        } else {
            Self::One(Box::new(ParentCa::read(data, now)?))
        };
        check_not_expired(&given.chain_links(), now)?;
        Ok(given)
    }

    fn chain_links(&self) -> Vec<ChainLink> {
        match self {
            Self::Four(four) => hierarchy_links(four),
            Self::One(one) => one.chain_links(),
        }
    }

    /// Validates only certificates that are not yet `in_use`, so a working CA is never rejected.
    ///
    /// # Errors
    /// [`PkiError::GivenAuthorityUnfit`].
    pub(crate) fn validate(
        &self,
        in_use: Option<&Hierarchy>,
        server_names: &[String],
        now: Timestamp,
    ) -> Result<(), PkiError> {
        self.new_chain_links(in_use).iter().try_for_each(|place| place.validate(server_names, now))
    }

    /// Verifies test leaves of the `wanted` CAs, on each path with a certificate that is not yet
    /// `in_use`.
    ///
    /// # Errors
    /// [`PkiError::GivenAuthorityUnfit`].
    pub(crate) fn verify_test_leaves(
        &self,
        wanted: &Hierarchy,
        in_use: Option<&Hierarchy>,
        desired: &CaSpec<'_>,
        now: Timestamp,
    ) -> Result<(), PkiError> {
        let new = self.new_chain_links(in_use);
        for purpose in Purpose::ALL {
            let path = external_ca_trial::verification_path(wanted, purpose);
            let suspects: Vec<&ChainLink> =
                new.iter().filter(|new| path.contains(&new.pem)).collect();
            let Some(lowest) = suspects.first() else { continue };
            if let Some(fault) = external_ca_trial::test_leaf_error(wanted, purpose, desired, now) {
                return Err(suspects
                    .iter()
                    .find_map(|place| place.rejection_cause())
                    .unwrap_or_else(|| {
                        let problem = format!(
                            "a {purpose} certificate issued under it would be rejected: it {fault}"
                        );
                        bad_ca(&lowest.entry, problem)
                    }));
            }
        }
        Ok(())
    }

    fn new_chain_links(&self, in_use: Option<&Hierarchy>) -> Vec<ChainLink> {
        let known = in_use.map(hierarchy_links).unwrap_or_default();
        let is_new = |place: &ChainLink| {
            let is_same =
                |known: &ChainLink| known.pem == place.pem && known.purpose == place.purpose;
            !known.iter().any(is_same)
        };
        self.chain_links().into_iter().filter(is_new).collect()
    }

    /// The desired issuing CAs. Intermediates `kept` under the same CA are reused, so reissuing
    /// that CA with the same key changes no intermediate or leaf.
    pub(crate) fn desired_hierarchy(
        &self,
        kept: Option<&Authority>,
        desired: &CaSpec<'_>,
        now: Timestamp,
    ) -> Result<Hierarchy, PkiError> {
        let reached = kept.map_or_else(Counters::default, |kept| kept.current.counters);
        let counters = desired.counters.max_each(reached);
        let mut known = kept.into_iter().flat_map(|kept| kept.next.iter().chain([&kept.current]));
        let one = match self {
            Self::Four(four) => {
                let same = known.find(|known| known.ids() == four.ids());
                let counters = same.map_or(counters, |same| same.counters);
                return Ok(Hierarchy { counters, ..Hierarchy::clone(four) });
            }
            Self::One(one) => one,
        };
        let (root, chain) = (Ca::without_key(one.root_pem().to_owned()), one.chain_pem());
        let signer = Some(one.id());
        let Some(same) = known.find(|known| known.signer == signer) else {
            let mut made =
                Hierarchy { root, chain, intermediates: BTreeMap::new(), signer, counters };
            made.replace(&Purpose::ALL, &one.signer, Names::Later(desired.cluster_name), now)?;
            return Ok(made);
        };
        let mut same = Hierarchy { root, chain, ..same.clone() };
        same.renew_intermediates(Some(&one.signer), now)?;
        if !desired.is_bootstrapped || kept.is_some_and(|kept| kept.next.is_some()) {
            return Ok(same);
        }
        Ok(same
            .with_rotated_cas(desired.counters, &one.signer, desired.cluster_name, now)?
            .unwrap_or(same))
    }

    /// Updates the issuing CAs' chain with reissued certificates, so that it does not expire while
    /// a rotation is waiting.
    pub(crate) fn refresh_chain(&self, current: &mut Hierarchy) {
        if let Self::One(one) = self
            && current.signer == Some(one.id())
            && current.root_id() == ca_id(crate::hierarchy::ROOT, one.root_pem())
        {
            current.root = Ca::without_key(one.root_pem().to_owned());
            current.chain = one.chain_pem();
        }
    }
}

fn hierarchy_links(hierarchy: &Hierarchy) -> Vec<ChainLink> {
    let mut all: Vec<ChainLink> = Purpose::ALL
        .map(|purpose| ChainLink {
            entry: format!("{purpose}.crt"),
            pem: hierarchy.intermediate(purpose).certificate.clone(),
            purpose: Some(purpose),
            tiers_below: 0,
            is_above_server: purpose == Purpose::Server,
        })
        .into();
    let chain = split_certificates(&hierarchy.chain).into_iter();
    let chain = chain.map(|pem| (secret_layout::CHAIN, pem, Some(Purpose::Peer)));
    let above = chain.chain([("root.crt", hierarchy.root.certificate.clone(), None)]);
    all.extend(above.enumerate().map(|(at, (entry, pem, purpose))| ChainLink {
        entry: entry.to_owned(),
        pem,
        purpose,
        tiers_below: at + 1,
        is_above_server: true,
    }));
    all
}

fn check_not_expired(places: &[ChainLink], now: Timestamp) -> Result<(), PkiError> {
    for place in places {
        let not_after = not_after(&place.pem);
        if now >= not_after {
            return Err(PkiError::GivenAuthorityEnded { entry: place.entry.clone(), not_after });
        }
    }
    Ok(())
}
