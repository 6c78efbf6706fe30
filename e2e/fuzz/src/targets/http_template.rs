//! Fuzzes the request templates of HTTP authentication and authorisation.

use broker_config::{HttpTemplate, TemplatePurpose};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "http_template",
    check,
    seeds: || {
        let lines = [
            "http://auth:8080/users/${username}?id=${clientid}",
            "https://auth?topic=${topic}&action=${action}",
            "http://auth/${client_attrs.site}/${$}{username}",
            "http://[::1]/${password}${peerhost}",
            "http://auth/${username",
            "Bearer ${unknown}",
        ];
        lines.map(|text| text.as_bytes().to_vec()).into()
    },
    words: &[b"${", b"}", b"${$}", b"${username}", b"://", b"/", b"?", "é".as_bytes()],
    bytes_max: 320,
};

/// Stands for a value. The check removes it from the template.
const MARKER: &str = "\u{E000}";
/// A value that looks like parts of a template.
const VALUE: &str = "username}${clientid}${";

/// A client's value is inserted as it is, and does not change how the template is read.
fn check(input: &[u8]) {
    let url = String::from_utf8_lossy(input).replace(MARKER, "");
    let template = HttpTemplate { url, ..HttpTemplate::default() };
    let (_, target) = template.split_url();
    assert!(target.is_empty() || target.starts_with(['/', '?']), "{target}");
    for purpose in [TemplatePurpose::Authentication, TemplatePurpose::Authorization] {
        let render = |value: &str| purpose.render(&template.url, |_| value.to_owned());
        assert_eq!(render(MARKER).map(|text| text.replace(MARKER, VALUE)), render(VALUE));
    }
}
