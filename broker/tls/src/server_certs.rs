//! Loads and reloads the server certificates of a set of listeners. IO: files only.
//!
//! Each loads independently, so a bad one blocks neither the others nor new trust anchors.

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use broker_admin_api::ServedCertificate;
use broker_certificates::certified_key;
use broker_certificates::chain::{add_intermediates, drops_intermediate};
use broker_certificates::hosts::{dns_names, lost_names, matches_name};
use broker_certificates::pem::{certificates, find_malformed, private_key};
use broker_config::{NamedCertificate, TlsPaths};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

use super::ca_bundle::CaBundle;
use super::chain_reload_check::ChainValidity;
use super::context::TlsContext;
use super::error::TlsError;
use super::files::read;
use super::load::served_certificate;
use super::revocation_checks::RevocationChecker;
use super::sni::{Chains, Resolver};
use super::tickets::{KeyShare, TicketKeys};
use broker_process::logging::ErrorChain;

/// A loaded chain and its key.
pub(super) struct Pair {
    pub(super) certified: Arc<CertifiedKey>,
    /// The chain without intermediates added from other files.
    in_file: Vec<CertificateDer<'static>>,
    served: ServedCertificate,
    validity: ChainValidity,
    share: KeyShare,
    /// The SNI names that it is served for; empty for the main certificate.
    names: Vec<String>,
    /// A part of its file can't be read.
    is_damaged: bool,
}

/// The active server certificates of one [`TlsPaths`].
pub(super) struct ServerCerts {
    main: Pair,
    /// In the order of the configuration. `None`: its files were never usable.
    named: Vec<Option<Pair>>,
    /// Each rejected chain and the chain it would replace. It may become acceptable later.
    refused: Vec<(ChainValidity, ChainValidity)>,
    chains: Arc<ArcSwap<Chains>>,
    pub(super) tickets: Arc<TicketKeys>,
    pub(super) tls_context: TlsContext,
    /// The staples of these certificates, and the revocation checks of their listeners.
    pub(super) checker: Arc<RevocationChecker>,
}

impl ServerCerts {
    /// Loads the certificates; invalid dates and key usages only cause a warning. A cluster member
    /// can start without a named certificate, whose Secret may come later; that error is returned
    /// too.
    ///
    /// # Errors
    /// A file can't be read, or a certificate and its key don't belong together.
    pub(super) fn load(
        files: &TlsPaths,
        scope: String,
        tls_context: &TlsContext,
    ) -> Result<(Self, Option<TlsError>), TlsError> {
        let reading = Loader::new(files, tls_context.now());
        let main = reading.load_pair(&files.server_certificate, &files.server_key, None)?;
        reading.warn(&files.server_certificate, &main);
        let (mut named, mut first_error) = (Vec::new(), None);
        for entry in &files.named_certificates {
            match reading.load_named(entry, None, tls_context.is_standalone) {
                Ok(pair) => {
                    reading.warn(&entry.certificate, &pair);
                    named.push(Some(pair));
                }
                Err(error) if tls_context.is_standalone => return Err(error),
                Err(error) => {
                    first_error.get_or_insert(error);
                    named.push(None);
                }
            }
        }
        let this = Self {
            chains: Arc::new(ArcSwap::from_pointee(chains(&main, &named))),
            tickets: Arc::new(TicketKeys::new(main.share.clone(), tls_context.clone())?),
            main,
            named,
            refused: Vec::new(),
            tls_context: tls_context.clone(),
            checker: RevocationChecker::of_files(scope, files),
        };
        this.start_stapling(&reading.issuers);
        this.track_expiry(files);
        Ok((this, first_error))
    }

