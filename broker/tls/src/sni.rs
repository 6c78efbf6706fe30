//! Selects the server certificate by SNI. Pure.
//!
//! MQTT listeners and the admin API obtain all their certificates here.

use std::collections::HashMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use broker_certificates::hosts::wildcard_of;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::client_hello::record_server_key;
use super::clock::TlsClock;
use super::ocsp::Stapler;

/// The chains of one set of files.
#[derive(Debug)]
pub(super) struct Chains {
    /// The default, for a name that is not in `by_name`.
    main: Arc<CertifiedKey>,
    /// Keyed by lower-case name; a wildcard is written `*.example.com`, and no SNI is empty.
    by_name: HashMap<String, Arc<CertifiedKey>>,
}

impl Chains {
    /// If two chains share a name, the first is served.
    pub(super) fn new<'a>(
        main: Arc<CertifiedKey>,
        named: impl Iterator<Item = (&'a [String], &'a Arc<CertifiedKey>)>,
    ) -> Self {
        let mut by_name = HashMap::new();
        for (names, chain) in named {
            for name in names {
                by_name.entry(name.clone()).or_insert_with(|| Arc::clone(chain));
            }
        }
        Self { main, by_name }
    }

    /// An exact name wins over a wildcard. rustls gives the name in lower case.
    fn choose(&self, name: Option<&str>) -> &Arc<CertifiedKey> {
        let named = name.filter(|_| !self.by_name.is_empty()).and_then(|name| {
            let name = name.strip_suffix('.').unwrap_or(name);
            self.by_name.get(name).or_else(|| self.by_name.get(&wildcard_of(name)?))
        });
        named.unwrap_or(&self.main)
    }
}

/// Selects one of the currently active chains for each handshake.
#[derive(Debug)]
pub(super) struct Resolver {
    pub(super) chains: Arc<ArcSwap<Chains>>,
    /// `false` for the admin API, which ignores SNI and serves the main chain.
    pub(super) uses_sni: bool,
    /// `None`: no OCSP response is stapled.
    pub(super) stapler: Option<Arc<Stapler>>,
    /// Determines staple expiry.
    pub(super) clock: Arc<dyn TlsClock>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = self.uses_sni.then(|| hello.server_name().unwrap_or_default());
        let chain = Arc::clone(self.chains.load().choose(name));
        record_server_key(chain.key.algorithm());
        Some(match &self.stapler {
            None => chain,
            Some(stapler) => stapler.staple(chain, self.clock.unix()),
        })
    }
}
