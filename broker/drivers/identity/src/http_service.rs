//! The HTTP identity provider: a web service checks passwords and optionally authorises topics.

use std::collections::BTreeMap;

use broker_config::{HttpRequest, HttpResponse, HttpSource};
use broker_logins::{Identity, ProviderRequest, ProviderResponse, Refusal};
use broker_policy::Action;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Request, StatusCode};
use serde_json::Value;
use url::form_urlencoded;

use crate::driver::{ProviderClient, text_password};
use crate::restrictions::merge_restrictions;
use crate::user_entry::{self, Entry, READ, SUBSCRIBE, WRITE};
use broker_remote::failure::{Failure, Result};
use broker_remote::http_client::{Endpoint, unexpected_status};
use broker_remote::pool::Pool;
use broker_remote::secret_files;

const DENIED: ProviderResponse = ProviderResponse::Refused(Refusal::Denied);

pub(crate) struct Service {
    config: HttpSource,
    login: Pool<Endpoint>,
    superuser: Option<Pool<Endpoint>>,
    acl: Option<Pool<Endpoint>>,
}

/// The user that a request is about.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub(crate) name: &'a str,
    /// Whether the request has the field `username`.
    pub(crate) is_named: bool,
    /// The user's token, for the header `Authorization`.
    pub(crate) token: Option<&'a str>,
}

impl<'a> Subject<'a> {
    pub(crate) const fn named(name: &'a str) -> Self {
        Self { name, is_named: true, token: None }
    }
}

type Fields<'a> = Vec<(&'a str, Value)>;

impl Service {
    pub(crate) fn new(config: &HttpSource, requests_max: u32) -> Result<Self> {
        let pool = |url: &str| -> Result<_> {
            Ok(Pool::new(Endpoint::new(url, &config.tls)?, requests_max.try_into().ok()))
        };
        Ok(Self {
            login: pool(&config.url)?,
            superuser: config.superuser_url.as_deref().map(pool).transpose()?,
            acl: config.acl_url.as_deref().map(pool).transpose()?,
            config: config.clone(),
        })
    }

    /// Calls the login URL.
    pub(crate) async fn log_in(
        &self,
        user: Subject<'_>,
        fields: Fields<'_>,
    ) -> Result<ProviderResponse> {
        self.post(&self.login, user, fields).await
    }

    /// Runs the superuser check. Other users are authorised per topic.
    pub(crate) async fn add_permissions(
        &self,
        user: Subject<'_>,
        identity: &mut Identity,
    ) -> Result<()> {
        if let Some(pool) = &self.superuser {
            let answer = self.post(pool, user, Vec::new()).await?;
            identity.is_superuser = matches!(answer, ProviderResponse::Accepted(_));
            if let ProviderResponse::Accepted(limits) = answer {
                merge_restrictions(identity, limits)?;
            }
        }
        identity.is_checked_per_topic = self.acl.is_some() && !identity.is_superuser;
        Ok(())
    }

    /// Handles a topic authorisation request; `None` for any other request.
    pub(crate) async fn authorize_topic(
        &self,
        user: Subject<'_>,
        question: &ProviderRequest,
    ) -> Result<Option<ProviderResponse>> {
        let Some((action, topic)) = &question.access else { return Ok(None) };
        let (access, pool) = match (action, &self.acl) {
            (Action::Receive, Some(pool)) => (READ, pool),
            (Action::Publish, Some(pool)) => (WRITE, pool),
            (Action::Subscribe, Some(pool)) => (SUBSCRIBE, pool),
            _ => return Ok(Some(DENIED)),
        };
        let client_id = question.client_id.as_str();
        let fields = vec![
            ("clientid", client_id.into()),
            ("topic", (&**topic).into()),
            ("acc", access.into()),
        ];
        self.post(pool, user, fields).await.map(Some)
    }

