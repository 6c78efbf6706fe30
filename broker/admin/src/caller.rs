//! Determines the identity and role of an admin API caller. Pure.

use std::net::IpAddr;

use broker_admin_api::{AdminRole, OPERATOR_COMMON_NAME, Reason, names_other_cluster};
use broker_certificates::name;
use broker_policy::{Policy, RecordKey};
use broker_records::{Actor, Via};
use rustls::pki_types::CertificateDer;
use x509_parser::x509::AttributeTypeAndValue;

use super::console_login::{Basis, Source};
use super::role_binding::Binding;
use super::token::Token;
use broker_tls::{common_name, subject_name};

/// Name prefix of callers that authenticate with a token.
pub(super) const TOKEN_PREFIX: &str = "token:";

/// An authenticated caller.
#[derive(Debug, Clone)]
pub(super) struct Caller {
    pub(super) name: String,
    pub(super) role: AdminRole,
    pub(super) address: Option<IpAddr>,
    pub(super) basis: Basis,
}

impl Caller {
    pub(super) fn actor(&self) -> Actor {
        Actor { address: self.address, ..Actor::new(Via::AdminApi, &*self.name) }
    }

    /// Whether a client certificate or `admin.sock` authenticated this request.
    pub(super) fn is_authenticated_by_connection(&self) -> bool {
        self.basis.source == Source::Connection && self.basis.session.is_none()
    }

    /// Whether it has the operator's own certificate.
    pub(super) fn is_operator(&self) -> bool {
        self.name == OPERATOR_COMMON_NAME && self.basis.session.is_none()
    }
}

/// The reason a request is denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial {
    #[error(
        "log in to the console, present a client certificate from the cluster's admin intermediate \
         CA (Secret <cluster>-admin), or send `Authorization: Bearer TOKEN`"
    )]
    NoProof,
    #[error("the token is invalid or revoked, or this broker has not caught up with its cluster")]
    WrongToken,
    #[error("the link is invalid, used or expired, or its issuing broker is down: get a new one")]
    WrongLink,
    #[error("incorrect username or password")]
    WrongPassword,
    #[error("too many logins have failed: wait a minute, or use a link or a token")]
    TooManyFailures,
    #[error("the session has ended: log in again")]
    SessionEnded,
    #[error("cross-origin request rejected: use the console's own page")]
    ForeignPage,
    #[error("logins and cookie-authenticated changes require the header `X-Dunlin-Console: 1`")]
    NoConsoleHeader,
    #[error("the {0} has expired: get a new one")]
    Expired(&'static str),
    #[error("the certificate is for another cluster")]
    OtherCluster,
    #[error(
        "the certificate specifies an unknown role: use the OU dunlin:viewer, dunlin:operator or \
         dunlin:administrator"
    )]
    UnknownRole,
    #[error("a role binding denies access to this name: ask an administrator")]
    LockedOut,
    #[error("this needs the role {needed}, and you have the role {held}")]
    TooLow { held: AdminRole, needed: AdminRole },
}

impl Denial {
    pub(super) const fn reason(self) -> Reason {
        match self {
            Self::NoProof
            | Self::WrongToken
            | Self::WrongLink
            | Self::WrongPassword
            | Self::SessionEnded
            | Self::Expired(_)
            | Self::OtherCluster => Reason::Unauthenticated,
            Self::UnknownRole
            | Self::LockedOut
            | Self::ForeignPage
            | Self::NoConsoleHeader
            | Self::TooLow { .. } => Reason::Forbidden,
            Self::TooManyFailures => Reason::Overloaded,
        }
    }
}

/// A request's claimed name and authenticated role.
#[derive(Debug)]
pub(super) struct AuthResult {
    /// Empty unless it comes from a certificate or record: other text could be a secret.
    pub(super) name: String,
    pub(super) role: Result<AdminRole, Denial>,
    pub(super) basis: Basis,
}

impl AuthResult {
    pub(super) fn unnamed_denial(denial: Denial) -> Self {
        Self { name: String::new(), role: Err(denial), basis: Basis::default() }
    }

    /// Authenticates an `Authorization` header. `now` is in Unix seconds.
    pub(super) fn from_header(header: Option<&str>, policy: &Policy, now: i64) -> Self {
        match header.and_then(|header| header.split_once(' ')) {
            Some((scheme, text)) if scheme.eq_ignore_ascii_case("bearer") => {
                Self::from_token(text.trim(), policy, now)
            }
            _ => Self::unnamed_denial(Denial::NoProof),
        }
    }

    /// Authenticates a token. `now` is in Unix seconds.
    pub(super) fn from_token(text: &str, policy: &Policy, now: i64) -> Self {
        let Some(token) = Token::parse_name(text).and_then(|name| policy.get::<Token>(name)) else {
            return Self::unnamed_denial(Denial::WrongToken);
        };
        let role = match token.matches(text) {
            false => Err(Denial::WrongToken),
            true if now >= token.summary.expires_at => Err(Denial::Expired("token")),
            true => Ok(token.summary.role),
        };
        let basis = Basis::new(Source::Token(token.fingerprint()), token.summary.expires_at);
        Self { name: format!("{TOKEN_PREFIX}{}", token.summary.name), role, basis }
    }

    /// The authenticated role, if it includes `needed`.
    pub(super) fn require_role(&self, needed: AdminRole) -> Result<AdminRole, Denial> {
        let held = self.role?;
        if held >= needed { Ok(held) } else { Err(Denial::TooLow { held, needed }) }
    }
}

