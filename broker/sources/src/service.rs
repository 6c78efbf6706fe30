//! The source `http`: a web service checks the password.

use std::collections::BTreeMap;

use broker_config::{HttpRequest, HttpResponse, HttpSource};
use broker_identity::{Answer, Identity, Question, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderName, Request, StatusCode};
use serde_json::Value;
use url::form_urlencoded;

use crate::driver::{Ask, text_password};
use crate::entry::Entry;
use crate::failure::{Failure, Result};
use crate::files;
use crate::pool::Pool;
use crate::web::{Endpoint, unexpected};

const DENIED: Answer = Answer::Refused(Refusal::Denied);

pub(crate) struct Service {
    config: HttpSource,
    login: Pool<Endpoint>,
    superuser: Option<Pool<Endpoint>>,
}

impl Service {
    pub(crate) fn new(config: &HttpSource, requests_max: u32) -> Result<Self> {
        let pool = |url: &str| -> Result<_> {
            Ok(Pool::new(Endpoint::new(url, &config.tls)?, requests_max.try_into().ok()))
        };
        Ok(Self {
            login: pool(&config.url)?,
            superuser: config.superuser_url.as_deref().map(pool).transpose()?,
            config: config.clone(),
        })
    }

    pub(crate) async fn is_superuser(&self, username: &str) -> Result<bool> {
        let Some(pool) = &self.superuser else { return Ok(false) };
        let (status, body) = pool.send(&self.request(&[("username", username)]).await?).await?;
        Ok(matches!(read(self.config.response, status, &body, username)?, Answer::Accepted(_)))
    }

    async fn request(&self, fields: &[(&str, &str)]) -> Result<Request<Bytes>> {
        let (content_type, body) = match self.config.request {
            HttpRequest::Json => {
                let object: BTreeMap<_, _> = fields.iter().copied().collect();
                ("application/json", serde_json::to_string(&object)?)
            }
            HttpRequest::Form => (
                "application/x-www-form-urlencoded",
                form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish(),
            ),
        };
        let mut request =
            Request::post("/").header(CONTENT_TYPE, content_type).body(body.into())?;
        if let Some(token) = files::optional_secret(self.config.bearer_token.as_ref()).await? {
            request.headers_mut().insert(AUTHORIZATION, format!("Bearer {}", *token).parse()?);
        }
        for (name, value) in &self.config.headers {
            let value =
                files::secret(value).await?.parse().map_err(|e| Failure::from(e).at(name))?;
            request.headers_mut().insert(name.parse::<HeaderName>()?, value);
        }
        Ok(request)
    }
}

impl Ask for Service {
    fn ask<'a>(&'a self, question: &'a Question, _: u64) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            let Some(password) = text_password(question) else { return Ok(Answer::NotMine) };
            let username = question.username.as_str();
            let fields =
                [("username", username), ("password", password), ("clientid", &question.client_id)];
            let (status, body) = self.login.send(&self.request(&fields).await?).await?;
            let mut answer = read(self.config.response, status, &body, username)?;
            if let Answer::Accepted(identity) = &mut answer {
                identity.is_superuser = self.is_superuser(username).await?;
            }
            Ok(answer)
        })
    }
}

fn read(form: HttpResponse, status: StatusCode, body: &[u8], username: &str) -> Result<Answer> {
    match status.as_u16() {
        200..300 => {}
        404 => return Ok(Answer::NotMine),
        405 | 407 | 408 | 415 | 429 => return Err(unexpected(status)),
        400..500 => return Ok(DENIED),
        _ => return Err(unexpected(status)),
    }
    let lacks = |field| Failure::Source(format!("the response must be a JSON object with {field}"));
    let is_accepted = match form {
        HttpResponse::Status => true,
        HttpResponse::Text => body == b"ok",
        HttpResponse::Json => {
            // Services in Go write "Ok", and may leave it out when it is false.
            let fields: BTreeMap<String, Value> =
                serde_json::from_slice(body).map_err(|_| lacks("\"ok\""))?;
            fields.iter().any(|(name, value)| name.eq_ignore_ascii_case("ok") && *value == true)
        }
        HttpResponse::Identity => {
            let entry = Entry(serde_json::from_slice(body).unwrap_or_default());
            return match entry.0.get("result").and_then(Value::as_str) {
                Some("allow" | "deny") if entry.is_disabled()? => {
                    Ok(Answer::Refused(Refusal::Disabled))
                }
                Some("allow") => entry.identity(username).map(Answer::Accepted),
                Some("deny") => Ok(DENIED),
                Some("ignore") => Ok(Answer::NotMine),
                _ => Err(lacks(r#""result": "allow", "deny" or "ignore""#)),
            };
        }
    };
    Ok(if is_accepted { Answer::Accepted(Identity::named(username)) } else { DENIED })
}
