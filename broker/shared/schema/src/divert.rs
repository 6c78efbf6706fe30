//! Topic templates for diverting invalid messages.

use std::fmt::Write as _;

use broker_sql::{Message, Part, Template, is_mqtt_string, is_topic};
use mqtt_protocol::topic::{LEVELS_MAX, TOPIC_BYTES_MAX, TopicName};

use crate::SchemaError;

const KEY: &str = "on_failure.topic";

/// A compiled template.
#[derive(Debug)]
pub(crate) struct Diversion(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Text(String),
    Topic,
    ClientId,
    Username,
}

impl Diversion {
    pub(crate) fn compile(text: &str) -> Result<Self, SchemaError> {
        // HiveMQ writes `$clientId`, which would be plain text here.
        let is_bare = |name: &&str| text.to_lowercase().contains(&format!("${name}"));
        if let Some(name) = ["topic", "clientid", "username"].into_iter().find(is_bare) {
            return Err(SchemaError::new(KEY, format!("write ${{{name}}}, with braces")));
        }
        let template = Template::parse(text).map_err(|error| SchemaError::of_syntax(KEY, error))?;
        let pieces = template.parts().iter().map(|part| match part {
            Part::Text(text) => Ok(Piece::Text(text.clone())),
            Part::Field(path) => match path.to_string().as_str() {
                "topic" => Ok(Piece::Topic),
                "clientid" => Ok(Piece::ClientId),
                "username" => Ok(Piece::Username),
                other => Err(SchemaError::new(
                    KEY,
                    format!("replace ${{{other}}} with ${{topic}}, ${{clientid}} or ${{username}}"),
                )),
            },
        });
        let diversion = Self(pieces.collect::<Result<_, _>>()?);
        let sample =
            Message { topic: "t", client_id: "c", username: Some("u"), ..Message::default() };
        match (&diversion.0[..], diversion.topic(&sample)) {
            ([Piece::Topic], _) => {
                Err(SchemaError::new(KEY, "specify a different topic, such as invalid/${topic}"))
            }
            ([Piece::Text(text)], _) if is_valid_target(text) => Ok(diversion),
            (_, Some(_)) => Ok(diversion),
            (_, None) => Err(SchemaError::new(
                KEY,
                "specify a topic without + and # that doesn't start with $",
            )),
        }
    }

    /// Renders the topic; `None` if it is invalid or equals the original topic.
    pub(crate) fn topic(&self, message: &Message) -> Option<String> {
        let mut topic = String::new();
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => topic.push_str(text),
                Piece::Topic => topic.push_str(message.topic),
                Piece::ClientId => push_level(&mut topic, message.client_id),
                Piece::Username => push_level(&mut topic, message.username.unwrap_or_default()),
            }
            if topic.len() > TOPIC_BYTES_MAX {
                return None;
            }
        }
        (is_valid_target(&topic) && topic != message.topic).then_some(topic)
    }
}

/// Appends client-supplied text, percent-encoded so that it stays within one level.
fn push_level(topic: &mut String, text: &str) {
    for character in text.chars() {
        let mut buffer = [0; 4];
        let character: &str = character.encode_utf8(&mut buffer);
        if is_mqtt_string(character) && !"/+#$%".contains(character) {
            topic.push_str(character);
        } else {
            for byte in character.bytes() {
                // Writing to a `String` cannot fail.
                let _ = write!(topic, "%{byte:02X}");
            }
        }
    }
}

/// Whether a schema may move a message to this topic.
pub(crate) fn is_valid_target(topic: &str) -> bool {
    is_topic(topic) && !topic.starts_with('$') && TopicName::parse(topic, LEVELS_MAX).is_ok()
}
