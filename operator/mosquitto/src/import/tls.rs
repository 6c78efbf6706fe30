//! Imports the server certificate's names and the CA that devices trust.

use std::collections::BTreeSet;

use broker_config::ClientCertificates;
use broker_mosquitto::ConfAnalysis;
use operator_pki::{CertificateFacts, ForeignRoot, adopt_root};

use super::{Files, ImportOptions};
use crate::Difference::{Gap, Note};
use crate::{Error, Manifests, Report};

/// Maximum number of entries in `spec.tls.subjectAltNames`.
const NAMES_MAX: usize = 64;

pub(super) fn add(
    manifests: &mut Manifests,
    survey: &ConfAnalysis,
    kept: &[usize],
    files: &mut dyn Files,
    options: &ImportOptions<'_>,
    report: &mut Report,
) -> Result<(), Error> {
    let path = |index: &usize, name| survey.model.listeners[*index].settings.text(name);
    let certificates: Vec<&str> = kept.iter().filter_map(|index| path(index, "certfile")).collect();
    manifests.cluster.spec.tls.subject_alt_names = names(&certificates, files, report);
    let Some(key) = options.ca_key else {
        if !certificates.is_empty() {
            let name = manifests.name();
            report.add(
                Gap,
                format!(
                    "TLS: the cluster creates a new CA, so devices won't trust it, and their \
                 certificates won't be accepted. Import again with --ca-key to keep your CA. \
                 Otherwise install ca.crt from the Secret {name}-ca-bundle on the devices, or \
                 terminate TLS at a load balancer"
                ),
            );
        }
        return Ok(());
    };
    let mut cafile = |index| files.read(path(index, "cafile")?).ok().map(String::into_bytes);
    let given = options.ca_certificate.map(<[u8]>::to_vec);
    let Some(certificate) = given.or_else(|| kept.iter().find_map(&mut cafile)) else {
        return Err(Error::Authority {
            reason: "no listener has a cafile that can be read".to_owned(),
        });
    };
    let mut signs_clients = false;
    for index in kept {
        let listener = &survey.translation.config.listeners[*index];
        if listener.client_certificates == Some(ClientCertificates::None) {
            continue;
        }
        let trusted = cafile(index).unwrap_or_default();
        let is_same =
            CertificateFacts::from_pem(&trusted) == CertificateFacts::from_pem(&certificate);
        signs_clients |= is_same;
        if !is_same || path(index, "capath").is_some() {
            let text = "TLS: on these ports, clients with certificates from another CA need new certificates";
            report.about(Gap, text, listener.port.unwrap_or_default());
        }
    }
    let root = ForeignRoot { certificate: &certificate, key, signs_clients };
    let data = adopt_root(root, manifests.name(), options.now)
        .map_err(|reason| Error::Authority { reason })?;
    let name = format!("{}-authority", manifests.name());
    report.carried.push("the certificate authority".to_owned());
    report.add(Note, format!("TLS: the intermediates in the Secret {name} expire in five years. The operator does not renew them"));
    if signs_clients {
        report.add(Note, format!("TLS: the Secret {name} contains your CA's key, because it signs client certificates"));
    }
    manifests.cluster.spec.tls.authority.secret_name = Some(name.clone());
    manifests.secrets.insert(name, data);
    Ok(())
}

/// The host names that devices connect to.
fn names(certificates: &[&str], files: &mut dyn Files, report: &mut Report) -> Vec<String> {
    let mut names = BTreeSet::new();
    for path in certificates {
        match files.read(path).and_then(|pem| CertificateFacts::from_pem(pem.as_bytes())) {
            Ok(facts) if facts.names.is_empty() => names.extend([facts.common_name]),
            Ok(facts) => names.extend(facts.names),
            Err(reason) => {
                let text = "TLS: these certificates can't be read. Add their names to spec.tls.subjectAltNames";
                report.about(Gap, text, format!("{path}: {reason}"));
            }
        }
    }
    let (mut hosts, others): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| is_host(name));
    for name in hosts.drain(hosts.len().min(NAMES_MAX)..).chain(others) {
        report.about(Gap, "TLS: the new server certificate lacks these names", name);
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
