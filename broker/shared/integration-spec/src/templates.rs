//! Template helpers shared by all rule actions.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

pub(crate) use broker_config::KeyError;
use broker_config::{KeyPath, Step};
use broker_sql::{EvalError, Part, Query, Template};

/// Maximum headers or user properties per action.
const NAMED_MAX: usize = 64;
/// The template of the whole row as JSON.
pub(crate) const WHOLE_ROW: &str = "${.}";

pub(crate) fn require(
    holds: bool,
    key: &'static str,
    advice: impl Display,
) -> Result<(), KeyError> {
    if holds { Ok(()) } else { Err(KeyError::new(key, advice)) }
}

/// Rejects the row unless the condition is true. `reason` must not include message content.
pub(crate) fn refuse_unless(holds: bool, reason: impl Display) -> Result<(), EvalError> {
    if holds { Ok(()) } else { Err(EvalError::new(reason.to_string())) }
}

/// Parses a template and checks that it references only fields that the query selects.
pub(crate) fn compile_template(
    query: &Query,
    key: impl Into<KeyPath>,
    text: &str,
) -> Result<Template, KeyError> {
    let template =
        Template::parse(text).and_then(|parsed| query.check_template(&parsed).map(|()| parsed));
    template.map_err(|error| KeyError::new(key, error))
}

/// Headers or user properties.
pub(crate) type Named<T> = Vec<(Arc<str>, T)>;

pub(crate) fn compile_named(
    query: &Query,
    key: &'static str,
    texts: &BTreeMap<String, String>,
) -> Result<Named<Template>, KeyError> {
    require(texts.len() <= NAMED_MAX, key, format_args!("specify at most {NAMED_MAX}"))?;
    texts
        .iter()
        .map(|(name, text)| {
            let path = KeyPath::from(key).join(Step::Name(name.clone()));
            Ok((name.as_str().into(), compile_template(query, path, text)?))
        })
        .collect()
}

pub(crate) fn render_named<T>(
    templates: &Named<Template>,
    render: impl Fn(&str, &Template) -> Result<T, EvalError>,
) -> Result<Named<T>, EvalError> {
    templates.iter().map(|(name, value)| Ok((name.clone(), render(name, value)?))).collect()
}

/// Renders the template with dummy values, so that its fixed parts can be validated.
pub(crate) fn render_example(template: &Template) -> String {
    let parts = template.parts().iter().map(|part| match part {
        Part::Text(text) => text.as_str(),
        Part::Field(_) => "1",
    });
    parts.collect()
}
