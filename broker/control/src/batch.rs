//! Parses a `$CONTROL` message into a batch of commands.

use broker_policy::PasswordHash;
use broker_policy::dynsec_json::fields::{field, text};
use broker_policy::password::{MOSQUITTO_ITERATIONS, SALT_BYTES_MIN};
use serde_json::{Map, Value};

use crate::failure::Failure;
use crate::response::{Data, Response, Responses};

/// Maximum message size, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of commands per message.
pub const COMMANDS_MAX: usize = 10_000;

/// Replaces invalid UTF-8. MQTT strings forbid it, so only the affected field fails.
const NOT_UTF8: char = '\u{ffff}';

/// Mosquitto 2.0 reads salts of this length only.
pub type Salt = [u8; SALT_BYTES_MIN];

/// Hashes a password in the form that every version of Mosquitto reads.
pub fn hash_password(password: &str, salt: &Salt) -> PasswordHash {
    PasswordHash::pbkdf2_sha512(password.as_bytes(), salt, MOSQUITTO_ITERATIONS)
        .expect("invariant: the salt's length and the iterations are within their limits")
}

/// The commands of one message. It holds passwords, so it has no `Debug`.
#[derive(Default)]
pub struct Batch {
    pub(crate) commands: Vec<Command>,
    /// The malformed element that ends the batch.
    end: Option<Response>,
}

impl Batch {
    /// Reads the commands up to the first malformed one.
    pub fn parse(payload: &[u8]) -> Self {
        let mut commands = Vec::new();
        let read =
            parse_commands(payload).map_err(|failure| (None, failure)).and_then(|elements| {
                let mut parsed = elements.into_iter().map(Command::parse);
                parsed.try_for_each(|command| command.map(|command| commands.push(command)))
            });
        let end = read.err().map(|(command, failure)| Response::malformed(command, failure));
        Self { commands, end }
    }

    /// Hashes the passwords once, even if the batch is retried. A command without a salt fails.
    pub fn hash_passwords(&mut self, mut salt: impl FnMut() -> Option<Salt>) {
        for command in &mut self.commands {
            let password = command.text_field("password");
            command.hash = password.and_then(|password| Some(hash_password(password, &salt()?)));
        }
    }

    /// Whether any command sets this user's password.
    pub fn sets_password_of(&self, username: &str) -> bool {
        self.commands.iter().any(|command| {
            command.text_field("username") == Some(username)
                && command.text_field("password").is_some()
        })
    }

    /// Fails every command with the same error.
    pub fn fail_all(&self, failure: &Failure) -> Responses {
        self.respond_with(|_| Err(failure.clone()))
    }

    /// Builds each command's response. Responses with data use the canonical command name.
    pub(crate) fn respond_with(
        &self,
        mut run: impl FnMut(&Command) -> Result<Option<(&'static str, Data)>, Failure>,
    ) -> Responses {
        let responses = self.commands.iter().map(|command| {
            let (name, result) = match run(command) {
                Ok(Some((name, data))) => (name, Ok(Some(data))),
                other => (command.name.as_str(), other.map(|_| None)),
            };
            let correlation = command.text_field("correlationData").map(str::to_owned);
            Response { command: name.to_owned(), correlation, result }
        });
        Responses::new(responses.chain(self.end.clone()).collect())
    }
}

fn parse_commands(payload: &[u8]) -> Result<Vec<Value>, Failure> {
    if payload.len() > MESSAGE_BYTES_MAX {
        return Err(Failure::MessageTooLong);
    }
    let mut json = String::with_capacity(payload.len());
    for chunk in payload.utf8_chunks() {
        json.push_str(chunk.valid());
        json.extend(chunk.invalid().first().map(|_| NOT_UTF8));
    }
    // Editors write a byte order mark, and C programs send their terminator.
    let json = json.trim_start_matches('\u{feff}').trim_end_matches('\0');
    let message: Value = serde_json::from_str(json).map_err(|_| "Payload not valid JSON")?;
    let elements = message.as_object().and_then(|message| field(message, "commands")?.as_array());
    match elements.ok_or(Failure::Invalid("commands"))? {
        elements if elements.len() > COMMANDS_MAX => Err(Failure::MessageTooLong),
        elements => Ok(elements.clone()),
    }
}

pub(crate) struct Command {
    /// As spelled by the sender.
    name: String,
    pub(crate) fields: Map<String, Value>,
    hash: Option<PasswordHash>,
}

impl Command {
    /// The error has the command's name, if there is one.
    fn parse(element: Value) -> Result<Self, (Option<String>, Failure)> {
        let Value::Object(fields) = element else {
            return Err((None, "Command not an object".into()));
        };
        let name = text(&fields, "command").ok_or((None, "Missing command".into()))?.to_owned();
        if field(&fields, "correlationData").is_some_and(|data| !data.is_string()) {
            return Err((Some(name), "Invalid correlationData data type.".into()));
        }
        Ok(Self { name, fields, hash: None })
    }

