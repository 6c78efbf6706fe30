//! TLS session tickets that are valid on every broker of a cluster and across restarts.
//!
//! Resumption avoids both signatures and the transfer of both chains. The client's chain is still
//! reverified against the current trust settings. An invalid ticket is ignored, so the client falls
//! back to a full handshake and can present a newer certificate.

mod seal;
mod session;

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ring::rand::SystemRandom;
use rustls::ProtocolVersion;
use rustls::server::ProducesTickets;
use rustls::server::danger::ClientCertVerifier;
use zeroize::Zeroizing;

pub(super) use self::seal::KeyShare;
use self::seal::{LIFETIME, SHARED, open, seal};
use self::session::Session;
use super::context::TlsContext;
use super::error::TlsError;

/// The first byte of a ticket that only this process can decrypt.
const LOCAL: u8 = 0;

/// How long tickets outlive the server's key, in seconds.
const REPLACED_KEY_LIFETIME: i64 = 24 * 3_600;

/// The ticket keys for one set of TLS files.
pub(super) struct TicketKeys {
    shares: ArcSwap<Shares>,
    /// A random in-memory key, rotated every six hours.
    local: Arc<dyn ProducesTickets>,
    surroundings: TlsContext,
}

struct Shares {
    current: KeyShare,
    /// The previous server key's share, and its expiry in Unix seconds.
    replaced: Option<(KeyShare, i64)>,
}

impl TicketKeys {
    pub(super) fn new(current: KeyShare, surroundings: TlsContext) -> Result<Self, TlsError> {
        let local = rustls::crypto::ring::Ticketer::new();
        let local = local.map_err(|error| TlsError::Tickets { reason: error.to_string() })?;
        let shares = ArcSwap::from_pointee(Shares { current, replaced: None });
        Ok(Self { shares, local, surroundings })
    }

    /// Encrypts new tickets with this key share.
    pub(super) fn follow(&self, current: &KeyShare) {
        let before = self.shares.load().current.clone();
        if before != *current {
            let until = self.surroundings.now().saturating_add(REPLACED_KEY_LIFETIME);
            let shares = Shares { current: current.clone(), replaced: Some((before, until)) };
            self.shares.store(Arc::new(shares));
        }
    }

    fn seal(&self, plain: &[u8], may_share: bool) -> Option<Vec<u8>> {
        let Some(secret) = self.surroundings.cluster_secret().filter(|_| may_share) else {
            return Some([&[LOCAL][..], &self.local.encrypt(plain)?].concat());
        };
        let salt = ring::rand::generate(&SystemRandom::new()).ok()?.expose();
        seal(secret, &self.shares.load().current, self.surroundings.now(), salt, plain)
    }

    fn open(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        match ticket.split_first()? {
            (&LOCAL, rest) => self.local.decrypt(rest),
            (&SHARED, _) => {
                let (secret, now) = (self.surroundings.cluster_secret()?, self.surroundings.now());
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

/// Issues and validates the tickets of one configuration.
pub(super) struct Ticketer {
    pub(super) keys: Arc<TicketKeys>,
    pub(super) audience: Audience,
    /// The verifier used for full handshakes.
    pub(super) verifier: Option<Arc<dyn ClientCertVerifier>>,
}

impl fmt::Debug for Ticketer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticketer").field("audience", &self.audience).finish_non_exhaustive()
    }
}

impl Ticketer {
    /// Whether a full handshake would now accept the session's certificate, or its absence.
    fn admits(&self, session: &Session<'_>) -> bool {
        let Some(verifier) = &self.verifier else { return session.chain.is_empty() };
        let Some((leaf, sent)) = session.chain.split_first() else {
            return !verifier.client_auth_mandatory();
        };
        let now = self.keys.surroundings.clock.current_time();
        !self.keys.surroundings.revoked.listed().refuses(&session.chain)
            && now.is_some_and(|now| verifier.verify_client_cert(leaf, sent, now).is_ok())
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
        let is_tls13 = Session::read(session)?.version == ProtocolVersion::TLSv1_3;
        let may_share = is_tls13 || !self.keys.surroundings.is_alone;
        let plain = Zeroizing::new([&[self.audience as u8][..], session].concat());
        self.keys.seal(&plain, may_share && self.audience != Audience::Admin)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        if self.audience == Audience::Admin && ticket.first() != Some(&LOCAL) {
            return None;
        }
        let plain = Zeroizing::new(self.keys.open(ticket)?);
        let session = plain.strip_prefix(&[self.audience as u8])?;
        self.admits(&Session::read(session)?).then(|| session.to_vec())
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
