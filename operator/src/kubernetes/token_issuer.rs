//! Completes the API server's signing keys with those at the token issuer's URL. EKS may publish
//! its current key only there. IO.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde_json::Value;
use url::Url;

use crate::http_client;

const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// The key set, with the issuer's keys if it lacks the one that signed the operator's own `token`.
pub(super) async fn complete_keys(keys: Bytes, token: &str) -> Result<Bytes, String> {
    let part = |at: usize| {
        let json = token.split('.').nth(at).and_then(|it| URL_SAFE_NO_PAD.decode(it).ok());
        serde_json::from_slice::<Value>(&json.unwrap_or_default()).unwrap_or_default()
    };
    let list = |set: &Value| set["keys"].as_array().cloned().unwrap_or_default();
    let (id, claims) = (part(0)["kid"].take(), part(1));
    let mut all = list(&serde_json::from_slice(&keys).unwrap_or_default());
    let has_key = |all: &[Value]| all.iter().any(|key| key["kid"] == id);
    let Some(issuer) = claims["iss"].as_str().filter(|_| id.is_string() && !has_key(&all)) else {
        return Ok(keys);
    };
    let failed =
        |why: &str| format!("it lacks the key of the operator's own token, and {issuer}: {why}");
    let discovery = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
    let url = get(&discovery).await.map_err(|why| failed(&why))?["jwks_uri"].take();
    let same_scheme = url.as_str().filter(|it| it.split(':').next() == issuer.split(':').next());
    let more = list(&get(same_scheme.unwrap_or_default()).await.map_err(|why| failed(&why))?);
    all.retain(|key| more.iter().all(|it| it["kid"] != key["kid"]));
    all.extend(more);
    match has_key(&all) {
        true => Ok(serde_json::json!({"keys": all}).to_string().into()),
        false => Err(failed("it lacks that key too")),
    }
}

async fn get(url: &str) -> Result<Value, String> {
    let url = Url::parse(url).map_err(|error| error.to_string())?;
    let request = http_client::for_origin(&url, None, |_| None)?.get(url);
    let response = request.send().await.map_err(http_client::describe)?;
    let status = response.status();
    let body = http_client::read_body(response, DOCUMENT_BYTES_MAX).await?;
    serde_json::from_slice(&body)
        .ok()
        .filter(|_| status.is_success())
        .ok_or(format!("status {status}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_key_that_only_the_issuer_publishes_is_added_and_an_unknown_one_is_reported() {
        let issuer = test_servers::Web::start(|request| {
            let url = format!("http://{}/keys", request.headers["host"]);
            (200, json!({"jwks_uri": url, "keys": [{"kid": "new"}]}).to_string())
        });
        let keys = Bytes::from(r#"{"keys":[{"kid":"old"}]}"#);
        let complete = async |id: &str| {
            let parts = [json!({"kid": id}), json!({"iss": issuer.url("/")})];
            complete_keys(
                keys.clone(),
                &parts.map(|it| URL_SAFE_NO_PAD.encode(it.to_string())).join("."),
            )
            .await
        };
        assert_eq!(complete("old").await.unwrap(), keys);
        assert_eq!(complete("new").await.unwrap(), r#"{"keys":[{"kid":"old"},{"kid":"new"}]}"#);
        assert!(complete("other").await.unwrap_err().contains("lacks that key too"));
    }
}