    /// Reloads all certificates and serves the acceptable ones.
    ///
    /// # Errors
    /// The first rejected certificate. Its predecessor stays active.
    pub(super) fn reload(&mut self, files: &TlsPaths) -> Result<(), TlsError> {
        let mut reading = Loader::new(files, self.tls_context.now());
        let (path, old) = (&files.server_certificate, Some(&self.main));
        let new = reading.load_pair(path, &files.server_key, old);
        let new = new.map(|new| reading.flag_missing_intermediate(new, old));
        let new = new.and_then(|new| reading.check_replacement(path, new, old));
        let mut outcome = new.map(|new| self.main = new);
        for (entry, slot) in files.named_certificates.iter().zip(&mut self.named) {
            let new = reading.load_named(entry, slot.as_ref(), self.tls_context.is_standalone);
            let new = new
                .and_then(|new| reading.check_replacement(&entry.certificate, new, slot.as_ref()));
            outcome = outcome.and(new.map(|new| *slot = Some(new)));
        }
        self.start_stapling(&reading.issuers);
        self.track_expiry(files);
        self.refused = reading.refused;
        self.tickets.set_key_share(&self.main.share);
        self.chains.store(Arc::new(chains(&self.main, &self.named)));
        outcome
    }

    fn track_expiry(&self, files: &TlsPaths) {
        let expiry = &self.tls_context.expiry;
        expiry.track(&files.server_certificate, &self.main.in_file);
        for (entry, pair) in files.named_certificates.iter().zip(&self.named) {
            if let Some(pair) = pair {
                expiry.track(&entry.certificate, &pair.in_file);
            }
        }
    }

    /// Starts OCSP stapling for the active certificates, if configured.
    fn start_stapling(&self, issuers: &[CertificateDer<'static>]) {
        let Some(stapler) = &self.checker.stapler else { return };
        let pairs = std::iter::once(&self.main).chain(self.named.iter().flatten());
        stapler.set_certificates(
            &pairs.map(|pair| Arc::clone(&pair.certified)).collect::<Vec<_>>(),
            issuers,
        );
    }

    /// Whether a previously rejected certificate is now acceptable.
    pub(super) fn is_rejected_now_valid(&self) -> bool {
        self.refused.iter().any(|(new, old)| new.should_replace(old, self.tls_context.now()))
    }

    /// The main certificate.
    pub(super) const fn served(&self) -> &ServedCertificate {
        &self.main.served
    }

    /// Returns a certificate resolver that reflects every reload.
    pub(super) fn resolver(&self, uses_sni: bool) -> Arc<Resolver> {
        let (stapler, clock) = (self.checker.stapler.clone(), Arc::clone(&self.tls_context.clock));
        Arc::new(Resolver { chains: Arc::clone(&self.chains), uses_sni, stapler, clock })
    }
}

fn chains(main: &Pair, named: &[Option<Pair>]) -> Chains {
    let named = named.iter().flatten().map(|pair| (&pair.names[..], &pair.certified));
    Chains::new(Arc::clone(&main.certified), named)
}

/// The state of one certificate load.
pub(super) struct Loader {
    /// Intermediates that a certificate file may omit.
    issuers: Vec<CertificateDer<'static>>,
    now: i64,
    refused: Vec<(ChainValidity, ChainValidity)>,
}

impl Loader {
    pub(super) fn new(files: &TlsPaths, now: i64) -> Self {
        let mut issuers = CaBundle::default();
        for path in &files.server_issuers {
            if let Err(error) = issuers.add(path) {
                let error = ErrorChain(&error).to_string();
                tracing::warn!(error, "cannot use an issuer file to complete a listener's chain");
            }
        }
        Self { issuers: issuers.certificates, now, refused: Vec::new() }
    }