    /// Looks up this command in a dispatch table.
    pub(crate) fn look_up_in<T: Copy>(
        &self,
        table: &[(&'static str, T)],
    ) -> Option<(&'static str, T)> {
        table.iter().find(|(name, _)| name.eq_ignore_ascii_case(&self.name)).copied()
    }

    /// A string field. A field of another type counts as absent.
    pub(crate) fn text_field(&self, key: &str) -> Option<&str> {
        text(&self.fields, key)
    }

    /// An optional string field. `label` identifies it in errors.
    pub(crate) fn optional_text(&self, key: &str, label: &'static str) -> Result<&str, Failure> {
        field(&self.fields, key).map_or(Some(""), Value::as_str).ok_or(Failure::Invalid(label))
    }

    pub(crate) fn required_text(&self, key: &'static str) -> Result<&str, Failure> {
        self.text_field(key).ok_or(Failure::Invalid(key))
    }

    pub(crate) fn username(&self) -> Result<&str, Failure> {
        check_mqtt_text(self.required_text("username")?, "Username")
    }

    pub(crate) fn groupname(&self) -> Result<&str, Failure> {
        check_mqtt_text(self.required_text("groupname")?, "Group name")
    }

    pub(crate) fn rolename(&self) -> Result<&str, Failure> {
        check_mqtt_text(self.required_text("rolename")?, "Role name")
    }

    pub(crate) fn has_list(&self, key: &str) -> bool {
        field(&self.fields, key).is_some_and(Value::is_array)
    }

    /// The password's hash; `None` if the password is absent or empty.
    pub(crate) fn password(&self) -> Result<Option<PasswordHash>, Failure> {
        match self.text_field("password") {
            None | Some("") => Ok(None),
            Some(password) if password.contains(NOT_UTF8) => Err(Failure::NotUtf8("Password")),
            Some(_) => self.hash.clone().map(Some).ok_or(Failure::Internal),
        }
    }

    /// The title and the description of a new record.
    pub(crate) fn title_and_description(&self) -> Result<(String, String), Failure> {
        let text = |key| self.optional_text(key, key).map(str::to_owned);
        Ok((text("textname")?, text("textdescription")?))
    }

    /// Replaces the title and the description, where the command has them.
    pub(crate) fn modify_texts(&self, name: &mut String, description: &mut String) {
        for (key, place) in [("textname", name), ("textdescription", description)] {
            if let Some(text) = self.text_field(key) {
                text.clone_into(place);
            }
        }
    }
}

/// Refuses control characters and non-characters. Spec: MQTT 5.0 section 1.5.4.
pub(crate) fn check_mqtt_text<'a>(text: &'a str, label: &'static str) -> Result<&'a str, Failure> {
    let is_refused = |c: char| {
        c.is_control() || ('\u{fdd0}'..='\u{fdef}').contains(&c) || u32::from(c) & 0xfffe == 0xfffe
    };
    match text.len() > usize::from(u16::MAX) || text.contains(is_refused) {
        true => Err(Failure::NotUtf8(label)),
        false => Ok(text),
    }
}
