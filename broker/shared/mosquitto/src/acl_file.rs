//! Parser for Mosquitto ACL files: `user`, `topic` and `pattern` lines. Pure.
//!
//! `topic` lines apply to the preceding `user`, or only to anonymous clients if there is none.
//! `pattern` lines apply to every client, wherever they appear. The client's own rules are
//! evaluated before the patterns, with deny rules first in each list. The default is to deny, but
//! subscribing is always allowed: deliveries are checked instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::Substitution;
use broker_policy::bad_placeholders::{self, PlaceholderError};
use mqtt_protocol::topic::validate_filter;

use crate::conf::{LINE_BYTES_MAX, Position};
use crate::error::{ConfError, ConfErrors};
use crate::translate::Warning;
use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};

/// The access type of a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Allows receiving.
    Read,
    /// Allows publishing.
    Write,
    /// Allows receiving and publishing.
    ReadWrite,
    /// Denies receiving and publishing.
    Deny,
    /// Allows subscribing, but not receiving. Specific to mosquitto-go-auth.
    Subscribe,
    /// Allows stream replay of topics that other rules allow receiving. Specific to Dunlin.
    Replay,
}

/// The syntax variant of an ACL file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Mosquitto,
    /// Accepts tabs and `subscribe`. `topic` lines before the first user are patterns.
    GoAuth,
}

impl Dialect {
    const fn blanks(self) -> &'static [char] {
        match self {
            Self::Mosquitto => &[' '],
            Self::GoAuth => &[' ', '\t'],
        }
    }
}

/// A `topic` or `pattern` line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclRule {
    /// The access type.
    pub access: Access,
    /// The topic filter. In patterns, `%u` and `%c` expand to the username and client ID, even
    /// within a level. In `topic` lines they are literal.
    pub topic: String,
}

impl AclRule {
    /// Finds a wrong placeholder. In a deny rule, another broker's placeholder matches any value.
    fn check_placeholders(&mut self, is_pattern: bool) -> Option<PlaceholderError> {
        let names = if is_pattern { Substitution::Anywhere } else { Substitution::Nowhere };
        let mistake = PlaceholderError::in_topic(&self.topic, self.access != Access::Deny, names)?;
        if self.access == Access::Deny {
            self.topic = bad_placeholders::widen_placeholders(&self.topic);
        }
        Some(mistake)
    }
}

/// An ACL file, in the order of its lines.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFile {
    /// Rules for anonymous clients.
    pub anonymous: Vec<AclRule>,
    /// Rules by username.
    pub users: BTreeMap<String, Vec<AclRule>>,
    /// Rules for all clients.
    pub patterns: Vec<AclRule>,
    /// Warnings for ignored lines and wrong placeholders. Deny rules are never ignored.
    pub warnings: Vec<Warning>,
}

/// The owner of the following `topic` lines.
#[derive(Debug, Clone, Default)]
enum Current {
    /// Anonymous clients.
    #[default]
    Anonymous,
    /// The named user.
    User(String),
    /// A username that no client can have.
    Nobody,
}

/// An error in one line.
enum Problem {
    /// The line cannot be enforced.
    Refused(String),
    /// The line is unreadable, and ignoring it grants no access.
    Void(String),
}

impl From<String> for Problem {
    fn from(problem: String) -> Self {
        Self::Refused(problem)
    }
}

impl AclFile {
    /// Parses an ACL file. `path` is used in messages.
    ///
    /// # Errors
    /// One error for each line that cannot be enforced.
    pub fn read(path: &str, text: &str) -> Result<Self, ConfErrors> {
        Self::read_as(Dialect::Mosquitto, path, text)
    }

    pub(crate) fn read_as(dialect: Dialect, path: &str, text: &str) -> Result<Self, ConfErrors> {
        let name: Arc<str> = path.into();
        let (mut file, mut faults) = (Self::default(), Vec::new());
        let mut current = Current::default();
        for (index, line) in text.split('\n').enumerate() {
            let line = line.trim_end().trim_start_matches(dialect.blanks());
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let number = u32::try_from(index + 1).unwrap_or(u32::MAX);
            let at = || Position { file: Arc::clone(&name), line: number };
            match file.parse_line(dialect, line, &mut current) {
                Ok(None) => {}
                Ok(Some(mistake)) => {
                    file.warnings.push(Warning { at: Some(at()), message: mistake.to_string() });
                }
                Err(Problem::Refused(problem)) => {
                    faults.push(ConfError::Line { at: at(), problem })
                }
                Err(Problem::Void(problem)) => {
                    let message = format!("{problem}; the line is ignored");
                    file.warnings.push(Warning { at: Some(at()), message });
                }
            }
        }
        ConfErrors(faults).into_result().map(|()| file)
    }

