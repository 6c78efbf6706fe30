//! HTTP request templates. Substituted values cannot inject path segments, query parameters or
//! headers.

use std::sync::Arc;

use broker_config::{HttpMethod, SinkAction};
use broker_sql::{EvalError, Query, Row, Template};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use crate::templates::{
    KeyError, Named, WHOLE_ROW, compile_named, compile_template, refuse_unless, render_example,
    render_named, require,
};

/// All but the unreserved characters. Source: RFC 3986 section 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Maximum length of a path or header value, matching the limits of common servers.
const LINE_BYTES_MAX: usize = 8_000;
/// Routing and framing headers, which only the sink may set.
const RESERVED: [&str; 6] =
    ["connection", "content-length", "expect", "host", "transfer-encoding", "upgrade"];

/// A request to a web service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpRequest {
    /// The method.
    pub method: HttpMethod,
    /// The escaped suffix of the sink's URL. It is empty, or starts with `/` or `?`.
    pub path: String,
    /// Whether the path has no placeholder, in which case a 404 is a configuration error.
    pub is_path_fixed: bool,
    /// Valid headers with names in lower case.
    pub headers: Vec<(Arc<str>, Vec<u8>)>,
    /// The body.
    pub body: Vec<u8>,
    /// The default content type. A header of the action or sink overrides it.
    pub content_type: &'static str,
}

#[derive(Clone, Debug)]
pub(crate) struct HttpTemplate {
    method: HttpMethod,
    path: Template,
    headers: Named<Template>,
    body: Template,
    /// Whether the body is an HTML form, whose values are escaped like those of a query.
    is_form: bool,
}

impl HttpTemplate {
    pub(crate) fn compile(query: &Query, action: &SinkAction) -> Result<Self, KeyError> {
        let path = compile_template(query, "path", action.path.as_deref().unwrap_or_default())?;
        let fixed = render_example(&path);
        require(!has_scheme(&fixed), "path", "specify only the part after the sink's URL")?;
        let is_escaped = fixed.bytes().all(|b| b.is_ascii_graphic() && !b"\"#<>\\`".contains(&b));
        require(is_escaped, "path", "percent-encode spaces and special characters, as in %20")?;
        require(
            is_valid_path(&fixed),
            "path",
            format_args!("use at most {LINE_BYTES_MAX} bytes, and no . or .. segment"),
        )?;
        let mut headers = compile_named(query, "headers", &action.headers)?;
        let mut is_form = false;
        for (name, value) in &mut headers {
            *name = name.to_ascii_lowercase().into();
            let value = render_example(value).to_ascii_lowercase();
            require(
                !RESERVED.contains(&&**name),
                "headers",
                format_args!("remove {name}, which is a reserved header"),
            )?;
            require(
                is_valid_header(value.as_bytes()),
                "headers",
                format_args!("{name} must be a single line of at most {LINE_BYTES_MAX} bytes"),
            )?;
            is_form |=
                &**name == "content-type" && value.starts_with("application/x-www-form-urlencoded");
        }
        let method = action.method.unwrap_or_default();
        let default =
            if matches!(method, HttpMethod::Get | HttpMethod::Delete) { "" } else { WHOLE_ROW };
        let body = compile_template(query, "body", action.body.as_deref().unwrap_or(default))?;
        // A body that is a single placeholder is treated as an already encoded form.
        Ok(Self { method, path, headers, is_form: is_form && body.sole_field().is_none(), body })
    }

    pub(crate) fn render(&self, row: &Row) -> Result<HttpRequest, EvalError> {
        let headers = render_named(&self.headers, |name, value| {
            let value = value.render(row)?;
            refuse_unless(
                is_valid_header(&value),
                format_args!("the header {name} would be too long, or contain a control character"),
            )?;
            Ok(value)
        })?;
        let body = if self.is_form {
            self.body.render_with(row, |_, value, out| {
                escape(value, out);
                Ok(())
            })?
        } else {
            self.body.render(row)?
        };
        let content_type = self.content_type(&body);
        Ok(HttpRequest {
            method: self.method,
            path: self.render_path(row)?,
            is_path_fixed: self.path.constant().is_some(),
            headers,
            body,
            content_type,
        })
    }

    fn content_type(&self, body: &[u8]) -> &'static str {
        if self.body.is_json() || serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok() {
            "application/json"
        } else if str::from_utf8(body).is_ok() {
            "text/plain; charset=utf-8"
        } else {
            "application/octet-stream"
        }
    }

    fn render_path(&self, row: &Row) -> Result<String, EvalError> {
        let bytes = self.path.render_with(row, |path, value, out| {
            // An empty last segment would address the whole collection instead of one item.
            refuse_unless(
                !value.is_empty() || out.contains(&b'?'),
                format_args!("${{{path}}} in the path is empty"),
            )?;
            escape(value, out);
            Ok(())
        })?;
        let mut path =
            String::from_utf8(bytes).ok().filter(|path| is_valid_path(path)).ok_or_else(|| {
                EvalError::new("the path would be too long, or contain a . or .. segment")
            })?;
        if !path.is_empty() && !path.starts_with(['/', '?']) {
            path.insert(0, '/');
        }
        Ok(path)
    }
}

fn escape(value: &[u8], out: &mut Vec<u8>) {
    percent_encode(value, ESCAPED).for_each(|part| out.extend_from_slice(part.as_bytes()));
}

fn has_scheme(path: &str) -> bool {
    path.starts_with("http://") || path.starts_with("https://")
}

/// Some proxies decode `%2F` before they resolve `..`, so it counts as a separator here.
fn is_valid_path(path: &str) -> bool {
    let segments = path.split('?').next().unwrap_or_default().split('/');
    let mut segments = segments.flat_map(|s| s.split("%2F")).flat_map(|s| s.split("%5C"));
    path.len() <= LINE_BYTES_MAX && !segments.any(|segment| matches!(segment, "." | ".."))
}

fn is_valid_header(value: &[u8]) -> bool {
    value.len() <= LINE_BYTES_MAX && value.iter().all(|b| !b.is_ascii_control() || *b == b'\t')
}
