//! The HTTP (webhook) sink. Redirects are not followed, so credentials cannot leak.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_config::{HttpSink, SinkSpec};
use broker_integration_spec::HttpRequest;
use broker_redact::{REDACTED, Sensitive, known_phrase};
use broker_remote::{Endpoint, Failure, Protocol, read_optional_secret, read_secret};
use broker_sql::Value;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use tokio::sync::Mutex;

use crate::{Driver, Item, Link, Outcome, Result, bisect};

/// A longer response closes the connection, but its status still applies.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// Maximum `Retry-After` delay.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// InfluxDB's errors that the status may show.
const PHRASES: [&str; 3] = ["database is required", "database not found", "field type conflict"];

pub(crate) struct Webhook {
    config: HttpSink,
    link: Link<Service>,
    connections_max: usize,
    /// The `Retry-After` deadline, and the status that came with it.
    pause: Mutex<Option<(Instant, StatusCode)>>,
}

struct Service(Endpoint);

/// What the sink adds to every request, from the current contents of its files.
struct Common {
    headers: HeaderMap,
    query: Option<String>,
    /// The credentials among them, which a service may echo in an error.
    secrets: Vec<String>,
}

impl Webhook {
    pub(crate) fn new(config: &HttpSink, spec: &SinkSpec) -> Result<Self> {
        let link = Link::new(Service(Endpoint::new(&config.url, &config.tls)?), spec);
        Ok(Self {
            config: config.clone(),
            link,
            connections_max: spec.connections_max.max(1).into(),
            pause: Mutex::default(),
        })
    }

    const fn is_batched(&self) -> bool {
        self.config.json_array || self.config.lines.is_some()
    }

