//! Who may ask for which name, and how often. Pure.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_config::EnrolmentLimits;

use super::refusal::Refusal;
use super::tokens::Tokens;
use crate::network::network_of;
use crate::rate_limit::RateLimit;

/// A moment on both clocks.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// Unix seconds, for the dates of tokens and certificates.
    pub unix: i64,
    /// The time since any fixed moment, for the limits. It never goes back.
    pub steady: Duration,
}

/// What a device asks for. Spec: RFC 7030 section 4.2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// `simpleenroll`.
    Enrol,
    /// `simplereenroll`.
    Reenrol,
}

/// The client certificate of a connection, after its verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shown {
    /// There is none.
    Nothing,
    /// A valid certificate of a factory CA, with this name.
    Factory(Arc<str>),
    /// A valid certificate of the enrolment CA, with this name.
    Enrolled(Arc<str>),
    /// Any other one, with the reason in words that follow "the client certificate".
    Refused(String),
}

/// A device and its credentials.
pub struct Applicant<'a> {
    /// Where it connects from.
    pub address: IpAddr,
    /// The token that it sends.
    pub token: Option<&'a [u8]>,
    /// The certificate that it shows.
    pub certificate: Shown,
}

/// What a device has proved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grant {
    /// It has a token.
    Token {
        /// The token's line in the file.
        line: usize,
        /// The pattern of the names that the token may ask for.
        names: Arc<str>,
        /// The token's SHA-256, if it enrols only one device.
        single_use: Option<[u8; 32]>,
    },
    /// It has a factory certificate with this name.
    Factory(Arc<str>),
    /// It has a certificate of the enrolment CA with this name.
    Renewal(Arc<str>),
}

/// Decides on requests, and remembers what the limits need.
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

    /// Checks the credentials. A valid certificate comes before a token, and no limit of its address
    /// holds it up: devices behind one gateway must be able to renew while one of them misbehaves.
    ///
    /// # Errors
    /// The credentials are missing or wrong, or the address has sent too many wrong tokens.
    pub fn authenticate(
        &mut self,
        operation: Operation,
        applicant: Applicant<'_>,
        tokens: &Tokens,
        now: Now,
    ) -> Result<Grant, Refusal> {
        let token = applicant.token.filter(|_| operation == Operation::Enrol);
        let token = match (applicant.certificate, operation, token) {
            (Shown::Enrolled(name), ..) => return Ok(Grant::Renewal(name)),
            (Shown::Factory(name), Operation::Enrol, _) => return Ok(Grant::Factory(name)),
            (_, _, Some(token)) => token,
            (Shown::Refused(reason), ..) => return Err(Refusal::Certificate(reason)),
            (_, Operation::Reenrol, None) => return Err(Refusal::NotEnrolled),
            (_, Operation::Enrol, None) => return Err(Refusal::NoCredentials),
        };
        let network = network_of(applicant.address);
        if let Some(wait) = self.failures.wait(&network, now.steady) {
            return Err(Refusal::AddressLimit(wait));
        }
        let Some(token) = tokens.find(token) else {
            self.failures.count(network, now.steady);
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
    pub fn allow(&mut self, grant: &Grant, name: &Arc<str>, now: Now) -> Result<(), Refusal> {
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
        if let Some(wait) = self.by_name.wait(name, now.steady) {
            return Err(Refusal::NameLimit(wait));
        }
        if let Some(wait) = self.overall.wait(&(), now.steady) {
            return Err(Refusal::Busy(wait));
        }
        self.by_name.count(Arc::clone(name), now.steady);
        self.overall.count((), now.steady);
        Ok(())
    }

    /// How many names and addresses the limits remember; at most 100,000 of each.
    #[must_use]
    pub fn remembered(&self) -> usize {
        self.by_name.keys() + self.failures.keys()
    }
}

/// Whether the whole name fits a pattern in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == name };
    let (middle, end) = tail.rsplit_once('*').unwrap_or(("", tail));
    let Some(rest) = name.strip_prefix(head).and_then(|rest| rest.strip_suffix(end)) else {
        return false;
    };
    let mut parts = middle.split('*');
    parts.try_fold(rest, |rest, part| rest.split_once(part).map(|(_, after)| after)).is_some()
}
