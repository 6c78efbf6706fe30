//! Admin API tokens: the record type and its routes.

use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_admin_api::AdminRole::Administrator;
use broker_admin_api::{
    NameRequest, Reason, RoleChanged, TokenCreated, TokenRequest, TokenSummary, path,
};
use broker_process::wall_clock;
use broker_records::Kind;
use ring::rand::SystemRandom;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::console_login::fingerprint;
use super::route_definition::{Answer, Call, Route, get, post};
use super::{AdminContext, record_edits};

/// Token prefix, which lets secret scanners detect leaks.
const PREFIX: &str = "dunlin_";
const NAME_BYTES_MAX: usize = 63;
const DAY_SECONDS: u64 = 86_400;
const DEFAULT_DAYS: u64 = 90;
const DAYS_MAX: u64 = 3_650;

/// A stored token. Its text is `dunlin_NAME_SECRET`.
#[derive(Serialize, Deserialize)]
pub(super) struct Token {
    #[serde(flatten)]
    pub(super) summary: TokenSummary,
    /// SHA-256 of the text. A secret of 256 random bits needs neither a salt nor a slow hash.
    hash: String,
}

impl Kind for Token {
    const KIND: &'static str = "admin-token";

    fn name(&self) -> &str {
        &self.summary.name
    }

    fn validate(&self) -> Result<(), String> {
        let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        let is_valid = self.name().len() <= NAME_BYTES_MAX
            && self.name().starts_with(is_letter)
            && self.name().chars().all(|c| is_letter(c) || "-.".contains(c));
        is_valid.then_some(()).ok_or_else(|| {
            format!(
                "name: must be 1 to {NAME_BYTES_MAX} lower-case letters, digits, - and ., starting \
                 with a letter or digit"
            )
        })
    }
}

impl Token {
    /// The record and the text of a new token.
    pub(super) fn new(summary: TokenSummary, secret: [u8; 32]) -> (Self, String) {
        let text = format!("{PREFIX}{}_{}", summary.name, URL_SAFE_NO_PAD.encode(secret));
        (Self { summary, hash: fingerprint(&text) }, text)
    }

    /// Extracts the record name from a token.
    pub(super) fn parse_name(text: &str) -> Option<&str> {
        Some(text.strip_prefix(PREFIX)?.split_once('_')?.0)
    }

    /// Comparison timing leaks only the hash, which does not reveal the token.
    pub(super) fn matches(&self, text: &str) -> bool {
        self.hash == fingerprint(text)
    }

    /// Distinguishes tokens with the same name.
    pub(super) fn fingerprint(&self) -> String {
        fingerprint(&self.hash)
    }
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Administrator, path::TOKENS, list, "Lists tokens, without secrets."),
        post(Administrator, path::TOKENS, create, "Creates a token."),
        post(Administrator, path::TOKENS_REVOKE, revoke, "Revokes a token."),
    ]
}

async fn list(context: AdminContext) -> Json<Vec<TokenSummary>> {
    Json(context.records.current().all::<Token>().map(|token| token.summary).collect())
}

async fn create(Call(context, actor, body): Call<TokenRequest>) -> Answer<TokenCreated> {
    let TokenRequest { name, role, lifetime_seconds } = body;
    let seconds = lifetime_seconds.unwrap_or(DEFAULT_DAYS * DAY_SECONDS);
    if !(1..=DAYS_MAX * DAY_SECONDS).contains(&seconds) {
        let message = format!("lifetime_seconds {seconds}: must be 1 second to {DAYS_MAX} days");
        return Err(ApiError::new(Reason::InvalidField, message));
    }
    let secret = ring::rand::generate::<[u8; 32]>(&SystemRandom::new())
        .map_err(|_| ApiError::new(Reason::Internal, "cannot generate random bytes"))?;
    let created_at = wall_clock::seconds();
    let expires_at = created_at.saturating_add_unsigned(seconds);
    let (record, token) =
        Token::new(TokenSummary { name, role, created_at, expires_at }, secret.expose());
    let may_replace = |old: Token| {
        let message = format!("the token {} exists: revoke it, or choose another name", old.name());
        let has_expired = old.summary.expires_at <= created_at;
        has_expired.then_some(()).ok_or_else(|| ApiError::new(Reason::AlreadyExists, message))
    };
    record_edits::put(&context, &actor, &record, may_replace).await?;
    Ok(Json(TokenCreated { token, summary: record.summary }))
}

async fn revoke(Call(context, actor, body): Call<NameRequest>) -> Answer<RoleChanged> {
    record_edits::remove::<Token>(&context, &actor, &body.name).await.map(Json)
}
