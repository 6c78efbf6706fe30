//! Logs a person in by a browser: OpenID Connect's authorisation code flow with PKCE.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::{ConsoleOidc, JwtSource};
use broker_logins::{Answer, Identity, Refusal};
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};
use jsonwebtoken::dangerous::insecure_decode_claims;
use ring::digest::{SHA256, digest};
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore};
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

use super::keys::{Keys, PAUSE_SECONDS, REFRESH_SECONDS_DEFAULT, discover};
use super::{claims, is_same_issuer, provider};
use crate::entry::Entry;
use broker_remote::failure::{Failure, Result};
use broker_remote::{Endpoint, Protocol as _, optional_secret, web};

/// Longest time of each of the two steps.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Logins that the provider is asked about at the same time. Further ones wait.
const LOGINS_MAX: usize = 8;
const SCOPES_DEFAULT: [&str; 2] = ["profile", "email"];

/// The values that tie a provider's answer to one browser's request. It has no `Debug`.
pub struct CodeAttempt {
    /// Comes back with the code. The caller compares it.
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
    /// The last discovery, and the Unix second until which it counts. It is locked during one.
    discovered: Mutex<Option<(Result<Value>, u64)>>,
    turns: Semaphore,
}

impl CodeFlow {
    /// Makes the client without any I/O. The provider sends browsers back to `redirect_uri`.
    pub fn new(config: &ConsoleOidc, redirect_uri: String) -> Self {
        provider::install();
        let tokens = JwtSource {
            issuer: Some(config.issuer.clone()),
            audience: Some(config.client_id.clone()),
            username_claim: config.username_claim.clone(),
            groups_claim: config.groups_claim.clone(),
            tls: config.tls.clone(),
            ..JwtSource::default()
        };
        let keys = Keys::new(&tokens, Duration::ZERO, TIMEOUT);
        let (discovered, turns) = (Mutex::default(), Semaphore::new(LOGINS_MAX));
        Self { config: config.clone(), redirect_uri, tokens, keys, discovered, turns }
    }

    /// The URL to which the browser goes. `now` is in Unix seconds.
    ///
    /// # Errors
    /// Why the provider can't be used, in one line.
    pub async fn begin(&self, attempt: &CodeAttempt, now: u64) -> Result<String, String> {
        let url = async {
            let document = self.discovery(now).await?;
            Ok::<_, Failure>(Url::parse(self.endpoint(&document, "authorization_endpoint")?)?)
        };
        let mut url = url.await.map_err(|failure| failure.text())?;
        let mut scopes = vec!["openid"];
        match &self.config.scopes {
            Some(own) => scopes.extend(own.iter().map(String::as_str).filter(|it| *it != "openid")),
            None => scopes.extend(SCOPES_DEFAULT),
        }
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, attempt.verifier.as_bytes()));
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.config.client_id)
            .append_pair("redirect_uri", &self.redirect_uri)
            .append_pair("scope", &scopes.join(" "))
            .append_pair("state", &attempt.state)
            .append_pair("nonce", &attempt.nonce)
            .append_pair("code_challenge", &challenge)
            .append_pair("code_challenge_method", "S256");
        Ok(url.into())
    }

    /// The person for whom the provider has issued `code`. `now` is in Unix seconds.
    ///
    /// # Errors
    /// Why nobody is logged in, in one line without secrets.
    pub async fn finish(
        &self,
        code: &str,
        attempt: &CodeAttempt,
        now: u64,
    ) -> Result<Identity, String> {
        in_time(self.identify(code, attempt, now)).await.map_err(|failure| failure.text())
    }

    async fn identify(&self, code: &str, attempt: &CodeAttempt, now: u64) -> Result<Identity> {
        let _turn = self.turns.acquire().await?;
        let document = self.discovery(now).await?;
        let tokens = self.redeem(&document, code, &attempt.verifier).await?;
        let token = tokens["id_token"].as_str().ok_or_else(|| wrong("it gave no ID token"))?;
        let header = jsonwebtoken::decode_header(token)?;
        if header.crit.is_some() || !self.keys.verify(&header, token, now).await? {
            return Err(wrong("none of its published keys has signed the ID token"));
        }
        let mut claims = Entry(insecure_decode_claims(token)?);
        check_addressee(&self.config, &claims, &attempt.nonce)?;
        // Many providers keep groups and names out of the ID token.
        if claims::lacks_name_or_groups(&self.tokens, &claims)
            && !document["userinfo_endpoint"].is_null()
            && let Some(access) = tokens["access_token"].as_str()
        {
            let request = Request::builder().header(AUTHORIZATION, format!("Bearer {access}"));
            let more = self.call(&document, "userinfo_endpoint", request, String::new()).await?;
            add_claims(&mut claims, more)?;
        }
        match claims::judge(&self.tokens, &claims, now)? {
            Answer::Accepted(identity) => Ok(identity),
            Answer::Refused(Refusal::TokenExpired) => {
                Err(wrong("the ID token has expired; check the clocks"))
            }
            _ => Err(wrong("the ID token has a wrong audience or time, or an unverified address")),
        }
    }

    /// Exchanges the code for tokens. Spec: RFC 6749 sections 2.3.1 and 4.1.3.
    async fn redeem(&self, document: &Value, code: &str, verifier: &str) -> Result<Value> {
        let secret = optional_secret(self.config.client_secret.as_ref()).await?;
        let methods = document["token_endpoint_auth_methods_supported"].as_array();
        let takes_header = methods.is_none_or(|all| all.contains(&"client_secret_basic".into()));
        let mut request =
            Request::post("/").header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let id = self.config.client_id.as_str();
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.redirect_uri),
            ("code_verifier", verifier),
        ];
        match secret.as_deref().map(String::as_str) {
            Some(secret) if takes_header => {
                let pair = [id, secret].map(|it| byte_serialize(it.as_bytes()).collect::<String>());
                let basic = format!("Basic {}", BASE64_STANDARD.encode(pair.join(":")));
                request = request.header(AUTHORIZATION, basic);
            }
            Some(secret) => form.extend([("client_id", id), ("client_secret", secret)]),
            None => form.push(("client_id", id)),
        }
        let body = Serializer::new(String::new()).extend_pairs(form).finish();
        self.call(document, "token_endpoint", request, body).await
    }

    /// Sends a request to an endpoint of the discovery document, and reads the JSON of its answer.
    async fn call(
        &self,
        document: &Value,
        name: &str,
        request: http::request::Builder,
        body: String,
    ) -> Result<Value> {
        let call = async {
            let endpoint = Endpoint::new(self.endpoint(document, name)?, &self.config.tls)?;
            let request = request.header(ACCEPT, "application/json").body(Bytes::from(body))?;
            let mut connection = endpoint.connect().await?;
            let (status, body) = endpoint.exchange(&mut connection, &request).await?;
            let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
            match answer["error"].as_str() {
                Some(error) => Err(wrong(&format!("it answers {error:?}"))),
                None if status == StatusCode::OK => Ok(answer),
                None => Err(web::unexpected(status)),
            }
        };
        call.await.map_err(|failure| failure.at(name))
    }

    fn endpoint<'a>(&self, document: &'a Value, name: &str) -> Result<&'a str> {
        let is_safe = |url: &&str| match self.config.issuer.starts_with("https:") {
            true => url.starts_with("https:"),
            false => self.config.tls.allows_url(url),
        };
        let missing = || wrong(&format!("its discovery document has no {name} with https"));
        document[name].as_str().filter(is_safe).ok_or_else(missing)
    }

    /// A failure is kept too, so that strangers can't make the broker flood the provider.
    async fn discovery(&self, now: u64) -> Result<Value> {
        let mut discovered = self.discovered.lock().await;
        if let Some((outcome, _)) = discovered.as_ref().filter(|(_, until)| now < *until) {
            return outcome.clone();
        }
        let outcome = in_time(discover(&self.tokens)).await;
        let seconds = if outcome.is_ok() { REFRESH_SECONDS_DEFAULT.into() } else { PAUSE_SECONDS };
        *discovered = Some((outcome.clone(), now + seconds));
        outcome
    }
}

