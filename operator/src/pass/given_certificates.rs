//! The certificates, keys and revocation lists in users' Secrets: checked before brokers get a copy, on both platforms. Pure.
//!
//! A running broker refuses a bad file, but one that starts has only the copy. So a bad Secret must not replace it.

use jiff::Timestamp;
use operator_core::cert_manager::cluster::pending;
use operator_core::cluster::names::WATCH_LABEL;
use operator_core::cluster::{
    PkiContent, PkiEntry, Problem, ProblemReason, SecretFiles, ServerChain, ValidatedCluster,
};
use operator_pki::{
    CertificateFacts, SecretData, check_certificates, check_enrolment_ca, check_pem,
    check_renewed_chain, check_revocation_lists, check_server_chain,
};

/// Those of a cluster at one moment.
pub(super) struct GivenCertificates<'a, F> {
    cluster: &'a ValidatedCluster,
    files: SecretFiles,
    secret: F,
    copies: SecretData,
    now: Timestamp,
}

impl<'a, F: Fn(&str) -> Option<SecretData>> GivenCertificates<'a, F> {
    /// `secret` finds a user's Secret by its name. `copies` is what the brokers have.
    pub(super) fn new(
        cluster: &'a ValidatedCluster,
        secret: F,
        copies: SecretData,
        now: Timestamp,
    ) -> Self {
        Self { cluster, files: SecretFiles::of(cluster), secret, copies, now }
    }

    /// A Secret as it may be copied; `None` if a part of it can't be used.
    pub(super) fn usable(&self, name: &str) -> Option<SecretData> {
        let mut data = (self.secret)(name)?;
        let mut entries = self.files.pki_entries().filter(|entry| entry.secret == name);
        entries.try_for_each(|entry| self.check_entry(&entry, &data)).ok()?;
        for chain in self.cluster.server_chains.iter().filter(|chain| chain.secret == name) {
            let checked = self.check_chain(chain, &data).ok()?;
            data.extend(checked);
        }
        Some(data)
    }

    /// Checks that brokers would have each file, from its Secret or from the copies.
    ///
    /// # Errors
    /// The problems of the others. The spec must wait for them.
    pub(super) fn check(&self) -> Result<(), Vec<Problem>> {
        let lacking = self.refused().into_iter().filter(|(secret, _)| !self.is_copied(secret));
        let problems: Vec<Problem> = lacking.map(|(_, problem)| problem).collect();
        if problems.is_empty() { Ok(()) } else { Err(problems) }
    }

    /// Why copies are not brought up to date, in words.
    pub(super) fn problems(&self) -> Vec<String> {
        let problems = self.refused().into_iter();
        problems.map(|(_, problem)| format!("{problem}. The brokers keep the last copy")).collect()
    }

    /// Each problem once, behind the name of its Secret.
    fn refused(&self) -> Vec<(&str, Problem)> {
        let chains = self.cluster.server_chains.iter();
        let chains = chains.filter_map(|chain| Some((&*chain.secret, self.chain_problem(chain)?)));
        let entries = self.files.pki_entries().filter_map(|entry| {
            let PkiEntry { field, secret, .. } = entry;
            let why = self.check_entry(&entry, &(self.secret)(secret)?).err()?;
            let message = format!("{field}: Secret {secret}: {why}");
            Some((secret, Problem::new(ProblemReason::CertificateUnusable, message)))
        });
        let mut all: Vec<_> = chains.chain(entries).collect();
        all.sort();
        all.dedup();
        all
    }

    fn chain_problem(&self, chain: &ServerChain) -> Option<Problem> {
        let ServerChain { field, secret, .. } = chain;
        let (reason, why) = match (self.secret)(secret) {
            None if chain.is_ordered => return Some(pending(field, secret)),
            None => (
                ProblemReason::SecretMissing,
                format!("it is not there: create it, with the label {WATCH_LABEL}=true"),
            ),
            Some(data) => {
                (ProblemReason::CertificateUnusable, self.check_chain(chain, &data).err()?)
            }
        };
        Some(Problem::new(reason, format!("{field}: Secret {secret}: {why}")))
    }

    fn check_chain(&self, chain: &ServerChain, data: &SecretData) -> Result<SecretData, String> {
        let checked = check_server_chain(data, &chain.server_names, self.now)?;
        let last = self.files.copy_in(&self.copies, &chain.secret, "tls.crt");
        // Nobody can add to a Secret that cert-manager writes.
        if let (Some(new), Some(last), false) = (checked.get("tls.crt"), last, chain.is_ordered) {
            let roots = data.get("ca.crt").map(Vec::as_slice).unwrap_or_default();
            check_renewed_chain(new, roots, last, self.now)?;
        }
        Ok(checked)
    }

    /// What brokers have already passes. [`SecretFiles::check`] tells of a missing entry.
    fn check_entry(&self, entry: &PkiEntry<'_>, data: &SecretData) -> Result<(), String> {
        let PkiEntry { secret, key, content, .. } = *entry;
        let copy = |key: &str| self.files.copy_in(&self.copies, secret, key);
        let is_same = |key: &str| data.get(key).map(Vec::as_slice) == copy(key);
        if content == PkiContent::EnrolmentCas
            && !(copy(key).is_some() && is_same("tls.crt") && is_same("tls.key"))
        {
            check_enrolment_ca(data, self.now)?;
        }
        let value = data.get(key).filter(|value| !value.trim_ascii().is_empty() && !is_same(key));
        let Some(value) = value else { return Ok(()) };
        let checked = match content {
            PkiContent::Certificates | PkiContent::EnrolmentCas => check_certificates(value, None),
            PkiContent::ClientCas => check_certificates(value, copy(key)),
            PkiContent::Key => check_pem(value),
            PkiContent::RevocationLists => check_revocation_lists(value),
        };
        checked.map_err(|why| format!("{key} {why}"))
    }

    fn is_copied(&self, secret: &str) -> bool {
        let mut chains = self.cluster.server_chains.iter().filter(|chain| chain.secret == secret);
        self.files.are_copied(&self.copies, secret)
            && chains.all(|chain| has_copy(chain, &self.copies))
    }
}

/// An expired copy counts, so that it holds up no other edit of the spec.
fn has_copy(chain: &ServerChain, copies: &SecretData) -> bool {
    chain.copy_in(copies).is_some_and(|copy| {
        let facts = copy.get("tls.crt").and_then(|pem| CertificateFacts::from_pem(pem).ok());
        facts.is_some_and(|facts| {
            check_server_chain(&copy, &chain.server_names, facts.renew_at()).is_ok()
        })
    })
}
