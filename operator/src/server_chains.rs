//! The Secrets of `spec.tls.serverCertificates`: checked before brokers get a copy, on both platforms. Pure.

use jiff::Timestamp;
use operator_core::cert_manager::cluster::pending;
use operator_core::cluster::names::WATCH_LABEL;
use operator_core::cluster::{Problem, ProblemReason, ServerChain, ValidatedCluster};
use operator_pki::{CertificateFacts, SecretData, check_server_chain};

/// The chains of a cluster at one moment.
pub(crate) struct ServerChains<'a, F> {
    pub(crate) cluster: &'a ValidatedCluster,
    /// Finds a user's Secret by its name.
    pub(crate) secret: F,
    pub(crate) now: Timestamp,
}

impl<F: Fn(&str) -> Option<SecretData>> ServerChains<'_, F> {
    /// A Secret as it may be copied; `None` if it holds a chain that can't be used.
    pub(crate) fn usable(&self, name: &str) -> Option<SecretData> {
        let mut data = (self.secret)(name)?;
        for chain in self.cluster.server_chains.iter().filter(|chain| chain.secret == name) {
            let checked = check_server_chain(&data, &chain.server_names, self.now).ok()?;
            data.extend(checked);
        }
        Some(data)
    }

    /// Checks that brokers would have each chain, from its Secret or from the cluster's `copies`.
    ///
    /// # Errors
    /// The problems of the others. The spec must wait for them.
    pub(crate) fn check(&self, copies: impl Fn() -> SecretData) -> Result<(), Vec<Problem>> {
        let lacking = self
            .cluster
            .server_chains
            .iter()
            .filter_map(|chain| self.problem(chain).filter(|_| !has_copy(chain, &copies())));
        let problems: Vec<Problem> = lacking.collect();
        if problems.is_empty() { Ok(()) } else { Err(problems) }
    }

    /// Why copies are not brought up to date, in words.
    pub(crate) fn problems(&self) -> Vec<String> {
        let problems = self.cluster.server_chains.iter().filter_map(|chain| self.problem(chain));
        problems.map(|problem| format!("{problem}. The brokers keep the last copy")).collect()
    }

    fn problem(&self, chain: &ServerChain) -> Option<Problem> {
        let ServerChain { field, secret, .. } = chain;
        let (reason, why) = match (self.secret)(secret) {
            None if chain.is_ordered => return Some(pending(field, secret)),
            None => (
                ProblemReason::SecretMissing,
                format!("it is not there: create it, with the label {WATCH_LABEL}=true"),
            ),
            Some(data) => (
                ProblemReason::CertificateUnusable,
                check_server_chain(&data, &chain.server_names, self.now).err()?,
            ),
        };
        Some(Problem::new(reason, format!("{field}: Secret {secret}: {why}")))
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
