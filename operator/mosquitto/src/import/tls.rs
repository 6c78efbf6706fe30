//! Imports the server certificate's names and the CA that devices trust.

use broker_config::ClientCertificates;
use broker_mosquitto::ConfAnalysis;
use operator_migration::tls::{adopt_ca, host_names};
use operator_pki::{CertificateFacts, ExternalRoot};

use super::{Files, ImportOptions};
use crate::Difference::Gap;
use crate::{Error, Manifests, Report};

pub(super) fn import_tls(
    manifests: &mut Manifests,
    observation: &ConfAnalysis,
    kept: &[usize],
    files: &mut dyn Files,
    options: &ImportOptions<'_>,
    report: &mut Report,
) -> Result<(), Error> {
    let path = |index: &usize, name| observation.model.listeners[*index].settings.text(name);
    let certificates: Vec<&str> = kept.iter().filter_map(|index| path(index, "certfile")).collect();
    let read = certificates.iter().map(|path| (*path, files.read(path)));
    manifests.cluster.spec.tls.subject_alt_names = host_names(read, report);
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
        return Err(operator_migration::Error::Authority {
            reason: "no listener has a cafile that can be read".to_owned(),
        }
        .into());
    };
    let mut signs_clients = false;
    for index in kept {
        let listener = &observation.translation.config.listeners[*index];
        if listener.client_certificates == Some(ClientCertificates::None) {
            continue;
        }
        let trusted = cafile(index).unwrap_or_default();
        let is_same =
            CertificateFacts::from_pem(&trusted) == CertificateFacts::from_pem(&certificate);
        signs_clients |= is_same;
        if !is_same || path(index, "capath").is_some() {
            let text = "TLS: on these ports, clients with certificates from another CA need new certificates";
            report.entry_for(Gap, text, listener.port.unwrap_or_default());
        }
    }
    Ok(adopt_ca(
        manifests,
        ExternalRoot { certificate: &certificate, key, signs_clients },
        options.now,
        report,
    )?)
}
