//! Browser login with the OpenID Connect authorisation code flow and PKCE.

use std::time::Duration;

use broker_config::{ConsoleOidc, JwtSource};
use broker_remote::failure::{Failure, Result};
use broker_remote::{Endpoint, read_optional_secret};
use bytes::Bytes;
use http::Request;
use http::header::{ACCEPT, AUTHORIZATION};
use jsonwebtoken::dangerous::insecure_decode_claims;
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, RequestTokenError, Scope, TokenUrl,
};
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore};

use super::console_user::{ConsoleUser, add_user_info};
use super::key_cache::{Keys, PAUSE_SECONDS, REFRESH_SECONDS_DEFAULT, discover};
use super::oauth_http_adapter::{Client, Tokens, Transport};
use super::{claims, crypto, email, is_same_issuer};
use crate::user_entry::Entry;

/// Timeout for each of the two steps.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum concurrent logins at the provider. Further logins wait.
const LOGINS_MAX: usize = 8;
/// A shorter client secret could match an ordinary word in an error, so masking would reveal it.
const MASKED_BYTES_MIN: usize = 8;
const SCOPES_DEFAULT: [&str; 2] = ["profile", "email"];

/// Secrets that bind a provider's response to one browser request. It has no `Debug`.
pub struct CodeAttempt {
    /// Returned with the code. The caller verifies it.
    pub state: String,
    /// Must be in the ID token.
    pub nonce: String,
    /// 43 to 128 characters that only the caller knows. Spec: RFC 7636 section 4.1.
    pub verifier: String,
}

/// The client of one provider. It connects at the first login.
pub struct CodeFlow {
    config: ConsoleOidc,
    redirect_uri: String,
    tokens: JwtSource,
    keys: Keys,
    /// The cached discovery result and its expiry in Unix seconds. Locked during discovery.
    discovered: Mutex<Option<(Result<Value>, u64)>>,
    permits: Semaphore,
}

impl CodeFlow {
    /// Creates the client without I/O. The provider redirects browsers to `redirect_uri`.
    pub fn new(config: &ConsoleOidc, redirect_uri: String) -> Self {
        crypto::install();
        let tokens = JwtSource {
            issuer: Some(config.issuer.clone()),
            audience: Some(config.client_id.clone()),
            username_claim: config.username_claim.clone(),
            groups_claim: config.groups_claim.clone(),
            tls: config.tls.clone(),
            ..JwtSource::default()
        };
        let keys = Keys::new(&tokens, Duration::ZERO, TIMEOUT);
        let (discovered, permits) = (Mutex::default(), Semaphore::new(LOGINS_MAX));
        Self { config: config.clone(), redirect_uri, tokens, keys, discovered, permits }
    }

    /// Returns the authorisation URL for the browser. `now` is in Unix seconds.
    ///
    /// # Errors
    /// Why the provider can't be used, in one line.
    pub async fn begin_login(&self, attempt: &CodeAttempt, now: u64) -> Result<String, String> {
        self.authorization_url(attempt, now).await.map_err(|failure| failure.text())
    }

    fn client(&self) -> Result<Client> {
        let client = Client::new(ClientId::new(self.config.client_id.clone()));
        Ok(client.set_redirect_uri(RedirectUrl::new(self.redirect_uri.clone())?))
    }