fn wrong(what: &str) -> Failure {
    Failure::Source(what.to_owned())
}

async fn in_time<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Err(wrong("it did not answer in time"));
    tokio::time::timeout(TIMEOUT, step).await.unwrap_or_else(late)
}

/// Spec: OpenID Connect Core 1.0 section 3.1.3.7. [`claims::judge`] checks audience and times.
fn check_addressee(config: &ConsoleOidc, claims: &Entry, nonce: &str) -> Result<()> {
    let text = |name| claims.0.get(name).and_then(Value::as_str);
    if !text("iss").is_some_and(|named| is_same_issuer(named, &config.issuer)) {
        Err(wrong("the ID token is of another issuer"))
    } else if text("nonce") != Some(nonce) {
        Err(wrong("the ID token is of another login"))
    } else if text("azp").is_some_and(|party| party != config.client_id) {
        Err(wrong("the ID token is for another client"))
    } else {
        Ok(())
    }
}

/// Adds the claims of the UserInfo endpoint. Spec: OpenID Connect Core 1.0 section 5.3.2.
fn add_claims(claims: &mut Entry, more: Value) -> Result<()> {
    match more {
        Value::Object(more)
            if more.get("sub").is_some_and(|it| Some(it) == claims.0.get("sub")) =>
        {
            for (name, value) in more {
                claims.0.entry(name).or_insert(value);
            }
            Ok(())
        }
        _ => Err(wrong("userinfo_endpoint: its answer is no JSON about this person")),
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
    fn an_id_token_counts_only_for_its_issuer_login_and_client() {
        let config =
            ConsoleOidc { issuer: "https://a".into(), client_id: "c".into(), ..Default::default() };
        let holds = |claims| check_addressee(&config, &entry(claims), "n").is_ok();
        assert!(holds(json!({"iss": "https://a/", "nonce": "n", "azp": "c"})));
        assert!(!holds(json!({"iss": "https://b", "nonce": "n"})));
        assert!(!holds(json!({"iss": "https://a", "nonce": "m"})));
        assert!(!holds(json!({"iss": "https://a"})));
        assert!(!holds(json!({"iss": "https://a", "nonce": "n", "azp": "d"})));
    }

    #[test]
    fn further_claims_must_be_of_the_same_person_and_replace_none() {
        let mut claims = entry(json!({"sub": "ada", "aud": "c"}));
        assert!(add_claims(&mut claims, json!({"sub": "bob", "groups": ["sre"]})).is_err());
        add_claims(&mut claims, json!({"sub": "ada", "aud": "d", "groups": ["staff"]})).unwrap();
        assert!(claims == entry(json!({"sub": "ada", "aud": "c", "groups": ["staff"]})));
    }
}
