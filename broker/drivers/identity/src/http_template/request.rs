//! Renders a request template, and escapes each value for its place. Pure.

use broker_config::{TemplateMethod, TemplatePurpose};
use broker_logins::ProviderRequest;
use broker_policy::Action;
use broker_remote::failure::{Failure, Result};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Method, Request};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};
use url::form_urlencoded;
use zeroize::Zeroizing;

use crate::driver::text_password;

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Web servers disconnect on a longer request line or header.
const LINE_BYTES_MAX: usize = 8_000;
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// A template, with the contents of its files.
pub(super) struct Texts<'a> {
    pub(super) method: TemplateMethod,
    /// The URL's path and query.
    pub(super) target: &'a str,
    pub(super) query: Option<Zeroizing<String>>,
    pub(super) headers: Vec<(&'a str, Zeroizing<String>)>,
    pub(super) body: Option<Zeroizing<String>>,
}

/// The placeholder values of one request.
#[derive(Clone, Copy)]
struct Values<'a> {
    purpose: TemplatePurpose,
    request: &'a ProviderRequest,
}

/// `None` if a value of the client cannot be sent in its place.
pub(super) fn render(
    texts: &Texts<'_>,
    purpose: TemplatePurpose,
    question: &ProviderRequest,
) -> Result<Option<Request<Bytes>>> {
    let values = Values { purpose, request: question };
    let not_an_object = |_| Failure::Source("the body template must be a JSON object".into());
    let body = serde_json::from_str(texts.body.as_deref().map_or("{}", |body| body));
    let body = values.render_object(body.map_err(not_an_object)?)?;
    let Some(target) = values.render_target(texts, &body)? else { return Ok(None) };
    if target.len() > LINE_BYTES_MAX
        || question.password.is_some() && text_password(question).is_none()
    {
        return Ok(None);
    }
    let mut request = Request::builder().uri(target).body(Bytes::new())?;
    for (name, template) in &texts.headers {
        // Servers trim a header's value, which would turn `ann ` into `ann`.
        let text = values.render_text(template.trim(), str::to_owned)?;
        let is_trimmed = |value: &str| value.trim().to_owned();
        let is_intact = text.len() <= LINE_BYTES_MAX
            && text == values.render_text(template.trim(), is_trimmed)?;
        let Some(value) = HeaderValue::from_bytes(text.as_bytes()).ok().filter(|_| is_intact)
        else {
            return Ok(None);
        };
        request.headers_mut().insert(name.parse::<HeaderName>()?, value);
    }
    request.headers_mut().entry(ACCEPT).or_insert(JSON);
    if texts.method == TemplateMethod::Post {
        let kind = request.headers_mut().entry(CONTENT_TYPE).or_insert(JSON);
        let is_form = kind.as_bytes().to_ascii_lowercase().starts_with(b"application/x-www-form");
        *request.body_mut() =
            if is_form { encode_form(&body) } else { Value::Object(body).to_string() }.into();
        *request.method_mut() = Method::POST;
    }
    Ok(Some(request))
}

fn encode_form(fields: &Map<String, Value>) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let pairs = fields.iter().map(|(name, value)| (name, text(value)));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

impl<'a> Values<'a> {
    /// A missing value is empty, as in EMQX.
    fn get(self, name: &str) -> &'a str {
        let question = self.request;
        let is_publish = matches!(question.access, Some((Action::Publish, _)));
        let known = question.placeholders.as_ref().and_then(|all| all.get(name));
        match name {
            _ if known.is_some() => known.map_or("", String::as_str),
            "username" => &question.username,
            "clientid" => &question.client_id,
            "password" => text_password(question).unwrap_or_default(),
            "topic" => question.access.as_ref().map_or("", |(_, topic)| topic),
            "action" if is_publish => "publish",
            "action" => "subscribe",
            "access" if is_publish => "2",
            "access" => "1",
            _ => "",
        }
    }

    fn render_text(self, template: &str, escape: impl Fn(&str) -> String) -> Result<String> {
        self.purpose.render(template, |name| escape(self.get(name))).map_err(|name| {
            Failure::Source(format!("the request has the unknown placeholder ${{{name:.64}}}"))
        })
    }

    /// Placeholders are replaced in the parsed strings, so a value cannot change the structure.
    fn render_object(self, fields: Map<String, Value>) -> Result<Map<String, Value>> {
        let field = |(name, value): (String, Value)| {
            Ok((self.render_text(&name, str::to_owned)?, self.render_json(value)?))
        };
        fields.into_iter().map(field).collect()
    }

    fn render_json(self, value: Value) -> Result<Value> {
        Ok(match value {
            Value::String(text) => self.render_text(&text, str::to_owned)?.into(),
            Value::Array(items) => {
                items.into_iter().map(|it| self.render_json(it)).collect::<Result<_>>()?
            }
            Value::Object(fields) => self.render_object(fields)?.into(),
            other => other,
        })
    }

    /// `None` if a value would be a dot segment, which servers resolve to another path.
    fn render_target(self, texts: &Texts<'_>, body: &Map<String, Value>) -> Result<Option<String>> {
        let escaped =
            |text: &str| self.render_text(text, |it| utf8_percent_encode(it, ESCAPED).to_string());
        let (path, query) = texts.target.split_once('?').unwrap_or((texts.target, ""));
        let path = escaped(if path.is_empty() { "/" } else { path })?;
        if path.replace("%2F", "/").split('/').any(|segment| segment == "." || segment == "..") {
            return Ok(None);
        }
        let parts = [
            escaped(query)?,
            escaped(texts.query.as_deref().map_or("", |more| more))?,
            if texts.method == TemplateMethod::Get { encode_form(body) } else { String::new() },
        ];
        let query = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("&");
        Ok(Some(if query.is_empty() { path } else { format!("{path}?{query}") }))
    }
}