    fn parse_line(
        &mut self,
        dialect: Dialect,
        line: &str,
        current: &mut Current,
    ) -> Result<Option<PlaceholderError>, Problem> {
        if line.len() > LINE_BYTES_MAX {
            return Err(
                format!("the line is longer than {LINE_BYTES_MAX} bytes; shorten it").into()
            );
        }
        let (word, rest) = line.split_once(dialect.blanks()).unwrap_or((line, ""));
        let (rest, mut mistake) = (rest.trim(), None);
        match word {
            "user" if rest.contains(UNREADABLE) => {
                *current = Current::Nobody;
                let problem = format!("user {rest:?} and its topics: {UNREADABLE_ADVICE}");
                return Err(Problem::Void(problem));
            }
            "user" => *current = self.parse_user(rest)?,
            "topic" => {
                let mut rule = parse_rule(dialect, "topic", rest)?;
                let is_pattern =
                    dialect == Dialect::GoAuth && matches!(current, Current::Anonymous);
                mistake = rule.check_placeholders(is_pattern);
                match current {
                    _ if is_pattern => self.patterns.push(rule),
                    Current::Anonymous => self.anonymous.push(rule),
                    Current::User(user) => self.users.entry(user.clone()).or_default().push(rule),
                    // Without this line, a pattern could grant the topic to the intended user.
                    Current::Nobody if rule.access == Access::Deny => {
                        return Err(
                            format!("the user of this deny rule: {UNREADABLE_ADVICE}").into()
                        );
                    }
                    Current::Nobody => {}
                }
            }
            "pattern" => {
                let mut rule = parse_rule(dialect, "pattern", rest)?;
                mistake = rule.check_placeholders(true);
                self.patterns.push(rule);
            }
            // Probably a password file, specified by mistake.
            _ if word.contains([':', '$']) => {
                let problem = "expected a user, topic or pattern line; is this the ACL file?";
                return Err(problem.to_owned().into());
            }
            _ => {
                return Err(format!(
                    "{word:?} is not user, topic or pattern followed by one space; correct the \
                     line, or start a comment with `#`"
                )
                .into());
            }
        }
        Ok(mistake)
    }

    fn parse_user(&mut self, name: &str) -> Result<Current, Problem> {
        if name.is_empty() {
            return Err("user has no name; add one".to_owned().into());
        }
        if name.chars().any(char::is_control) {
            return Err("the username contains a control character; remove it".to_owned().into());
        }
        self.users.entry(name.to_owned()).or_default();
        Ok(Current::User(name.to_owned()))
    }
}

fn parse_rule(dialect: Dialect, kind: &str, text: &str) -> Result<AclRule, Problem> {
    // The access type is optional unless the topic contains a space.
    let (access, topic) = match text.split_once(dialect.blanks()) {
        None => (Access::ReadWrite, text),
        Some((word, topic)) => {
            let access = match word {
                "read" => Access::Read,
                "write" => Access::Write,
                "readwrite" => Access::ReadWrite,
                "deny" => Access::Deny,
                "replay" => Access::Replay,
                "subscribe" if dialect == Dialect::GoAuth => Access::Subscribe,
                _ => {
                    return Err(format!(
                        "{word:?} is not read, write, readwrite, replay or deny; a topic that \
                         contains a space must follow one of these"
                    )
                    .into());
                }
            };
            (access, topic.trim())
        }
    };
    if topic.is_empty() {
        return Err(format!("{kind} has no topic; add one").into());
    }
    validate_filter(topic).map_err(|error| format!("{kind} {topic:?}: {error}"))?;
    if topic.contains(UNREADABLE) {
        let problem = format!("{kind} {topic:?}: {UNREADABLE_ADVICE}");
        return Err(match access {
            Access::Deny => Problem::Refused(problem),
            _ => Problem::Void(problem),
        });
    }
    Ok(AclRule { access, topic: topic.to_owned() })
}
