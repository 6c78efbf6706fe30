//! MQTT message templates for the `republish` and `bridge` actions.

use std::sync::Arc;

use broker_config::{RepublishAction, Setting};
use broker_sql::{EvalError, Path, Query, Row, Template, is_mqtt_string, is_topic};

use crate::templates::{
    KeyError, Named, WHOLE_ROW, compile_named, compile_template, refuse_unless, render_example,
    render_named, require,
};

const QOS: &[&str] = &["0", "1", "2"];
/// Values at odd indices mean true.
const RETAIN: &[&str] = &["false", "true", "0", "1"];

/// A message to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// A valid topic. It starts with `$` only if the template does.
    pub topic: String,
    /// 0 to 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// The payload.
    pub payload: Vec<u8>,
    /// User properties, all valid MQTT strings.
    pub user_properties: Vec<(Arc<str>, String)>,
}

/// Renders a [`Publication`] from a row.
#[derive(Clone, Debug)]
pub struct PublishTemplate {
    topic: Template,
    qos: Choice,
    retain: Choice,
    payload: Template,
    user_properties: Named<Template>,
}

impl PublishTemplate {
    pub(crate) fn compile(query: &Query, action: &RepublishAction) -> Result<Self, KeyError> {
        let topic = compile_template(query, "topic", &action.topic)?;
        require(
            is_topic(&render_example(&topic)),
            "topic",
            "use a topic without +, # or control characters",
        )?;
        let user_properties = compile_named(query, "user_properties", &action.user_properties)?;
        for (name, value) in &user_properties {
            let is_valid = is_mqtt_string(name) && is_mqtt_string(&render_example(value));
            require(
                is_valid,
                "user_properties",
                "use at most 65535 printable bytes in each name and value",
            )?;
        }
        let qos = action.qos.as_ref().unwrap_or(&Setting::Fixed(1));
        let retain = action.retain.as_ref().unwrap_or(&Setting::Fixed(false));
        Ok(Self {
            topic,
            qos: Choice::compile(query, "qos", qos, QOS)?,
            retain: Choice::compile(query, "retain", retain, RETAIN)?,
            payload: compile_template(
                query,
                "payload",
                action.payload.as_deref().unwrap_or(WHOLE_ROW),
            )?,
            user_properties,
        })
    }

    /// Whether the topic starts with `$`, and is therefore reserved for the broker.
    pub(crate) fn is_reserved(&self) -> bool {
        render_example(&self.topic).starts_with('$')
    }

    /// Renders the message for a row.
    ///
    /// # Errors
    /// A value is missing, or is invalid for its placeholder.
    pub fn render(&self, row: &Row) -> Result<Publication, EvalError> {
        let user_properties = render_named(&self.user_properties, |name, value| {
            let text =
                String::from_utf8(value.render(row)?).ok().filter(|text| is_mqtt_string(text));
            text.ok_or_else(|| {
                EvalError::new(format!(
                    "the user property {name} is too long, or isn't printable text"
                ))
            })
        })?;
        Ok(Publication {
            topic: self.render_topic(row)?,
            qos: self.qos.render(row, "qos", QOS)?,
            retain: self.retain.render(row, "retain", RETAIN)? % 2 == 1,
            payload: self.payload.render(row)?,
            user_properties,
        })
    }

    fn render_topic(&self, row: &Row) -> Result<String, EvalError> {
        let is_whole = self.topic.sole_field().is_some();
        let topic = self.topic.render_with(row, |path, value, out| {
            refuse_unless(!value.is_empty(), format_args!("${{{path}}} in the topic is empty"))?;
            refuse_unless(
                !value.contains(&b'/') || is_whole || is_topic_field(path),
                format_args!("${{{path}}} would add levels to the topic; to allow that, select it under a name that ends in \"topic\""),
            )?;
            let start = out.len();
            out.extend_from_slice(value);
            let rest = strip_delay_prefix(out);
            let adds_dollar = (start == 0 && value.starts_with(b"$")) || (rest.len() <= value.len() && rest.starts_with(b"$"));
            refuse_unless(!adds_dollar, format_args!("${{{path}}} would start the topic with $"))
        })?;
        String::from_utf8(topic).ok().filter(|topic| is_topic(topic)).ok_or_else(|| {
            EvalError::new("the topic would contain + or #, be too long, or not be printable text")
        })
    }
}

/// Whether the field's name marks it as a topic, so its value may span several levels.
fn is_topic_field(path: &Path) -> bool {
    path.to_string().trim_end_matches(['\'', '"']).to_ascii_lowercase().ends_with("topic")
}

/// Strips a leading `$delayed/SECONDS/`, as a bridge's remote broker may do.
fn strip_delay_prefix(topic: &[u8]) -> &[u8] {
    let rest = topic.strip_prefix(b"$delayed/").and_then(|rest| {
        let digits = rest.iter().take_while(|b| b.is_ascii_digit()).count();
        rest[digits..].strip_prefix(b"/")
    });
    rest.unwrap_or(topic)
}

/// A choice from a fixed list of values, represented by its index.
#[derive(Clone, Debug)]
enum Choice {
    Fixed(u8),
    Field(Path),
}

impl Choice {
    fn compile(
        query: &Query,
        key: &'static str,
        setting: &Setting<impl ToString>,
        words: &[&str],
    ) -> Result<Self, KeyError> {
        let text = match setting {
            Setting::Fixed(value) => value.to_string(),
            Setting::Template(text) => text.clone(),
        };
        let field = compile_template(query, key, &text)?.sole_field().cloned().map(Self::Field);
        field.or_else(|| position(words, text.as_bytes()).map(Self::Fixed)).ok_or_else(|| {
            KeyError::new(key, format!("use {} or one placeholder", words.join(", ")))
        })
    }

    fn render(&self, row: &Row, key: &str, words: &[&str]) -> Result<u8, EvalError> {
        match self {
            Self::Fixed(position) => Ok(*position),
            Self::Field(path) => position(words, &row.get(path)?.to_bytes()).ok_or_else(|| {
                EvalError::new(format!("{key}: ${{{path}}} must be one of {}", words.join(", ")))
            }),
        }
    }
}

fn position(words: &[&str], word: &[u8]) -> Option<u8> {
    words.iter().position(|known| known.as_bytes() == word)?.try_into().ok()
}
