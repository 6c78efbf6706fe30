//! Imports the listeners' server certificates, which all listeners of a cluster share.

use operator_migration::Difference::{Different, LostAccess, Unsupported};
use operator_migration::tls::{LOST_CERTIFICATE, host_names};
use operator_migration::{Error, Plan, Setting};
use operator_pki::{CertificateFacts, SecretData, check_server_chain, with_intermediates};
use serde_json::json;

use crate::Source;

struct Certificate {
    facts: CertificateFacts,
    data: SecretData,
    /// Its DNS names, or else its Common Name.
    names: Vec<String>,
}

/// The certificates so far, in the order of their listeners.
#[derive(Default)]
pub(crate) struct ServerCertificates(Vec<Certificate>);

/// The PEM text of a setting, or else of its default file in `etc/certs`.
fn read_pem(
    source: &Source<'_>,
    setting: &Setting<'_>,
    file: &str,
) -> Result<Option<String>, Error> {
    if setting.is_set() {
        return source.read_pem(setting);
    }
    source.find_file(&format!("etc/certs/{file}"))?.map(|name| source.input.text(&name)).transpose()
}

/// Adds a certificate's names to those of the cluster's own. Returns its DNS names.
fn add_server_names(
    setting: &Setting<'_>,
    chain: Option<&String>,
    plan: &mut Plan<'_>,
) -> Vec<String> {
    let chain = chain.cloned().ok_or_else(|| "it is not in the input".to_owned());
    let mut names =
        host_names([(setting.describe().as_str(), chain)].into_iter(), &mut plan.report);
    for name in names.iter().map(|name| json!(name)) {
        if !plan.spec["tls"]["subjectAltNames"].as_array().is_some_and(|all| all.contains(&name)) {
            plan.push_spec("tls.subjectAltNames", name);
        }
    }
    let is_dns = |last: &str| last.starts_with(char::is_alphabetic) && !last.contains(':');
    names.retain(|name| name.rsplit('.').next().is_some_and(is_dns));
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
        let chain = read_pem(source, &certfile, "cert.pem")?;
        if chain.is_none() && !certfile.is_set() {
            return Ok(());
        }
        let names = add_server_names(&certfile, chain.as_ref(), plan);
        let bundle = read_pem(source, &cacertfile, "cacert.pem")?.unwrap_or_default();
        let chain = with_intermediates(&chain.unwrap_or_default(), &bundle, plan.options.now);
        let key = read_pem(source, &keyfile, "key.pem")?.unwrap_or_default();
        // The first is also for clients without SNI, so it needs no DNS name.
        let own = CertificateFacts::from_pem(chain.as_bytes());
        let is_first = self.0.first().is_none_or(|first| own.as_ref() == Ok(&first.facts));
        let wanted = Vec::from_iter(is_first.then(String::new));
        let data = [("tls.crt".to_owned(), chain.into()), ("tls.key".to_owned(), key.into())];
        let checked = check_server_chain(&data.into(), &wanted, plan.options.now)
            .and_then(|data| Ok((own?, data)));
        let (facts, data) = match checked {
            Ok(checked) => checked,
            Err(reason) => {
                let text = format!(
                    "These server certificates are omitted, because spec.tls.serverCertificates would reject their Secret: {reason}"
                );
                plan.report.entry_for(LostAccess, LOST_CERTIFICATE, certfile.describe());
                [certfile, keyfile].iter().for_each(|it| plan.remark(Unsupported, &text, it));
                return Ok(());
            }
        };
        let is_same = |it: &Certificate| it.facts.fingerprint == facts.fingerprint;
        let mut earlier = self.0.iter().take_while(|it| !is_same(it));
        if earlier.any(|it| names.iter().any(|name| it.facts.names.contains(name))) {
            let text = "These server certificates share a name with an earlier one, which all listeners send instead. Give their clients a name of their own, or reorder spec.tls.serverCertificates";
            plan.remark(Different, text, &certfile);
        }
        match self.0.iter_mut().find(|it| is_same(it)) {
            Some(known) if known.data["tls.crt"].len() < data["tls.crt"].len() => known.data = data,
            Some(_) => {}
            None => self.0.push(Certificate { facts, data, names }),
        }
        Ok(())
    }

    /// Puts each certificate into a Secret that the MqttCluster refers to.
    pub(crate) fn store_in_secrets(self, plan: &mut Plan<'_>) {
        let has_tls = plan.listeners().iter().any(|it| it["acknowledgePlaintext"] == false);
        if has_tls && self.0.is_empty() && plan.options.ca.is_none() {
            let text = "TLS: the cluster has a new CA. To keep yours, add --ca-key";
            plan.report.add(Different, text);
        }
        let mut without_sni = None;
        for Certificate { facts, data, mut names } in self.0 {
            let data = data.iter().map(|(key, value)| (key.as_str(), value.clone()));
            let name = plan.add_secret(&format!("server-{}", facts.serial_number), data);
            if names.iter().any(|it| facts.names.contains(it)) {
                plan.push_spec("tls.serverCertificates", json!({"secretRef": {"name": name}}));
                names.clear();
            }
            names.push(String::new());
            without_sni.get_or_insert(json!({"secretRef": {"name": name}, "serverNames": names}));
        }
        without_sni.into_iter().for_each(|entry| plan.push_spec("tls.serverCertificates", entry));
    }
}
