//! The JWT identity provider, which authenticates clients by signed tokens.

mod claims;
mod code_flow;
mod console_user;
mod crypto;
mod email;
mod key_cache;
mod key_set;
mod oauth_http_adapter;

use std::sync::Once;

use broker_config::{JwtSource, ProviderConfig, TokenFrom};
use broker_logins::{Identity, ProviderRequest, ProviderResponse, Refusal};
use futures::future::BoxFuture;
use jsonwebtoken::dangerous::insecure_decode_claims;
use serde_json::Value;

use crate::driver::{ProviderClient, text_password};
use crate::http_service::{Service, Subject};
use crate::restrictions::{is_unrelated_claim, merge_restrictions};
use crate::sql::Sql;
use crate::user_entry::Entry;
use broker_remote::failure::Result;
use key_cache::Keys;

pub use code_flow::{CodeAttempt, CodeFlow};
pub use console_user::ConsoleUser;
pub use oauth_http_adapter::oauth_error;

const INVALID: ProviderResponse = ProviderResponse::Refused(Refusal::TokenInvalid);
const SERVICE_TOKEN_BYTES_MAX: usize = 16 * 1024;

pub(crate) struct Jwt {
    config: JwtSource,
    keys: Keys,
    database: Option<Sql>,
    service: Option<Service>,
    unrelated_claim_warning: Once,
}

impl Jwt {
    pub(crate) fn new(config: &JwtSource, source: &ProviderConfig) -> Result<Self> {
        crypto::install();
        let database = match (&config.postgresql, &config.mysql) {
            (Some(sql), _) => Some(Sql::postgresql(sql, source.timeout)?),
            (None, Some(sql)) => Some(Sql::mysql(sql, source.timeout)?),
            (None, None) => None,
        };
        let service = config.service.as_ref().map(|http| Service::new(http, source.requests_max));
        let (keys, service) =
            (Keys::new(config, source.grace, source.timeout), service.transpose()?);
        let [issuer, audience] =
            [&config.issuer, &config.audience].map(|claim| claim.clone().filter(|it| it != "*"));
        Ok(Self {
            config: JwtSource { issuer, audience, ..config.clone() },
            keys,
            database,
            service,
            unrelated_claim_warning: Once::new(),
        })
    }

    /// Returns the client's token and its unverified claims, if the issuer matches this provider.
    fn extract_token<'a>(&self, question: &'a ProviderRequest) -> Option<(&'a str, Entry)> {
        let text = match self.config.token_from {
            TokenFrom::Password => text_password(question)?,
            TokenFrom::Username => &question.username,
        };
        let token = text.strip_prefix("Bearer ").unwrap_or(text).trim();
        let claims = insecure_decode_claims(token).ok();
        if self.config.trusts_service() {
            // The service may accept opaque tokens. Web servers disconnect on very long headers.
            let fits = (1..=SERVICE_TOKEN_BYTES_MAX).contains(&token.len());
            return fits.then(|| (token, Entry(claims.unwrap_or_default())));
        }
        let claims = Entry(claims?);
        let named = claims.0.get("iss").and_then(Value::as_str).unwrap_or_default();
        let is_ours = self.config.issuer.as_ref().is_none_or(|ours| is_same_issuer(named, ours));
        is_ours.then_some((token, claims))
    }

    /// Removes claims that are not meant as login restrictions.
    fn restriction_claims(&self, mut claims: Entry) -> Entry {
        // Groups are read only from a token that the broker verifies itself.
        if let Some(groups) =
            self.config.groups_claim.as_ref().filter(|_| !self.config.trusts_service())
        {
            claims.0.remove(groups);
        }
        claims.0.retain(|claim, value| {
            let is_unrelated = is_unrelated_claim(claim, value);
            if is_unrelated {
                self.unrelated_claim_warning.call_once(|| {
                    tracing::warn!(claim, "a JWT claim contains no ACL rule and restricts nothing");
                });
            }
            !is_unrelated
        });
        claims
    }

    /// Validates the token locally.
    async fn evaluate(&self, token: &str, claims: &Entry, now: u64) -> Result<ProviderResponse> {
        if self.config.trusts_service() {
            return Ok(ProviderResponse::Accepted(Identity::named(claims::name_or_digest(
                &self.config,
                claims,
                token,
            ))));
        }
        // The algorithm "none" fails here.
        let Ok(header) = jsonwebtoken::decode_header(token) else { return Ok(INVALID) };
        if header.crit.is_some() || !self.keys.verify(&header, token, now).await? {
            return Ok(INVALID);
        }
        claims::evaluate(&self.config, claims, now)
    }
}

/// Ignores a trailing slash, which varies between issuers and is easily overlooked.
fn is_same_issuer(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

impl ProviderClient for Jwt {
    fn concerns(&self, question: &ProviderRequest) -> bool {
        self.extract_token(question).is_some()
    }

    fn decides_topics(&self) -> bool {
        self.service.as_ref().is_some_and(Service::decides_topics)
    }

    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        now: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async move {
            let Some((token, claims)) = self.extract_token(question) else {
                return Ok(ProviderResponse::NotMine);
            };
            let mut answer = match self.evaluate(token, &claims, now).await? {
                ProviderResponse::Accepted(identity) => {
                    self.restriction_claims(claims).accept(identity)?
                }
                refusal => refusal,
            };
            let ProviderResponse::Accepted(identity) = &mut answer else { return Ok(answer) };
            if let Some(database) = &self.database {
                if !database.has_user(&identity.name).await? {
                    return Ok(ProviderResponse::Refused(Refusal::Denied));
                }
                database.add_permissions(identity).await?;
            }
            if let Some(service) = &self.service {
                let (name, is_named) = (&identity.name.clone(), !self.config.trusts_service());
                let user = Subject { name, is_named, token: Some(token) };
                if let Some(checked) = service.authorize_topic(user, question).await? {
                    return Ok(checked);
                }
                match service.log_in(user, Vec::new()).await? {
                    ProviderResponse::Accepted(limits) => merge_restrictions(identity, limits)?,
                    refusal => return Ok(refusal),
                }
                service.add_permissions(user, identity).await?;
            }
            Ok(answer)
        })
    }
}