    async fn common_parts(&self) -> Result<Common> {
        let HttpSink { username, password, bearer_token, query, .. } = &self.config;
        let (mut headers, mut secrets) = (HeaderMap::new(), Vec::new());
        if let Some(username) = read_optional_secret(username.as_ref()).await? {
            let password = read_optional_secret(password.as_ref()).await?.unwrap_or_default();
            let login = BASE64_STANDARD.encode(format!("{}:{}", *username, *password));
            headers.insert(AUTHORIZATION, format!("Basic {login}").parse()?);
            secrets.extend([login, password.to_string()]);
        }
        if let Some(token) = read_optional_secret(bearer_token.as_ref()).await? {
            let value = HeaderValue::from_bytes(format!("Bearer {}", *token).as_bytes());
            headers.insert(
                AUTHORIZATION,
                value.map_err(|e| Failure::from(e).context("the bearer token"))?,
            );
            secrets.push(token.to_string());
        }
        for (name, value) in &self.config.headers {
            let text = read_secret(value).await?;
            let value = HeaderValue::from_bytes(text.as_bytes())
                .map_err(|e| Failure::from(e).context(name))?;
            // The credential may follow a scheme, such as `Token`.
            secrets.extend(text.rsplit(' ').next().map(str::to_owned));
            headers.insert(name.parse::<HeaderName>()?, value);
        }
        let query = read_optional_secret(query.as_ref()).await?.map(|it| it.to_string());
        // An invalid query must not make every message a dead letter.
        if query
            .as_ref()
            .is_some_and(|it| it.contains('#') || format!("/?{it}").parse::<Uri>().is_err())
        {
            return Err(Failure::Source("the sink's query is invalid: percent-encode it".into()));
        }
        let pairs = query.iter().flat_map(|it| it.split('&'));
        for value in pairs.map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value)) {
            secrets.extend([value.into(), percent_decode_str(value).decode_utf8_lossy().into()]);
        }
        Ok(Common { headers, query, secrets })
    }

    /// Sends the requests sequentially.
    async fn send_all(
        &self,
        items: &[Item<'_>],
        calls: &[&HttpRequest],
        common: &Common,
    ) -> Vec<Outcome> {
        let runs = bisect::adjacent_ranges(calls, |a, b| {
            self.is_batched()
                && (a.method, &a.path) == (b.method, &b.path)
                && untraced(a).eq(untraced(b))
        });
        let written = bisect::write(runs, |run| async move {
            let (items, calls) = (&items[run.clone()], &calls[run]);
            match self.request(items, calls, common) {
                Ok(request) => {
                    let (status, body) = self.send(request).await?;
                    let reason = || describe_error(status, &body, &common.secrets);
                    classify_status(status, reason, self.is_batched(), calls[0].is_path_fixed)
                }
                Err(failure) => Ok(Outcome::refused(failure.text())),
            }
        });
        written.await
    }

    async fn send(&self, request: Request<Bytes>) -> Result<(StatusCode, Bytes)> {
        let pause = *self.pause.lock().await;
        if let Some((_, status)) = pause.filter(|(end, _)| Instant::now() < *end) {
            return Err(Failure::Source(format!("the service returned {status} with Retry-After")));
        }
        let (status, headers, body) = self.link.send(Some(request)).await?;
        if let (429 | 503, Some(pause)) = (status.as_u16(), retry_after(&headers, Timestamp::now()))
        {
            *self.pause.lock().await = Some((Instant::now() + pause, status));
        }
        Ok((status, body))
    }

    /// One request for calls that differ in their bodies only.
    fn request(
        &self,
        items: &[Item<'_>],
        calls: &[&HttpRequest],
        common: &Common,
    ) -> Result<Request<Bytes>> {
        let first = calls[0];
        let (body, content_type) = if self.config.json_array {
            (json_array(calls)?, "application/json")
        } else if let Some(format) = self.config.lines {
            let bodies = calls.iter().map(|call| &call.body[..]);
            crate::http_lines::encode(format, bodies).map_err(|why| Failure::User(why.into()))?
        } else {
            (first.body.clone(), first.content_type)
        };
        let mut headers = HeaderMap::new();
        headers.insert("idempotency-key", idempotency_key(items).parse()?);
        if !body.is_empty() {
            headers.insert(CONTENT_TYPE, content_type.parse()?);
        }
        headers.extend(common.headers.clone());
        // A request can belong to only one trace.
        for (name, value) in first.headers.iter().filter(|it| calls.len() == 1 || !is_trace(&it.0))
        {
            let value =
                HeaderValue::from_bytes(value).map_err(|e| Failure::from(e).context(name))?;
            headers.insert(name.parse::<HeaderName>()?, value);
        }
        let target =
            join_url(self.link.pool.protocol().0.target(), &first.path, common.query.as_deref());
        let mut request =
            Request::builder().method(first.method.as_str()).uri(target).body(body.into())?;
        *request.headers_mut() = headers;
        Ok(request)
    }
}

fn is_trace(header: &str) -> bool {
    broker_integration_spec::TRACE_HEADERS.contains(&header)
}

fn untraced(call: &HttpRequest) -> impl Iterator<Item = (&str, &[u8])> {
    call.headers.iter().map(|(name, value)| (&**name, &**value)).filter(|(name, _)| !is_trace(name))
}

impl Driver for Webhook {
    fn probe<'a>(&'a self, _: &'a [&str]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.common_parts().await?;
            self.link.send(None).await.map(drop)
        })
    }

    fn write<'a>(
        &'a self,
        items: &'a [Item<'_>],
        ordered: bool,
    ) -> BoxFuture<'a, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let calls = requests!(items, Http);
            let common = self.common_parts().await?;
            let connections = if ordered || self.is_batched() { 1 } else { self.connections_max };
            let share = items.len().div_ceil(connections);
            let mut shares = Vec::new();
            for (items, calls) in items.chunks(share).zip(calls.chunks(share)) {
                shares.push(self.send_all(items, calls, &common));
            }
            Ok(join_all(shares).await.concat())
        })
    }
}

impl Protocol for Service {
    type Connection = <Endpoint as Protocol>::Connection;
    /// `None` only checks the connection, because any request might have an effect.
    type Request = Option<Request<Bytes>>;
    type Reply = (StatusCode, HeaderMap, Bytes);

