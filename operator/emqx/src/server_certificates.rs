//! Imports the listeners' server certificates, which all listeners of a cluster share.

use operator_migration::Difference::{Different, Unsupported};
use operator_migration::tls::host_names;
use operator_migration::{Error, Plan, Setting};
use operator_pki::{CertificateFacts, with_intermediates};
use serde_json::json;

use crate::Source;

struct Certificate {
    facts: CertificateFacts,
    chain: String,
    key: String,
}

/// The certificates so far, in the order of their listeners.
#[derive(Default)]
pub(crate) struct ServerCertificates(Vec<Certificate>);

/// The PEM text of a setting, or else of its default file in `etc/certs`.
fn pem(source: &Source<'_>, setting: &Setting<'_>, file: &str) -> Result<Option<String>, Error> {
    if setting.is_set() {
        return source.pem(setting);
    }
    source.find(&format!("etc/certs/{file}"))?.map(|name| source.input.text(&name)).transpose()
}

/// Adds a certificate's names to those of the cluster's own. Returns its DNS names.
fn add_names(setting: &Setting<'_>, chain: Option<&String>, plan: &mut Plan<'_>) -> Vec<String> {
    let chain = chain.cloned().ok_or_else(|| "it is not in the input".to_owned());
    let mut names =
        host_names([(setting.describe().as_str(), chain)].into_iter(), &mut plan.report);
    for name in names.iter().map(|name| json!(name)) {
        if !plan.spec["tls"]["subjectAltNames"].as_array().is_some_and(|all| all.contains(&name)) {
            plan.push("tls.subjectAltNames", name);
        }
    }
    names.retain(|name| name.parse::<std::net::IpAddr>().is_err());
    names
}

impl ServerCertificates {
    /// Adds a TLS listener's certificate.
    pub(crate) fn add(
        &mut self,
        source: &Source<'_>,
        listener: &Setting<'_>,
        plan: &mut Plan<'_>,
    ) -> Result<(), Error> {
        let [certfile, keyfile, cacertfile] =
            ["certfile", "keyfile", "cacertfile"].map(|key| listener.get("ssl_options").get(key));
        let chain = pem(source, &certfile, "cert.pem")?;
        if chain.is_none() && !certfile.is_set() {
            return Ok(());
        }
        let names = add_names(&certfile, chain.as_ref(), plan);
        let facts = chain.as_ref().and_then(|it| CertificateFacts::from_pem(it.as_bytes()).ok());
        let facts = facts.filter(|it| {
            it.not_after > plan.options.now && !it.names.is_empty() && !names.is_empty()
        });
        let key = pem(source, &keyfile, "key.pem")?
            .filter(|pem| pem.contains("PRIVATE KEY") && !pem.contains("ENCRYPTED"));
        let (Some(facts), Some(chain), Some(key)) = (facts, chain, key) else {
            let text = "These server certificates are omitted: each needs a DNS name, a future expiry and its unencrypted key in the input. Add them to spec.tls.serverCertificates";
            [certfile, keyfile].iter().for_each(|setting| plan.note(Unsupported, text, setting));
            return Ok(());
        };
        let bundle = pem(source, &cacertfile, "cacert.pem")?.unwrap_or_default();
        let chain = with_intermediates(&chain, &bundle, plan.options.now);
        let is_same = |it: &Certificate| it.facts.fingerprint == facts.fingerprint;
        let mut earlier = self.0.iter().take_while(|it| !is_same(it));
        if earlier.any(|it| names.iter().any(|name| it.facts.names.contains(name))) {
            let text = "These server certificates share a name with an earlier one, which all listeners send instead. Give their clients a name of their own, or reorder spec.tls.serverCertificates";
            plan.note(Different, text, &certfile);
        }
        match self.0.iter_mut().find(|it| is_same(it)) {
            Some(known) if known.chain.len() < chain.len() => known.chain = chain,
            Some(_) => {}
            None => self.0.push(Certificate { facts, chain, key }),
        }
        Ok(())
    }

    /// Puts each certificate into a Secret that the MqttCluster refers to.
    pub(crate) fn store(self, plan: &mut Plan<'_>) {
        for Certificate { facts, chain, key } in self.0 {
            let data = [("tls.crt", chain.into()), ("tls.key", key.into())];
            let name = plan.secret(&format!("server-{}", facts.serial_number), data);
            plan.push("tls.serverCertificates", json!({"secretRef": {"name": name}}));
        }
    }
}
