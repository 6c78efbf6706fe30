//! TLS session tickets that are valid on every broker of a cluster and across restarts.
//!
//! Resumption avoids both signatures and the transfer of both chains. The client's chain is still
//! reverified against the current trust settings. An invalid ticket is ignored, so the client falls
//! back to a full handshake and can present a newer certificate.

mod handshake;
mod seal;
mod session;

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ring::rand::SystemRandom;
use rustls::server::ProducesTickets;
use rustls::server::danger::ClientCertVerifier;
use zeroize::Zeroizing;

pub(super) use self::handshake::{Handshake, Recording};
pub(super) use self::seal::KeyShare;
use self::seal::{LIFETIME, SHARED, open, seal};
use self::session::Chain;
use super::context::TlsContext;
use super::error::TlsError;

/// The first byte of a ticket that only this process can decrypt.
const LOCAL: u8 = 0;

/// Maximum chains in a ticket. A second one comes from a ticket that rustls did not resume.
const CHAINS_MAX: usize = 2;

/// How long tickets outlive the server's key, in seconds.
const REPLACED_KEY_LIFETIME: i64 = 24 * 3_600;

/// The ticket keys for one set of TLS files.
pub(super) struct TicketKeys {
    shares: ArcSwap<Shares>,
    /// A random in-memory key, rotated every six hours.
    local: Arc<dyn ProducesTickets>,
    tls_context: TlsContext,
}

struct Shares {
    current: KeyShare,
    /// The previous server key's share, and its expiry in Unix seconds.
    replaced: Option<(KeyShare, i64)>,
}

impl TicketKeys {
    pub(super) fn new(current: KeyShare, tls_context: TlsContext) -> Result<Self, TlsError> {
        let local = rustls::crypto::ring::Ticketer::new();
        let local = local.map_err(|error| TlsError::Tickets { reason: error.to_string() })?;
        let shares = ArcSwap::from_pointee(Shares { current, replaced: None });
        Ok(Self { shares, local, tls_context })
    }

    /// Encrypts new tickets with this key share.
    pub(super) fn set_key_share(&self, current: &KeyShare) {
        let before = self.shares.load().current.clone();
        if before != *current {
            let until = self.tls_context.now().saturating_add(REPLACED_KEY_LIFETIME);
            let shares = Shares { current: current.clone(), replaced: Some((before, until)) };
            self.shares.store(Arc::new(shares));
        }
    }

    fn seal(&self, plain: &[u8], may_share: bool) -> Option<Vec<u8>> {
        let Some(secret) = self.tls_context.cluster_secret().filter(|_| may_share) else {
            return Some([&[LOCAL][..], &self.local.encrypt(plain)?].concat());
        };
        let salt = ring::rand::generate(&SystemRandom::new()).ok()?.expose();
        seal(secret, &self.shares.load().current, self.tls_context.now(), salt, plain)
    }

    fn open(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        match ticket.split_first()? {
            (&LOCAL, rest) => self.local.decrypt(rest),
            (&SHARED, _) => {
                let (secret, now) = (self.tls_context.cluster_secret()?, self.tls_context.now());
                let shares = self.shares.load();
                open(secret, &shares.current, now, ticket).or_else(|| {
                    let (share, _) = shares.replaced.as_ref().filter(|(_, until)| now <= *until)?;
                    open(secret, share, now, ticket)
                })
            }
            _ => None,
        }
    }
}

/// The only kind of server that accepts a ticket: a session without a certificate request must not
/// resume on a server that makes one. The discriminants are stored in tickets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    AsksNobody = 0,
    AsksOptionally = 1,
    Requires = 2,
    Admin = 3,
}

/// Issues and validates the tickets of one connection.
#[derive(Clone)]
pub(super) struct Ticketer {
    pub(super) keys: Arc<TicketKeys>,
    pub(super) audience: Audience,
    /// The verifier used for full handshakes.
    pub(super) verifier: Option<Arc<dyn ClientCertVerifier>>,
    pub(super) handshake: Arc<Handshake>,
}

impl fmt::Debug for Ticketer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticketer").field("audience", &self.audience).finish_non_exhaustive()
    }
}

impl Ticketer {
    /// Whether a full handshake would now accept each of a ticket's chains, or their absence.
    fn accepts_chains(&self, chains: &[Chain]) -> bool {
        let Some(verifier) = &self.verifier else { return chains.is_empty() };
        let now = self.keys.tls_context.clock.current_time();
        let is_valid = |chain: &Chain| {
            !self.keys.tls_context.revoked.snapshot().is_chain_revoked(chain)
                && chain.split_first().zip(now).is_some_and(|((leaf, sent), now)| {
                    verifier.verify_client_cert(leaf, sent, now).is_ok()
                })
        };
        chains.iter().all(is_valid) && !(chains.is_empty() && verifier.client_auth_mandatory())
    }
}

impl ProducesTickets for Ticketer {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        LIFETIME
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        // A TLS 1.2 ticket can decrypt its whole recorded session. A stand-alone broker keeps its
        // data and key on one disk, often for years, so such tickets use the in-memory key.
        let may_share = self.handshake.is_tls13() || !self.keys.tls_context.is_standalone;
        let chains = Some(self.handshake.chains()).filter(|all| all.len() <= CHAINS_MAX)?;
        // With spare capacity, so that no reallocation leaves a copy of the secret behind.
        let copies: usize = chains.iter().flatten().map(|der| der.len() + 16).sum();
        let mut plain = Zeroizing::new(Vec::with_capacity(session.len() + copies + 16));
        plain.push(self.audience as u8);
        session::write(session, &chains, &mut plain);
        self.keys.seal(&plain, may_share && self.audience != Audience::Admin)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        if self.audience == Audience::Admin && ticket.first() != Some(&LOCAL) {
            return None;
        }
        let plain = Zeroizing::new(self.keys.open(ticket)?);
        let (session, chains) = session::read(plain.strip_prefix(&[self.audience as u8])?)?;
        self.accepts_chains(&chains).then(|| {
            chains.into_iter().for_each(|chain| self.handshake.record_chain(chain));
            session.to_vec()
        })
    }
}

/// Issues no tickets, and accepts none.
#[derive(Debug)]
pub(super) struct NoTickets;

impl ProducesTickets for NoTickets {
    fn enabled(&self) -> bool {
        false
    }

    fn lifetime(&self) -> u32 {
        0
    }

    fn encrypt(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn decrypt(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }
}
