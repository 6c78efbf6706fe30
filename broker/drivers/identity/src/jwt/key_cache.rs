//! Loads, caches and refreshes a JWT issuer's signing keys.

use std::time::Duration;

use broker_config::JwtSource;
use jsonwebtoken::Header;
use serde_json::Value;
use tokio::sync::{Mutex, RwLock};

use super::key_set::KeySet;
use broker_remote::failure::{Failure, Result};
use broker_remote::{http_client, secret_files};

pub(super) const REFRESH_SECONDS_DEFAULT: u32 = 300;
/// Minimum interval between loads, so that forged tokens cannot flood the issuer.
pub(super) const PAUSE_SECONDS: u64 = 2;

pub(super) struct Keys {
    config: JwtSource,
    refresh_seconds: u64,
    /// How long stale keys remain usable while the issuer is down.
    grace_seconds: u64,
    /// Shorter than the provider's timeout, to allow a fallback to cached keys.
    timeout: Duration,
    /// The cached keys and their load time.
    cached: RwLock<Option<(KeySet, u64)>>,
    /// The time and the outcome of the last load. It is locked during a load.
    last_load: Mutex<LastLoad>,
}

type LastLoad = Option<(u64, Result<()>)>;

impl Keys {
    pub(super) fn new(config: &JwtSource, grace: Duration, timeout: Duration) -> Self {
        let is_local = config.secret.is_some() || config.keys_file.is_some();
        let refresh = config.keys_refresh_seconds.unwrap_or(REFRESH_SECONDS_DEFAULT);
        Self {
            config: config.clone(),
            refresh_seconds: if is_local {
                PAUSE_SECONDS
            } else {
                u64::from(refresh).max(PAUSE_SECONDS)
            },
            grace_seconds: grace.as_secs(),
            timeout: timeout * 3 / 4,
            cached: RwLock::default(),
            last_load: Mutex::default(),
        }
    }

    /// Whether the issuer signed the token.
    pub(super) async fn verify(&self, header: &Header, token: &str, now: u64) -> Result<bool> {
        let mut last_load = match self.try_cached(header, token, now).await {
            Some((true, age)) if age < self.refresh_seconds => return Ok(true),
            // One login refreshes old keys, and the others don't wait for it.
            Some((true, _)) => match self.last_load.try_lock() {
                Ok(last_load) => last_load,
                Err(_) => return Ok(true),
            },
            _ => self.last_load.lock().await,
        };
        let outcome = self.refresh(&mut last_load, now).await;
        drop(last_load);
        match (self.try_cached(header, token, now).await, outcome) {
            (Some((true, _)), _) => Ok(true),
            (_, Ok(())) => Ok(false),
            // The token may have a new key. Tokens with known keys still work.
            (Some(_), Err(failure)) => {
                Err(Failure::User(failure.text()).context("no known key matches"))
            }
            (None, Err(failure)) => Err(failure),
        }
    }

    /// Whether the cached keys verify the token, and their age; `None` without usable keys.
    async fn try_cached(&self, header: &Header, token: &str, now: u64) -> Option<(bool, u64)> {
        let held = self.cached.read().await;
        let (keys, loaded_at) = held.as_ref()?;
        let age = now.saturating_sub(*loaded_at);
        (age <= self.refresh_seconds + self.grace_seconds)
            .then(|| (keys.verifies(header, token), age))
    }

    async fn refresh(&self, last_load: &mut LastLoad, now: u64) -> Result<()> {
        if let Some((at, outcome)) = last_load
            && now.abs_diff(*at) < PAUSE_SECONDS
        {
            return outcome.clone();
        }
        let late = |_| Err(Failure::Source("timed out loading the signing keys".into()));
        let loaded =
            tokio::time::timeout(self.timeout, load(&self.config)).await.unwrap_or_else(late);
        let mut held = self.cached.write().await;
        let outcome = loaded.map(|keys| *held = Some((keys, now)));
        if let (Some((_, Ok(()))), Err(failure)) = (&last_load, &outcome) {
            tracing::warn!(error = failure.text(), "cannot refresh the keys of a token issuer");
        }
        *last_load = Some((now, outcome.clone()));
        outcome
    }
}

async fn load(config: &JwtSource) -> Result<KeySet> {
    if let Some(secret) = &config.secret {
        return KeySet::from_secret(&secret_files::read_key(secret).await?);
    }
    if let Some(path) = &config.keys_file {
        return KeySet::parse(secret_files::read_text(path).await?.as_bytes())
            .map_err(|f| f.context(path.display()));
    }
    let url = match &config.jwks_url {
        Some(url) => url.clone(),
        None => discover(config).await?["jwks_uri"].as_str().unwrap_or_default().to_owned(),
    };
    KeySet::parse(&http_client::get(&url, &config.tls).await?)
}

/// Fetches the issuer's discovery document. Spec: OpenID Connect Discovery 1.0 section 4.
pub(super) async fn discover(config: &JwtSource) -> Result<Value> {
    let issuer = config.issuer.as_deref().unwrap_or_default();
    let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
    let body = http_client::get(&url, &config.tls).await?;
    let document: Value = serde_json::from_slice(&body).unwrap_or_default();
    let fault = match (document["issuer"].as_str(), document["jwks_uri"].as_str()) {
        (Some(named), _) if !super::is_same_issuer(named, issuer) => {
            format!("specifies the issuer {named:?}; set that as issuer")
        }
        (_, Some(keys)) if issuer.starts_with("https:") && !keys.starts_with("https:") => {
            "specifies a jwks_uri without https; set jwks_url".to_owned()
        }
        (Some(_), Some(_)) => return Ok(document),
        _ => "is not a discovery document; check issuer, or set jwks_url".to_owned(),
    };
    Err(Failure::Source(format!("{url} {fault}")))
}
