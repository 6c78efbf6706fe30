//! The common interface of all identity provider drivers.

use std::fmt;
use std::panic::AssertUnwindSafe;

use broker_config::{ProviderConfig, ProviderKind, TemplatePurpose};
use broker_logins::{CredentialCheck, Identity, ProviderRequest, ProviderResponse, ProviderTraits};
use broker_policy::external_user::UNNAMED;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::http_service::Service;
use crate::http_template::TemplatedService;
use crate::jwt::Jwt;
use crate::password_file::PasswordFile;
use crate::sql::Sql;
use crate::user_entry::EntryFormat;
use broker_remote::failure::{Failure, Result};

/// Maximum username length sent to a server. Servers disconnect on very long names.
const USERNAME_BYTES_MAX: usize = 1_024;

/// The implementation of one identity provider type.
pub(crate) trait ProviderClient: Send + Sync {
    fn concerns(&self, question: &ProviderRequest) -> bool {
        (1..=USERNAME_BYTES_MAX).contains(&question.username.len())
    }

    /// Whether it supports per-topic authorisation.
    fn decides_topics(&self) -> bool {
        false
    }

    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        now: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>>;
}

/// The password, if there is one and it is UTF-8.
pub(crate) fn text_password(question: &ProviderRequest) -> Option<&str> {
    str::from_utf8(question.password.as_ref()?).ok()
}

/// The user of a client that is accepted under the username that it sent.
pub(crate) fn claimed_identity(username: &str) -> Identity {
    Identity::named(if username.is_empty() { UNNAMED } else { username })
}

/// Accepts every client.
struct AcceptAll;

impl ProviderClient for AcceptAll {
    fn concerns(&self, _: &ProviderRequest) -> bool {
        true
    }

    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        _: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async { Ok(ProviderResponse::Accepted(claimed_identity(&question.username))) })
    }
}

/// An identity provider that this broker cannot use.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("authentication {name:?}: {advice}")]
pub struct SetupError {
    /// The provider name.
    pub name: String,
    /// How to fix the error.
    pub advice: String,
}

/// The client for one identity provider. It connects on the first request.
pub struct Driver {
    client: Box<dyn ProviderClient>,
    traits: ProviderTraits,
}

impl Driver {
    /// Creates the client without I/O; `None` for certificate providers, which need no requests.
    ///
    /// # Errors
    /// This build lacks the driver, or a URL or an LDAP filter is malformed.
    pub fn new(source: &ProviderConfig) -> Result<Option<Self>, SetupError> {
        Self::from_config(source)
            .map_err(|failure| SetupError { name: source.name.clone(), advice: failure.text() })
    }

    /// Creates the client of the provider's HTTP authoriser, if it has one.
    ///
    /// # Errors
    /// The URL is malformed.
    pub fn for_authorization(source: &ProviderConfig) -> Result<Option<Self>, SetupError> {
        let service = source.authorization.as_ref().map(|service| {
            TemplatedService::new(
                &service.request,
                TemplatePurpose::Authorization,
                source.requests_max,
            )
        });
        let error =
            |failure: Failure| SetupError { name: source.name.clone(), advice: failure.text() };
        Ok(service.transpose().map_err(error)?.map(|it| Self::of(CredentialCheck::Connection, it)))
    }

    fn from_config(source: &ProviderConfig) -> Result<Option<Self>> {
        use CredentialCheck::{Connection, Password, StoredHash, Token};
        let ProviderConfig { timeout, requests_max, .. } = *source;
        let format = EntryFormat::from_config(source);
        Ok(Some(match &source.kind {
            ProviderKind::AcceptAll => Self::of(Connection, AcceptAll),
            ProviderKind::HttpTemplate(http) => Self::of(
                Connection,
                TemplatedService::new(http, TemplatePurpose::Authentication, requests_max)?,
            ),
            ProviderKind::Certificates(_) => return Ok(None),
            ProviderKind::Jwt(jwt) => Self::of(Token, Jwt::new(jwt, source)?),
            ProviderKind::Http(http) => Self::of(Password, Service::new(http, requests_max)?),
            ProviderKind::File(file) => {
                Self::of(StoredHash, PasswordFile::new(file, requests_max)?)
            }
            ProviderKind::Postgresql(sql) => {
                Self::of(StoredHash, Sql::postgresql(sql, timeout)?.with_format(format))
            }
            ProviderKind::Mysql(sql) => {
                Self::of(StoredHash, Sql::mysql(sql, timeout)?.with_format(format))
            }
            ProviderKind::Redis(redis) => {
                if_built!("redis", Self::of(StoredHash, crate::redis::Redis::new(redis, format)))?
            }
            ProviderKind::Ldap(ldap) => if_built!(
                "ldap",
                Self::of(
                    CredentialCheck::PasswordAndLookUp,
                    crate::ldap::Directory::new(ldap, timeout)?
                )
            )?,
        }))
    }

    fn of(proof: CredentialCheck, client: impl ProviderClient + 'static) -> Self {
        let uses_client_id =
            matches!(proof, CredentialCheck::Password | CredentialCheck::Connection);
        let traits = ProviderTraits { proof, uses_client_id };
        Self { client: Box::new(client), traits }
    }

    /// Describes which request fields the provider uses.
    pub fn traits(&self) -> ProviderTraits {
        self.traits
    }

    /// Whether the provider handles [`ProviderRequest::access`] requests. Others must not receive
    /// them.
    pub fn authorizes_topics(&self) -> bool {
        self.client.decides_topics()
    }

    /// Whether the request may apply to this provider. If not, the result is [`ProviderResponse::NotMine`],
    /// even while the server is down.
    pub fn applies_to(&self, question: &ProviderRequest) -> bool {
        self.client.concerns(question)
    }

    /// Queries the provider. The caller sets the timeout: dropping the future closes the
    /// connection.
    pub async fn query(
        &self,
        question: &ProviderRequest,
        now_unix_seconds: u64,
    ) -> ProviderResponse {
        if !self.applies_to(question) {
            return ProviderResponse::NotMine;
        }
        // Some client libraries panic on a malformed reply. The pool never reuses that connection.
        let asked = AssertUnwindSafe(self.client.ask(question, now_unix_seconds)).catch_unwind();
        match asked.await {
            Ok(Ok(answer)) => answer,
            Ok(Err(failure @ Failure::Source(_))) => ProviderResponse::Unavailable(failure.text()),
            Ok(Err(failure @ Failure::User(_))) => ProviderResponse::Unusable(failure.text()),
            Err(_) => ProviderResponse::Unavailable("the server's reply is malformed".into()),
        }
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver").field("traits", &self.traits).finish_non_exhaustive()
    }
}
