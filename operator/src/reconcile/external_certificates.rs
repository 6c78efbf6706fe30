//! Validates the certificates, keys and CRLs in user-provided Secrets before they are copied to
//! brokers, on both platforms. Pure.
//!
//! A running broker rejects an invalid file, but a starting broker has only the copy. So an invalid
//! Secret must not overwrite it.

use jiff::Timestamp;
use operator_core::cert_manager::cluster::pending_problem;
use operator_core::cluster::names::WATCH_LABEL;
use operator_core::cluster::{
    PkiContent, PkiEntry, Problem, ProblemReason, SecretFiles, ServerChain, ValidatedCluster,
};
use operator_pki::{
    CertificateFacts, SecretData, check_certificates, check_enrolment_ca, check_pem,
    check_renewed_chain, check_revocation_lists, check_server_chain,
};

/// A snapshot of a cluster's user-provided certificates.
pub(super) struct ExternalCertificates<'a, F> {
    cluster: &'a ValidatedCluster,
    files: SecretFiles,
    secret: F,
    copies: SecretData,
    now: Timestamp,
}

impl<'a, F: Fn(&str) -> Option<SecretData>> ExternalCertificates<'a, F> {
    /// `secret` looks up a user-provided Secret. `copies` contains the brokers' current files.
    pub(super) fn new(
        cluster: &'a ValidatedCluster,
        secret: F,
        copies: SecretData,
        now: Timestamp,
    ) -> Self {
        Self { cluster, files: SecretFiles::of(cluster), secret, copies, now }
    }

    /// A Secret as it may be copied; `None` if a part of it can't be used.
    pub(super) fn usable_secret(&self, name: &str) -> Option<SecretData> {
        let mut data = (self.secret)(name)?;
        let mut entries = self.files.pki_entries().filter(|entry| entry.secret == name);
        entries.try_for_each(|entry| self.check_entry(&entry, &data)).ok()?;
        for chain in self.cluster.server_chains.iter().filter(|chain| chain.secret == name) {
            let checked = self.check_chain(chain, &data).ok()?;
            data.extend(checked);
        }
        Some(data)
    }

    /// Checks that each file is available, from its Secret or from the copies.
    ///
    /// # Errors
    /// The problems of the unavailable files, which block the spec.
    pub(super) fn check(&self) -> Result<(), Vec<Problem>> {
        let lacking =
            self.rejected_secrets().into_iter().filter(|(secret, _)| !self.is_copied(secret));
        let problems: Vec<Problem> = lacking.map(|(_, problem)| problem).collect();
        if problems.is_empty() { Ok(()) } else { Err(problems) }
    }

    /// Messages that explain why copies are not being updated.
    pub(super) fn problems(&self) -> Vec<String> {
        let problems = self.rejected_secrets().into_iter();
        problems.map(|(_, problem)| format!("{problem}. The brokers keep the last copy")).collect()
    }

    /// Each distinct problem, with the name of its Secret.
    fn rejected_secrets(&self) -> Vec<(&str, Problem)> {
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
            None if chain.is_from_cert_manager => return Some(pending_problem(field, secret)),
            None => (
                ProblemReason::SecretMissing,
                format!("it does not exist: create it, with the label {WATCH_LABEL}=true"),
            ),
            Some(data) => {
                (ProblemReason::CertificateUnusable, self.check_chain(chain, &data).err()?)
            }
        };
        Some(Problem::new(reason, format!("{field}: Secret {secret}: {why}")))
    }

    fn check_chain(&self, chain: &ServerChain, data: &SecretData) -> Result<SecretData, String> {
        let checked = check_server_chain(data, &chain.server_names, self.now)?;
        let last = self.files.find_copy(&self.copies, &chain.secret, "tls.crt");
        // Users cannot add to a Secret that cert-manager writes.
        if let (Some(new), Some(last), false) =
            (checked.get("tls.crt"), last, chain.is_from_cert_manager)
        {
            let roots = data.get("ca.crt").map(Vec::as_slice).unwrap_or_default();
            check_renewed_chain(new, roots, last, self.now)?;
        }
        Ok(checked)
    }

    /// Accepts content that brokers already have. [`SecretFiles::check`] reports missing entries.
    fn check_entry(&self, entry: &PkiEntry<'_>, data: &SecretData) -> Result<(), String> {
        let PkiEntry { secret, key, content, .. } = *entry;
        let copy = |key: &str| self.files.find_copy(&self.copies, secret, key);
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

/// An expired copy counts, so that it does not block other spec edits.
fn has_copy(chain: &ServerChain, copies: &SecretData) -> bool {
    chain.find_copy(copies).is_some_and(|copy| {
        let facts = copy.get("tls.crt").and_then(|pem| CertificateFacts::from_pem(pem).ok());
        facts.is_some_and(|facts| {
            check_server_chain(&copy, &chain.server_names, facts.renew_at()).is_ok()
        })
    })
}