/// Fields of a client certificate whose chain TLS has verified.
#[derive(Debug)]
pub(super) struct Certificate {
    name: String,
    role: Result<AdminRole, Denial>,
    /// Unix seconds.
    not_after: i64,
}

impl Certificate {
    /// `None` if it can't be parsed.
    pub(super) fn read(der: &CertificateDer<'_>, cluster_id: &str) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let subject = parsed.subject();
        // A malformed string must not hide a role.
        let text = |part: &AttributeTypeAndValue<'_>| match name::text(part) {
            Some(text) => text.replace('\0', ""),
            None => String::from_utf8_lossy(part.as_slice()).replace('\0', ""),
        };
        let units: Vec<_> = subject.iter_organizational_unit().map(text).collect();
        let mut organisations = subject.iter_organization().map(text);
        let role = match organisations.any(|name| names_other_cluster(&name, cluster_id)) {
            true => Err(Denial::OtherCluster),
            false => {
                AdminRole::of_units(units.iter().map(String::as_str)).ok_or(Denial::UnknownRole)
            }
        };
        let name = common_name(der).or_else(|| subject_name(der));
        let name = name.as_deref().unwrap_or("(unnamed)").to_owned();
        Some(Self { name, role, not_after: parsed.validity().not_after.timestamp() })
    }

    /// Authenticates at `now` (Unix seconds), so expiry and new bindings affect open connections.
    pub(super) fn authenticate(&self, policy: &Policy, now: i64) -> AuthResult {
        let role = self.role.and_then(|own| match now > self.not_after {
            true => Err(Denial::Expired("certificate")),
            false => cap_by_binding(&self.name, own, policy),
        });
        let basis = Basis::new(Source::Connection, self.not_after.saturating_add(1));
        AuthResult { name: self.name.clone(), role, basis }
    }
}

/// Caps a role by the binding for this name.
pub(super) fn cap_by_binding(
    name: &str,
    own: AdminRole,
    policy: &Policy,
) -> Result<AdminRole, Denial> {
    if policy.records().get(&RecordKey::of::<Binding>(name)).is_none() {
        return Ok(own);
    }
    // A binding to a role from a newer version also denies access.
    let limit = policy.get::<Binding>(name).and_then(|binding| binding.role);
    limit.map(|limit| own.min(limit)).ok_or(Denial::LockedOut)
}

#[cfg(test)]
mod tests {
    use broker_admin_api::AdminRole::{Administrator, Operator, Viewer};
    use broker_admin_api::TokenSummary;
    use broker_policy::Record;
    use rcgen::{CertificateParams, DnType, DnValue, KeyPair};

    use super::*;

    fn certificate(attribute: DnType, value: impl Into<DnValue>) -> Certificate {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ada");
        params.distinguished_name.push(attribute, value);
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        Certificate::read(signed.der(), "01K").unwrap()
    }

    #[test]
    fn only_the_complete_token_grants_its_role_and_only_until_it_expires() {
        let summary =
            TokenSummary { name: "ci".into(), role: Viewer, created_at: 0, expires_at: 9 };
        let (token, text) = Token::new(summary, [255; 32]);
        let policy = Policy::from_records([Record::of(&token).unwrap()]).unwrap();
        for (header, now, name, role) in [
            (format!("Bearer {text}"), 8, "token:ci", Ok(Viewer)),
            (format!("bEARER  {text} "), 8, "token:ci", Ok(Viewer)),
            (format!("Bearer {text}"), 9, "token:ci", Err(Denial::Expired("token"))),
            ("Bearer dunlin_ci_".to_owned(), 9, "token:ci", Err(Denial::WrongToken)),
            ("Bearer dunlin_hunter2_x".to_owned(), 8, "", Err(Denial::WrongToken)),
            (format!("Basic {text}"), 8, "", Err(Denial::NoProof)),
        ] {
            let claim = AuthResult::from_header(Some(&header), &policy, now);
            assert_eq!((&*claim.name, claim.role), (name, role), "{header}");
        }
    }

    #[test]
    fn a_subject_limits_role_and_cluster_in_any_encoding() {
        let wide = DnValue::BmpString("dunlin:viewer".try_into().unwrap());
        assert_eq!(certificate(DnType::OrganizationalUnitName, wide).role, Ok(Viewer));
        let of = |organisation| certificate(DnType::OrganizationName, organisation).role;
        assert_eq!([of("Works"), of("dunlin:01K")], [Ok(Administrator); 2]);
        assert_eq!(of("dunlin:01X"), Err(Denial::OtherCluster));
    }

    #[test]
    fn a_binding_never_raises_a_role_nor_prolongs_a_certificate() {
        let ada = certificate(DnType::OrganizationalUnitName, "dunlin:operator");
        let bound = |role, now| {
            let binding = Record::of(&Binding { name: "ada".into(), role }).unwrap();
            ada.authenticate(&Policy::from_records([binding]).unwrap(), now).role
        };
        assert_eq!(bound(Some(Administrator), 0), Ok(Operator));
        assert_eq!(bound(Some(Viewer), ada.not_after), Ok(Viewer));
        assert_eq!(bound(Some(Viewer), ada.not_after + 1), Err(Denial::Expired("certificate")));
        assert_eq!(bound(None, 0), Err(Denial::LockedOut));
    }
}
