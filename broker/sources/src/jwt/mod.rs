//! The source `jwt`: the client brings a signed token.

mod claims;
mod key_set;
mod keys;
mod provider;

use broker_config::{JwtSource, Source, TokenFrom};
use broker_identity::{Answer, Question, Refusal};
use futures::future::BoxFuture;
use jsonwebtoken::dangerous::insecure_decode_claims;
use serde_json::Value;

use crate::driver::{Ask, text_password};
use crate::entry::Entry;
use crate::failure::Result;
use crate::sql::Sql;
use keys::Keys;

const INVALID: Answer = Answer::Refused(Refusal::TokenInvalid);

pub(crate) struct Jwt {
    config: JwtSource,
    keys: Keys,
    database: Option<Sql>,
}

impl Jwt {
    pub(crate) fn new(config: &JwtSource, source: &Source) -> Result<Self> {
        provider::install();
        let database = match (&config.postgresql, &config.mysql) {
            (Some(sql), _) => Some(Sql::postgresql(sql, source.timeout)?),
            (None, Some(sql)) => Some(Sql::mysql(sql, source.timeout)?),
            (None, None) => None,
        };
        Ok(Self { config: config.clone(), keys: Keys::new(config, source), database })
    }

    /// The client's token and its unverified claims, if it names this source's issuer.
    fn token<'a>(&self, question: &'a Question) -> Option<(&'a str, Entry)> {
        let text = match self.config.token_from {
            TokenFrom::Password => text_password(question)?,
            TokenFrom::Username => &question.username,
        };
        let token = text.strip_prefix("Bearer ").unwrap_or(text).trim();
        let claims = Entry(insecure_decode_claims(token).ok()?);
        let named = claims.0.get("iss").and_then(Value::as_str).unwrap_or_default();
        let is_ours = self.config.issuer.as_ref().is_none_or(|ours| is_same_issuer(named, ours));
        is_ours.then_some((token, claims))
    }
}

/// Issuers differ in whether their name ends with a slash, and people overlook it.
fn is_same_issuer(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

impl Ask for Jwt {
    fn concerns(&self, question: &Question) -> bool {
        self.token(question).is_some()
    }

    fn ask<'a>(&'a self, question: &'a Question, now: u64) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            let Some((token, claims)) = self.token(question) else { return Ok(Answer::NotMine) };
            // The algorithm "none" fails here.
            let Ok(header) = jsonwebtoken::decode_header(token) else { return Ok(INVALID) };
            if header.crit.is_some() || !self.keys.verify(&header, token, now).await? {
                return Ok(INVALID);
            }
            let mut answer = claims::judge(&self.config, &claims, now)?;
            if let (Answer::Accepted(identity), Some(database)) = (&mut answer, &self.database) {
                if !database.knows(&identity.name).await? {
                    return Ok(Answer::Refused(Refusal::Denied));
                }
                database.add_rights(identity).await?;
            }
            Ok(answer)
        })
    }
}