    async fn authorization_url(&self, attempt: &CodeAttempt, now: u64) -> Result<String> {
        let document = self.discovery(now).await?;
        let endpoint = AuthUrl::new(self.endpoint(&document, "authorization_endpoint")?.into())?;
        let mut scopes = vec!["openid"];
        match &self.config.scopes {
            Some(own) => scopes.extend(own.iter().map(String::as_str).filter(|it| *it != "openid")),
            None => scopes.extend(SCOPES_DEFAULT),
        }
        let verifier = PkceCodeVerifier::new(attempt.verifier.clone());
        let (url, _) = self
            .client()?
            .set_auth_uri(endpoint)
            .authorize_url(|| CsrfToken::new(attempt.state.clone()))
            .add_scopes(scopes.into_iter().map(|scope| Scope::new(scope.into())))
            .add_extra_param("nonce", &attempt.nonce)
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier))
            .url();
        Ok(url.into())
    }

    /// Redeems `code` and returns the authenticated user. `now` is in Unix seconds.
    ///
    /// # Errors
    /// Why the login failed, in one line without secrets.
    pub async fn finish_login(
        &self,
        code: &str,
        attempt: &CodeAttempt,
        now: u64,
    ) -> Result<ConsoleUser, String> {
        with_timeout(self.identify(code, attempt, now)).await.map_err(|failure| failure.text())
    }

    async fn identify(&self, code: &str, attempt: &CodeAttempt, now: u64) -> Result<ConsoleUser> {
        let _turn = self.permits.acquire().await?;
        let document = self.discovery(now).await?;
        let tokens = self.redeem_code(&document, code, &attempt.verifier).await;
        let tokens = tokens.map_err(|failure| failure.context("token_endpoint"))?;
        let token = tokens.id_token.secret().as_str();
        let header = jsonwebtoken::decode_header(token)?;
        if header.crit.is_some() || !self.keys.verify(&header, token, now).await? {
            return Err(provider_failure("the ID token is not signed by any published key"));
        }
        let mut claims = Entry(insecure_decode_claims(token)?);
        check_id_token(&self.config, &claims, &attempt.nonce)?;
        if self.needs_user_info(&claims) && !document["userinfo_endpoint"].is_null() {
            let user_info = self.user_info(&document, &tokens).await;
            let added = user_info.and_then(|more| add_user_info(&mut claims, more));
            added.map_err(|failure| failure.context("userinfo_endpoint"))?;
        }
        ConsoleUser::from_claims(&self.tokens, &claims, now)
    }

    /// Many providers keep groups, names or `email_verified` out of the ID token.
    fn needs_user_info(&self, token: &Entry) -> bool {
        let [name, groups] = claims::identity_claims(&self.tokens);
        let has_users = self.config.users.names().next().is_some();
        let grants_by_email =
            email::is_email_claim(groups) || has_users && email::is_email_claim(name);
        claims::find_claim(token, name).and(claims::find_claim(token, groups)).is_none()
            || grants_by_email && email::lacks_verified_flag(token)
    }

    /// Exchanges the code for tokens. Spec: RFC 6749 sections 2.3.1 and 4.1.3.
    async fn redeem_code(&self, document: &Value, code: &str, verifier: &str) -> Result<Tokens> {
        let secret = read_optional_secret(self.config.client_secret.as_ref()).await?;
        let secret = secret.as_deref().map(String::as_str);
        let url = self.endpoint(document, "token_endpoint")?;
        let transport = Transport(Endpoint::new(url, &self.config.tls)?);
        let mut client = self.client()?.set_token_uri(TokenUrl::new(url.into())?);
        if let Some(secret) = secret {
            client = client.set_client_secret(ClientSecret::new(secret.into()));
        }
        let methods = document["token_endpoint_auth_methods_supported"].as_array();
        if methods.is_some_and(|all| !all.contains(&"client_secret_basic".into())) {
            client = client.set_auth_type(AuthType::RequestBody);
        }
        let request = client
            .exchange_code(AuthorizationCode::new(code.into()))
            .set_pkce_verifier(PkceCodeVerifier::new(verifier.into()));
        request.request_async(&transport).await.map_err(|error| match (error, secret) {
            // The public login page shows this text, and a provider may quote the request.
            (RequestTokenError::Request(error), Some(secret))
                if secret.len() >= MASKED_BYTES_MIN =>
            {
                provider_failure(&error.to_string().replace(secret, "(client secret)"))
            }
            (RequestTokenError::Request(error), _) => error.into(),
            _ => provider_failure("the response has no ID token or no access token"),
        })
    }

    async fn user_info(&self, document: &Value, tokens: &Tokens) -> Result<Value> {
        let url = self.endpoint(document, "userinfo_endpoint")?;
        let request = Request::builder()
            .header(ACCEPT, "application/json")
            .header(AUTHORIZATION, format!("Bearer {}", tokens.access_token.secret()))
            .body(Bytes::new())?;
        let body = Transport(Endpoint::new(url, &self.config.tls)?).send(request).await?;
        Ok(serde_json::from_slice(&body).unwrap_or_default())
    }

    fn endpoint<'a>(&self, document: &'a Value, name: &str) -> Result<&'a str> {
        let is_safe = |url: &&str| match self.config.issuer.starts_with("https:") {
            true => url.starts_with("https:"),
            false => self.config.tls.allows_url(url),
        };
        let missing =
            || provider_failure(&format!("the discovery document has no {name} with https"));
        document[name].as_str().filter(is_safe).ok_or_else(missing)
    }

    /// Failures are cached too, so that unauthenticated requests cannot flood the provider.
    async fn discovery(&self, now: u64) -> Result<Value> {
        let mut discovered = self.discovered.lock().await;
        if let Some((outcome, _)) = discovered.as_ref().filter(|(_, until)| now < *until) {
            return outcome.clone();
        }
        let outcome = with_timeout(discover(&self.tokens)).await;
        let seconds = if outcome.is_ok() { REFRESH_SECONDS_DEFAULT.into() } else { PAUSE_SECONDS };
        *discovered = Some((outcome.clone(), now + seconds));
        outcome
    }
}

fn provider_failure(what: &str) -> Failure {
    Failure::Source(what.to_owned())
}

async fn with_timeout<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Err(provider_failure("the request timed out"));
    tokio::time::timeout(TIMEOUT, step).await.unwrap_or_else(late)
}

/// Spec: OpenID Connect Core 1.0 section 3.1.3.7. [`claims::evaluate`] checks audience and times.
fn check_id_token(config: &ConsoleOidc, claims: &Entry, nonce: &str) -> Result<()> {
    let text = |name| claims.0.get(name).and_then(Value::as_str);
    if !text("iss").is_some_and(|named| is_same_issuer(named, &config.issuer)) {
        Err(provider_failure("the ID token is from another issuer"))
    } else if text("nonce") != Some(nonce) {
        Err(provider_failure("the ID token belongs to another login"))
    } else if text("azp").is_some_and(|party| party != config.client_id) {
        Err(provider_failure("the ID token is for another client"))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(claims: Value) -> Entry {
        Entry(serde_json::from_value(claims).unwrap())
    }

    #[test]
    fn an_id_token_is_valid_only_for_its_issuer_login_and_client() {
        let config =
            ConsoleOidc { issuer: "https://a".into(), client_id: "c".into(), ..Default::default() };
        let holds = |claims| check_id_token(&config, &entry(claims), "n").is_ok();
        assert!(holds(json!({"iss": "https://a/", "nonce": "n", "azp": "c"})));
        assert!(!holds(json!({"iss": "https://b", "nonce": "n"})));
        assert!(!holds(json!({"iss": "https://a", "nonce": "m"})));
        assert!(!holds(json!({"iss": "https://a"})));
        assert!(!holds(json!({"iss": "https://a", "nonce": "n", "azp": "d"})));
    }
}
