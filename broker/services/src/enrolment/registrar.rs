//! Authenticates, authorises and rate limits enrolment requests. Pure.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_config::EnrolmentLimits;

use super::refusal::Refusal;
use super::tokens::Tokens;
use crate::network::network_of;
use crate::rate_limit::RateLimit;

/// The current wall-clock and monotonic time.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// Unix seconds, for the dates of tokens and certificates.
    pub unix: i64,
    /// Monotonic time, for rate limits.
    pub monotonic: Duration,
}

/// The requested EST operation. Spec: RFC 7030 section 4.2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// `simpleenroll`.
    Enrol,
    /// `simplereenroll`.
    Reenrol,
}

/// The client certificate of a connection, after its verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PresentedCert {
    /// No certificate was presented.
    Nothing,
    /// A valid certificate of a factory CA, with this name.
    Factory(Arc<str>),
    /// A valid certificate of the enrolment CA, with this name.
    Enrolled(Arc<str>),
    /// An invalid certificate. The text follows "the client certificate".
    Refused(String),
}

/// A device and its credentials.
pub struct Applicant<'a> {
    /// The source address.
    pub address: IpAddr,
    /// The token that it sends.
    pub token: Option<&'a [u8]>,
    /// The certificate that it presents.
    pub certificate: PresentedCert,
}

/// A device's verified credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grant {
    /// It has a token.
    Token {
        /// The token's line in the file.
        line: usize,
        /// The pattern of the names that the token allows.
        names: Arc<str>,
        /// The token's SHA-256, if it enrols only one device.
        single_use: Option<[u8; 32]>,
    },
    /// It has a factory certificate with this name.
    Factory(Arc<str>),
    /// It has a certificate of the enrolment CA with this name.
    Renewal(Arc<str>),
}

/// Authorises requests, and holds the rate limit state.
pub struct Registrar {
    names: Vec<String>,
    by_name: RateLimit<Arc<str>>,
    failures: RateLimit<IpAddr>,
    overall: RateLimit<()>,
}

impl Registrar {
    /// `names` are the patterns of the names that are issued; empty: all.
    #[must_use]
    pub fn new(names: Vec<String>, limits: &EnrolmentLimits) -> Self {
        let limit = limits.failures_per_address_per_minute;
        Self {
            names,
            by_name: RateLimit::new(limits.per_name_per_hour, Duration::from_hours(1)),
            failures: RateLimit::new(limit, Duration::from_mins(1)),
            overall: RateLimit::new(limits.per_second, Duration::from_secs(1)),
        }
    }

    /// Checks the credentials. A valid certificate takes priority over a token and bypasses the
    /// address limit, so devices behind one gateway can renew while another misbehaves.
    ///
    /// # Errors
    /// The credentials are missing or wrong, or the address has sent too many wrong tokens.
    pub fn authenticate(
        &mut self,
        operation: Operation,
        requester: Applicant<'_>,
        tokens: &Tokens,
        now: Now,
    ) -> Result<Grant, Refusal> {
        let token = requester.token.filter(|_| operation == Operation::Enrol);
        let token = match (requester.certificate, operation, token) {
            (PresentedCert::Enrolled(name), ..) => return Ok(Grant::Renewal(name)),
            (PresentedCert::Factory(name), Operation::Enrol, _) => return Ok(Grant::Factory(name)),
            (_, _, Some(token)) => token,
            (PresentedCert::Refused(reason), ..) => return Err(Refusal::Certificate(reason)),
            (_, Operation::Reenrol, None) => return Err(Refusal::NotEnrolled),
            (_, Operation::Enrol, None) => return Err(Refusal::NoCredentials),
        };
        let network = network_of(requester.address);
        if let Some(wait) = self.failures.wait_time(&network, now.monotonic) {
            return Err(Refusal::AddressLimit(wait));
        }
        let Some(token) = tokens.find(token) else {
            self.failures.record_event(network, now.monotonic);
            return Err(Refusal::UnknownToken);
        };
        if token.expires_at.is_some_and(|end| now.unix >= end) {
            return Err(Refusal::ExpiredToken);
        }
        let names = Arc::clone(&token.names);
        Ok(Grant::Token { line: token.line, names, single_use: token.single_use })
    }

    /// Allows one certificate for `name`, and counts it. A refused request uses up no allowance.
    ///
    /// # Errors
    /// The device may not have this name, or must wait.
    pub fn authorize_name(
        &mut self,
        grant: &Grant,
        name: &Arc<str>,
        now: Now,
    ) -> Result<(), Refusal> {
        match grant {
            Grant::Token { names, .. } if !matches(names, name) => {
                return Err(Refusal::NotTokenName(Arc::clone(names)));
            }
            Grant::Factory(own) | Grant::Renewal(own) if own != name => {
                return Err(Refusal::NotOwnName(Arc::clone(own)));
            }
            _ => {}
        }
        if !self.names.is_empty() && !self.names.iter().any(|pattern| matches(pattern, name)) {
            return Err(Refusal::NameNotAllowed);
        }
        if let Some(wait) = self.by_name.wait_time(name, now.monotonic) {
            return Err(Refusal::NameLimit(wait));
        }
        if let Some(wait) = self.overall.wait_time(&(), now.monotonic) {
            return Err(Refusal::Busy(wait));
        }
        self.by_name.record_event(Arc::clone(name), now.monotonic);
        self.overall.record_event((), now.monotonic);
        Ok(())
    }

    /// The number of names and addresses tracked for rate limits; at most 100,000 of each.
    #[must_use]
    pub fn tracked_count(&self) -> usize {
        self.by_name.key_count() + self.failures.key_count()
    }
}

/// Whether the whole name matches a pattern in which `*` is a wildcard.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == name };
    let (middle, end) = tail.rsplit_once('*').unwrap_or(("", tail));
    let Some(rest) = name.strip_prefix(head).and_then(|rest| rest.strip_suffix(end)) else {
        return false;
    };
    let mut parts = middle.split('*');
    parts.try_fold(rest, |rest, part| rest.split_once(part).map(|(_, after)| after)).is_some()
}