    fn address(&self) -> &str {
        self.0.address()
    }

    async fn connect(&self) -> Result<Self::Connection> {
        self.0.connect().await
    }

    async fn exchange(
        &self,
        connection: &mut Self::Connection,
        request: &Self::Request,
    ) -> Result<Self::Reply> {
        let Some(request) = request else {
            connection.0.ready().await?;
            return Ok(Default::default());
        };
        let (head, body) = self.0.send(connection, request.clone()).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        Ok((head.status, head.headers, body.map(|it| it.to_bytes()).unwrap_or_default()))
    }
}

/// Reads `Retry-After`, which has seconds or a date.
fn retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let pause = text.parse().map(Duration::from_secs).ok().or_else(|| {
        let end = jiff::fmt::rfc2822::parse(text).ok()?.timestamp();
        end.duration_since(now).try_into().ok()
    });
    Some(pause?.min(PAUSE_MAX))
}

/// The full text quotes the response without `secrets`. The redacted one quotes only known phrases.
fn describe_error(status: StatusCode, body: &[u8], secrets: &[String]) -> Sensitive {
    let mut body = String::from_utf8_lossy(body).into_owned();
    for secret in secrets.iter().filter(|it| !it.is_empty()) {
        // A JSON response escapes quotes and backslashes.
        let escaped = secret.replace('\\', r"\\").replace('"', "\\\"");
        body = body.replace(&escaped, REDACTED).replace(secret, REDACTED);
    }
    let with = |detail: &str| match detail {
        "" => format!("the service returned {status}"),
        _ => format!("the service returned {status}: {detail}"),
    };
    Sensitive::new(with(&known_phrase(&body, &PHRASES).unwrap_or_default()), with(body.trim()))
}

fn classify_status(
    status: StatusCode,
    reason: impl Fn() -> Sensitive,
    is_batched: bool,
    is_path_fixed: bool,
) -> Result<Outcome> {
    match status.as_u16() {
        200..300 => Ok(Outcome::Delivered),
        // Databases also return it for a mistake in the URL.
        400 if is_batched => Ok(Outcome::ambiguous(reason(), true)),
        400 | 413 | 422 => Ok(Outcome::refused(reason())),
        401 | 407 | 408 | 421 | 423 | 425 | 429 | 502..=504 => {
            Err(Failure::Source(reason().to_string()))
        }
        // One of several backends may be failing, or lack a statically configured path.
        other => Ok(Outcome::ambiguous(reason(), other < 500 && !is_path_fixed)),
    }
}

/// Appends an action's path and query to those of the sink's URL, and then the sink's `secret` query.
fn join_url(base: &Uri, suffix: &str, secret: Option<&str>) -> String {
    let (path, query) = suffix.split_once('?').map_or((suffix, None), |(p, q)| (p, Some(q)));
    let start = if path.is_empty() { base.path() } else { base.path().trim_end_matches('/') };
    let mut target = format!("{start}{path}");
    for (mark, query) in
        ["?", "&", "&"].into_iter().zip([base.query(), query, secret].into_iter().flatten())
    {
        target.extend([mark, query]);
    }
    target
}

fn json_array(calls: &[&HttpRequest]) -> Result<Vec<u8>> {
    let mut array = Vec::new();
    for call in calls {
        // A body such as `1,2` would become two elements.
        Value::from_json(&call.body)
            .map_err(|_| Failure::User("cannot batch a body that is not JSON".into()))?;
        array.push(if array.is_empty() { b'[' } else { b',' });
        array.extend(call.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&call.body));
    }
    array.push(b']');
    Ok(array)
}

/// Two requests have the same key only if they carry the same items of the same action.
fn idempotency_key(items: &[Item<'_>]) -> String {
    let first = format!("{}.{}", items[0].key(), items[0].action);
    if items.len() == 1 {
        return first;
    }
    let mut hasher = DefaultHasher::new();
    items.iter().for_each(|item| (item.id, item.row).hash(&mut hasher));
    format!("{first}+{:016x}", hasher.finish())
}
