//! Imports the server certificate's names and the CA that devices trust.

use std::collections::BTreeSet;

use jiff::Timestamp;
use operator_pki::{CertificateFacts, ExternalRoot, adopt_root};

use crate::Difference::{Gap, Note};
use crate::{Error, Manifests, Report};

/// Maximum number of entries in `spec.tls.subjectAltNames`.
const NAMES_MAX: usize = 64;

/// What the report says if a server certificate is not imported.
pub const LOST_CERTIFICATE: &str = "These server certificates are omitted. Clients that verify them cannot connect until you add them, or your CA with --ca-key. See Unsupported";

/// Makes the cluster issue its certificates under an existing CA.
///
/// # Errors
/// The certificate or key is unusable.
pub fn adopt_ca(
    manifests: &mut Manifests,
    root: ExternalRoot<'_>,
    now: Timestamp,
    report: &mut Report,
) -> Result<(), Error> {
    let signs_clients = root.signs_clients;
    let data =
        adopt_root(root, manifests.name(), now).map_err(|reason| Error::Authority { reason })?;
    let name = format!("{}-authority", manifests.name());
    report.imported.push("the certificate authority".to_owned());
    report.add(Note, format!("TLS: the intermediates in the Secret {name} expire in five years. The operator does not renew them"));
    if signs_clients {
        report.add(Note, format!("TLS: the Secret {name} contains your CA's key, because it signs client certificates"));
    }
    manifests.cluster.spec.tls.authority.secret_name = Some(name.clone());
    manifests.secrets.insert(name, data);
    Ok(())
}

/// The host names that devices connect to, from the paths and PEM texts of server certificates.
pub fn host_names<'a>(
    certificates: impl Iterator<Item = (&'a str, Result<String, String>)>,
    report: &mut Report,
) -> Vec<String> {
    let mut names = BTreeSet::new();
    for (path, pem) in certificates {
        match pem.and_then(|pem| CertificateFacts::from_pem(pem.as_bytes())) {
            Ok(facts) if facts.names.is_empty() => names.extend([facts.common_name]),
            Ok(facts) => names.extend(facts.names),
            Err(reason) => {
                let text = "TLS: these certificates can't be read. Add their names to spec.tls.subjectAltNames";
                report.entry_for(Gap, text, format!("{path}: {reason}"));
            }
        }
    }
    let (mut hosts, others): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| is_host(name));
    for name in hosts.drain(hosts.len().min(NAMES_MAX)..).chain(others) {
        report.entry_for(Gap, "TLS: the new server certificate lacks these names", name);
    }
    hosts
}

fn is_host(name: &str) -> bool {
    let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let is_label = |label: &str| {
        !label.is_empty() && label.trim_matches('-') == label && label.split('-').all(is_word)
    };
    name.parse::<std::net::IpAddr>().is_ok()
        || name.strip_prefix("*.").unwrap_or(name).split('.').all(is_label)
}