    async fn post(
        &self,
        pool: &Pool<Endpoint>,
        user: Subject<'_>,
        mut fields: Fields<'_>,
    ) -> Result<ProviderResponse> {
        if user.is_named {
            fields.insert(0, ("username", user.name.into()));
        }
        let mut request = self.request(fields).await?;
        if let Some(token) = user.token {
            // A client must not be able to cause a provider failure.
            let Ok(value) = HeaderValue::from_bytes(format!("Bearer {token}").as_bytes()) else {
                return Ok(ProviderResponse::NotMine);
            };
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        let (status, body) = pool.send(&request).await?;
        parse_response(self.config.response, status, &body, user.name)
    }

    async fn request(&self, fields: Fields<'_>) -> Result<Request<Bytes>> {
        let (content_type, body) = match self.config.request {
            HttpRequest::Json => {
                ("application/json", serde_json::to_string(&BTreeMap::from_iter(fields))?)
            }
            HttpRequest::Form => {
                let pairs = fields
                    .iter()
                    .filter_map(|(name, value)| Some((name, user_entry::as_name(value)?)));
                (
                    "application/x-www-form-urlencoded",
                    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish(),
                )
            }
        };
        let mut request =
            Request::post("/").header(CONTENT_TYPE, content_type).body(body.into())?;
        if let Some(token) =
            secret_files::read_optional_secret(self.config.bearer_token.as_ref()).await?
        {
            let value = HeaderValue::from_bytes(format!("Bearer {}", *token).as_bytes())?;
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        for (name, value) in &self.config.headers {
            let value = HeaderValue::from_bytes(secret_files::read_secret(value).await?.as_bytes())
                .map_err(|e| Failure::from(e).context(name))?;
            request.headers_mut().insert(name.parse::<HeaderName>()?, value);
        }
        Ok(request)
    }
}

impl ProviderClient for Service {
    fn decides_topics(&self) -> bool {
        self.acl.is_some()
    }

    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        _: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async move {
            let user = Subject::named(&question.username);
            if let Some(answer) = self.authorize_topic(user, question).await? {
                return Ok(answer);
            }
            let Some(password) = text_password(question) else {
                return Ok(ProviderResponse::NotMine);
            };
            let client_id = question.client_id.as_str();
            let fields = vec![("password", password.into()), ("clientid", client_id.into())];
            let mut answer = self.log_in(user, fields).await?;
            if let ProviderResponse::Accepted(identity) = &mut answer {
                self.add_permissions(user, identity).await?;
            }
            Ok(answer)
        })
    }
}

fn parse_response(
    form: HttpResponse,
    status: StatusCode,
    body: &[u8],
    username: &str,
) -> Result<ProviderResponse> {
    match status.as_u16() {
        200..300 => {}
        404 => return Ok(ProviderResponse::NotMine),
        405 | 407 | 408 | 415 | 429 => return Err(unexpected_status(status)),
        400..500 => return Ok(DENIED),
        _ => return Err(unexpected_status(status)),
    }
    let lacks = |field| Failure::Source(format!("the response must be a JSON object with {field}"));
    let json = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let entry = Entry(serde_json::from_slice(json).unwrap_or_default());
    let is_accepted = match form {
        HttpResponse::Status => body.trim_ascii() != b"deny",
        HttpResponse::Text => body == b"ok",
        HttpResponse::Json => {
            // Go services write "Ok", and may omit it when false.
            let fields: BTreeMap<String, Value> =
                serde_json::from_slice(body).map_err(|_| lacks("\"ok\""))?;
            fields.iter().any(|(name, value)| name.eq_ignore_ascii_case("ok") && *value == true)
        }
        HttpResponse::Identity => {
            return match entry.0.get("result").and_then(Value::as_str) {
                Some("allow" | "deny") if entry.is_disabled()? => {
                    Ok(ProviderResponse::Refused(Refusal::Disabled))
                }
                Some("allow") => entry.identity(username).map(ProviderResponse::Accepted),
                Some("deny") => Ok(DENIED),
                Some("ignore") => Ok(ProviderResponse::NotMine),
                _ => Err(lacks(r#""result": "allow", "deny" or "ignore""#)),
            };
        }
    };
    // Services for EMQX and VerneMQ refuse a login with the status 200.
    let result = entry.0.get("result").unwrap_or(&Value::Null);
    if !is_accepted || result == "deny" || !result["error"].is_null() {
        return Ok(DENIED);
    }
    if result == "ignore" || result == "next" {
        return Ok(ProviderResponse::NotMine);
    }
    entry.accept(Identity::named(username))
}
