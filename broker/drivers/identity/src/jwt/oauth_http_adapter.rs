//! Connects the `oauth2` crate to the broker's HTTP client.
//!
//! `openidconnect` would add a second implementation of JWT and RSA beside the one that verifies
//! MQTT logins, so ID tokens go through [`super::key_cache`] instead.

use std::io;
use std::time::Duration;

use broker_remote::failure::{Failure, Result};
use broker_remote::{Endpoint, Protocol as _, http_client};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, StatusCode};
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AccessToken, AsyncHttpClient, HttpRequest, HttpResponse, RefreshToken, Scope,
    StandardRevocableToken, TokenResponse,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(super) type Client = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

/// The fields of a token response that a login needs. The crate's own type rejects providers that
/// send `expires_in` as a string or `scope` as a list.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Tokens {
    pub(super) access_token: AccessToken,
    /// `AccessToken` keeps it out of `Debug`.
    pub(super) id_token: AccessToken,
}

impl TokenResponse for Tokens {
    type TokenType = BasicTokenType;

    fn access_token(&self) -> &AccessToken {
        &self.access_token
    }

    fn token_type(&self) -> &BasicTokenType {
        &BasicTokenType::Bearer
    }

    fn expires_in(&self) -> Option<Duration> {
        None
    }

    fn refresh_token(&self) -> Option<&RefreshToken> {
        None
    }

    fn scopes(&self) -> Option<&Vec<Scope>> {
        None
    }
}

/// One endpoint of the provider.
pub(super) struct Transport(pub(super) Endpoint);

impl Transport {
    /// Returns the body of a successful response. Some providers send errors with status 200.
    pub(super) async fn send(&self, request: Request<Bytes>) -> Result<Bytes> {
        let mut connection = self.0.connect().await?;
        let (status, body) = self.0.exchange(&mut connection, &request).await?;
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        match response["error"].as_str() {
            Some(code) => {
                Err(Failure::Source(oauth_error(code, response["error_description"].as_str())))
            }
            None if status == StatusCode::OK => Ok(body),
            None => Err(http_client::unexpected_status(status)),
        }
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = io::Error;
    type Future = BoxFuture<'c, io::Result<HttpResponse>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            match self.send(request.map(Bytes::from)).await {
                Ok(body) => Ok(HttpResponse::new(body.into())),
                Err(failure) => Err(io::Error::other(failure.text())),
            }
        })
    }
}

/// A provider's `error` and `error_description` as one line of limited length.
/// Spec: RFC 6749 sections 4.1.2.1 and 5.2.
#[must_use]
pub fn oauth_error(code: &str, description: Option<&str>) -> String {
    let description = description.map(|text| format!(": {text}")).unwrap_or_default();
    Failure::Source(format!("{code:?}{description}")).text()
}
