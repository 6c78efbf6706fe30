//! Translates certificate, key and CA settings, shared or per listener. Pure.

use std::path::PathBuf;

use broker_config::{RawListener, RawTls, TlsPaths};

use super::Translator;
use crate::model::{Listener, Setting};

/// The directives for the CA file and the CA directory.
const AUTHORITIES: [&str; 2] = ["cafile", "capath"];

/// The directives that take the username from the client certificate.
pub(super) const NAMED_BY_CERTIFICATE: [&str; 2] =
    ["use_identity_as_username", "use_subject_as_username"];

impl Translator<'_> {
    /// Whether a proxy terminates TLS, and the listener trusts the TLS fields of its header.
    pub(super) fn is_tls_at_proxy(&mut self, listener: &Listener) -> bool {
        let (settings, name) = (&listener.settings, "proxy_protocol_v2_require_tls");
        let has_proxy = settings.integer("enable_proxy_protocol") == Some(2)
            && settings.get("certfile").is_none();
        let required = settings.get(name).filter(|line| line.text == "true");
        if !has_proxy {
            if let Some(line) = required {
                let why = "it needs enable_proxy_protocol 2 and no certfile for this listener";
                self.reject(&line.at, name, why);
            }
            return false;
        }
        if required.is_none() && client_cert_setting(listener).is_none() {
            return false;
        }
        for name in ["use_subject_as_username", "keyfile", "cafile", "capath", "crlfile"] {
            if let Some(line) = settings.get(name).filter(|line| line.text != "false") {
                let why = "the proxy verifies the certificate and forwards only its common name; remove the line";
                self.reject(&line.at, name, why);
            }
        }
        true
    }

    /// Whether the listener has a certificate.
    pub(super) fn is_tls(&mut self, listener: &Listener) -> bool {
        let settings = &listener.settings;
        let (certificate, key) = (settings.get("certfile"), settings.get("keyfile"));
        if let (Some(one), None) | (None, Some(one)) = (certificate, key) {
            self.reject(&one.at, "TLS", "it needs both certfile and keyfile: add the missing one");
        }
        let is_tls = certificate.is_some();
        let has_authority = AUTHORITIES.iter().any(|name| settings.get(name).is_some());
        if let Some((name, setting)) =
            client_cert_setting(listener).filter(|_| !is_tls || !has_authority)
        {
            let why = "it needs certfile, keyfile, and cafile or capath for this listener";
            self.reject(&setting.at, name, why);
        }
        for name in [&AUTHORITIES[..], &["crlfile"]].concat() {
            if let (Some(setting), false) = (settings.get(name), is_tls) {
                self.reject(&setting.at, name, "it needs certfile and keyfile for this listener");
            }
        }
        if let Some(setting) = settings.get("tls_version")
            && setting.text == "tlsv1.1"
        {
            self.warn(Some(&setting.at), "tls_version: the minimum is TLS 1.2");
        }
        is_tls
    }
}

/// The setting that makes the listener request client certificates.
fn client_cert_setting(listener: &Listener) -> Option<(&'static str, &Setting)> {
    let names = std::iter::once("require_certificate").chain(NAMED_BY_CERTIFICATE);
    let mut settings = names.filter_map(|name| Some((name, listener.settings.get(name)?)));
    settings.find(|(_, setting)| setting.text == "true")
}

/// A listener's TLS files. If it requests no client certificates, the CA files only complete the
/// server chain.
pub(super) fn listener_tls_files(listener: &Listener) -> Option<TlsPaths> {
    let settings = &listener.settings;
    let file = |name: &str| settings.text(name).map(PathBuf::from);
    let authorities: Vec<PathBuf> = AUTHORITIES.into_iter().filter_map(file).collect();
    let asks = client_cert_setting(listener).is_some();
    let mut trusted = authorities.clone().into_iter().filter(|_| asks);
    Some(TlsPaths {
        server_certificate: file("certfile")?,
        server_key: file("keyfile")?,
        client_ca: trusted.next(),
        client_ca_folder: trusted.next(),
        client_crl: file("crlfile").filter(|_| asks),
        client_revocation: Default::default(),
        ocsp_stapling: None,
        server_issuers: authorities,
        tls13_only: settings.text("tls_version") == Some("tlsv1.3"),
        client_dates_ignored: asks
            && settings.bool("disable_client_cert_date_checks") == Some(true),
        named_certificates: Vec::new(),
    })
}

/// Moves the TLS files from the listeners to the shared settings, if they are compatible.
pub(super) fn extract_shared_files(listeners: &mut [RawListener]) -> Option<RawTls> {
    let own: Vec<&TlsPaths> = listeners.iter().filter_map(|l| l.tls.as_ref()).collect();
    let first = own.first()?;
    let asking = own.iter().find(|files| files.client_ca.is_some()).unwrap_or(first);
    let trusts_same = |files: &&TlsPaths| {
        files.client_ca.is_none()
            || files.client_dates_ignored == asking.client_dates_ignored
                && (&files.client_ca, &files.client_ca_folder, &files.client_crl)
                    == (&asking.client_ca, &asking.client_ca_folder, &asking.client_crl)
    };
    let shows_same = |files: &&TlsPaths| {
        (&files.server_certificate, &files.server_key, files.tls13_only)
            == (&first.server_certificate, &first.server_key, first.tls13_only)
    };
    if !own.iter().all(|files| shows_same(files) && trusts_same(files)) {
        return None;
    }
    // Only the certificate's issuers are used, so extra files are harmless.
    let mut issuers: Vec<PathBuf> = Vec::new();
    for path in own.iter().flat_map(|files| &files.server_issuers) {
        if !issuers.contains(path) {
            issuers.push(path.clone());
        }
    }
    let shared = RawTls {
        server_certificate: Some(first.server_certificate.clone()),
        server_key: Some(first.server_key.clone()),
        client_ca: asking.client_ca.clone(),
        client_ca_folder: asking.client_ca_folder.clone(),
        client_crl: asking.client_crl.clone(),
        server_issuers: issuers,
        tls13_only: first.tls13_only,
        client_dates_ignored: asking.client_dates_ignored,
        ..RawTls::default()
    };
    listeners.iter_mut().for_each(|listener| listener.tls = None);
    Some(shared)
}