    /// Reads a chain and its key, to replace `old`.
    pub(super) fn load_pair(
        &self,
        certificate: &Path,
        key: &Path,
        old: Option<&Pair>,
    ) -> Result<Pair, TlsError> {
        let text = read(certificate)?;
        let mut chain = certificates(certificate, &text)?;
        let key_der = private_key(key, &read(key)?)?;
        let in_file = chain.clone();
        add_intermediates(&mut chain, &self.issuers, self.now);
        let in_use = old.map_or(&[][..], |old| &old.certified.cert[..]);
        let (validity, share) = (ChainValidity::of_server(&chain, in_use), KeyShare::of(&key_der));
        let damage = find_malformed(&text);
        let is_damaged = damage.is_some();
        let validity =
            validity.with_partial_defect(damage.filter(|_| old.is_some_and(|old| !old.is_damaged)));
        let certified = certified_key(chain, key_der).map_err(|fault| TlsError::Pair {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            reason: fault.to_string(),
        })?;
        let served = served_certificate(certificate, &certified.cert[0])?;
        Ok(Pair {
            certified: Arc::new(certified),
            in_file,
            served,
            validity,
            share,
            names: Vec::new(),
            is_damaged,
        })
    }

    /// Marks `new` as defective if it has no intermediate although `old` has one.
    fn flag_missing_intermediate(&self, new: Pair, old: Option<&Pair>) -> Pair {
        let Some(old) = old else { return new };
        let flaw = drops_intermediate(&new.certified.cert, &old.certified.cert, &self.issuers);
        Pair { validity: new.validity.with_partial_defect(flaw), ..new }
    }

    /// A cluster member accepts a change of issuer or names. The operator has checked the names
    /// against the spec, and writes the file before it restarts the brokers with the new names.
    fn load_named(
        &self,
        entry: &NamedCertificate,
        old: Option<&Pair>,
        is_alone: bool,
    ) -> Result<Pair, TlsError> {
        let mut pair = self.load_pair(&entry.certificate, &entry.key, old)?;
        let own = dns_names(&pair.certified.cert[0]);
        if let Some(old) = old.filter(|_| is_alone) {
            let before = dns_names(&old.certified.cert[0]);
            let mut names = entry.server_names.iter();
            let lost = names.find(|name| matches_name(&before, name) && !matches_name(&own, name));
            pair.validity = pair.validity.with_partial_defect(lost.map(|name| {
                format!(
                    "is not valid for {name}: issue one with that name, or remove the name from \
                     server_names and restart the broker"
                )
            }));
            pair = self.flag_missing_intermediate(pair, Some(old));
        }
        for name in entry.server_names.iter().filter(|name| !name.is_empty()) {
            if !matches_name(&own, name) {
                let file = entry.certificate.display();
                tracing::warn!(%file, name, "a certificate is served for a name that it does not cover");
            }
        }
        let names = if entry.server_names.is_empty() { own } else { entry.server_names.clone() };
        if names.is_empty() {
            let reason = "has no DNS name: list its hostnames in server_names".to_owned();
            return Err(TlsError::Unfit { path: entry.certificate.clone(), reason });
        }
        Ok(Pair { names, ..pair })
    }

    /// Returns `new` if it may replace `old`.
    fn check_replacement(
        &mut self,
        path: &Path,
        new: Pair,
        old: Option<&Pair>,
    ) -> Result<Pair, TlsError> {
        if let Some(old) = old
            && let Err(error) = new.validity.check_replacement(path, &old.validity, self.now)
        {
            self.refused.push((new.validity, old.validity.clone()));
            return Err(error);
        }
        self.warn(path, &new);
        let lost = old.map(|old| lost_names(&old.certified.cert[0], &new.certified.cert[0]));
        if let Some(lost) = lost.filter(|lost| !lost.is_empty()) {
            tracing::warn!(
                file = %path.display(),
                names = lost.join(", "),
                "a listener's new certificate lacks names of the previous one: clients that use \
                 them will reject it"
            );
        }
        Ok(new)
    }

    fn warn(&self, path: &Path, taken: &Pair) {
        if let Some(reason) = taken.validity.invalid_reason(self.now) {
            let file = path.display();
            tracing::warn!(%file, "clients will reject a listener's certificate, which {reason}");
        }
    }
}
