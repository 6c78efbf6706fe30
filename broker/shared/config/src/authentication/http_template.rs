//! HTTP requests with EMQX's placeholders, for authentication and authorisation. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::outbound_connection::{RemoteTls, Secret};
use crate::raw::is_default;

/// The placeholders of every request.
const OF_CLIENT: [&str; 7] = [
    "username",
    "clientid",
    "peerhost",
    "peerport",
    "proto_name",
    "cert_common_name",
    "cert_subject",
];
const OF_AUTHORIZATION: [&str; 5] = ["action", "access", "topic", "qos", "retain"];
/// The prefix of the attributes that authentication has returned.
pub const ATTRIBUTE_PREFIX: &str = "client_attrs.";

/// An HTTP request with placeholders such as `${username}`, for a service written for EMQX.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpTemplate {
    /// The request method; default: `post`.
    #[serde(skip_serializing_if = "is_default")]
    pub method: TemplateMethod,
    /// The URL, with placeholders in its path and query.
    pub url: String,
    /// An addition to the URL's query, such as `key=SECRET`.
    pub query: Option<Secret>,
    /// Request headers. `Content-Type` selects JSON (default) or a form.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Secret>,
    /// A JSON object, with placeholders in its strings. With `get`, it is sent as the query.
    pub body: Option<Secret>,
    /// TLS settings for the connection.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// The method of a request.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum TemplateMethod {
    /// POST.
    #[default]
    Post,
    /// GET.
    Get,
}

/// `[authentication.authorization]`: a service that authorises publishes and subscriptions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpAuthorization {
    /// The request.
    pub request: HttpTemplate,
    /// Whether the service decides before the ACLs. By default, it decides if no ACL rule matches.
    #[serde(skip_serializing_if = "is_default")]
    pub before_acls: bool,
    /// How long a connection caches a decision, 0 to 86,400; default: 60.
    pub cache_seconds: Option<u32>,
}

/// What a request is for, which determines its placeholders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplatePurpose {
    /// A login.
    Authentication,
    /// A publish or subscription.
    Authorization,
}

impl TemplatePurpose {
    /// Whether its requests have this placeholder.
    pub fn has_placeholder(self, name: &str) -> bool {
        OF_CLIENT.contains(&name)
            || match self {
                Self::Authentication => name == "password",
                Self::Authorization => {
                    OF_AUTHORIZATION.contains(&name) || name.starts_with(ATTRIBUTE_PREFIX)
                }
            }
    }

    /// Replaces each placeholder once, so that a value is never expanded. `${$}` is a dollar sign.
    ///
    /// # Errors
    /// The name of a placeholder that these requests lack.
    pub fn render(self, text: &str, value: impl Fn(&str) -> String) -> Result<String, &str> {
        replace_placeholders(text, |name| match name {
            "$" => Ok("$".to_owned()),
            _ if self.has_placeholder(name) => Ok(value(name)),
            _ => Err(name),
        })
    }
}

/// Replaces each `${NAME}` in the text.
///
/// # Errors
/// The first error of `replace`.
pub fn replace_placeholders<'a, E>(
    mut text: &'a str,
    mut replace: impl FnMut(&'a str) -> Result<String, E>,
) -> Result<String, E> {
    let mut made = String::new();
    while let Some((before, rest)) = text.split_once("${")
        && let Some((name, after)) = rest.split_once('}')
    {
        made += before;
        made += &replace(name)?;
        text = after;
    }
    Ok(made + text)
}

impl HttpTemplate {
    /// The URL's scheme with its authority, and its path with its query.
    pub fn split_url(&self) -> (&str, &str) {
        let host = self.url.find("://").map_or(0, |at| at + 3);
        let end = self.url[host..].find(['/', '?']).map_or(self.url.len(), |at| host + at);
        self.url.split_at(end)
    }
}
