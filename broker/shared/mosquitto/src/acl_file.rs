//! An ACL file: `user`, `topic` and `pattern` lines. Pure.
//!
//! `topic` lines before the first `user` line are for clients without a user name, and for them
//! only; those after it for that user. `pattern` lines are for every client, wherever they stand.
//! Each list is asked in turn, first the client's own, then the patterns; in a list what denies comes
//! first. What nothing matches is denied, but anybody may subscribe to anything: what is delivered
//! is checked instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::Substitution;
use broker_policy::placeholder::{self, Mistake};
use mqtt_protocol::topic::validate_filter;

use crate::conf::{LINE_BYTES_MAX, Position};
use crate::fault::{Fault, Faults};
use crate::translate::Warning;
use broker_config::text::{UNREADABLE, UNREADABLE_ADVICE};

/// What a line allows or denies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// To receive.
    Read,
    /// To publish.
    Write,
    /// Both.
    ReadWrite,
    /// Neither.
    Deny,
    /// To subscribe, without receiving. Only mosquitto-go-auth knows it.
    Subscribe,
    /// To read the past of a stream, as far as other lines let it receive. Only Dunlin knows it.
    Replay,
}

/// The program that a file was written for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Mosquitto,
    /// It knows tabs and `subscribe`. Its `topic` lines before the first user are patterns.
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
    /// What it allows or denies.
    pub access: Access,
    /// For which topics; in patterns `%u` and `%c` stand for the names of the client, also within a
    /// level. In `topic` lines they are plain text.
    pub topic: String,
}

impl AclRule {
    /// Finds a mistaken placeholder. A denial with another broker's then applies to any value.
    fn check_placeholders(&mut self, is_pattern: bool) -> Option<Mistake> {
        let names = if is_pattern { Substitution::Anywhere } else { Substitution::Nowhere };
        let mistake = Mistake::in_topic(&self.topic, self.access != Access::Deny, names)?;
        if self.access == Access::Deny {
            self.topic = placeholder::widened(&self.topic);
        }
        Some(mistake)
    }
}

/// An ACL file, in the order of its lines.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFile {
    /// For clients without a user name.
    pub anonymous: Vec<AclRule>,
    /// For users.
    pub users: BTreeMap<String, Vec<AclRule>>,
    /// For everybody.
    pub patterns: Vec<AclRule>,
    /// Each line that is left out or has a mistaken placeholder, and why. No denial is left out.
    pub warnings: Vec<Warning>,
}

/// Whose `topic` lines follow.
#[derive(Debug, Clone, Default)]
enum Current {
    /// Those of clients without a user name.
    #[default]
    Anonymous,
    /// Those of this user.
    User(String),
    /// Those of a name that no client can have.
    Nobody,
}

/// What is wrong with a line.
enum Problem {
    /// It can't be held to.
    Refused(String),
    /// It is unreadable, and leaving it out grants nothing.
    Void(String),
}

impl From<String> for Problem {
    fn from(problem: String) -> Self {
        Self::Refused(problem)
    }
}

impl AclFile {
    /// Reads an ACL file; `path` is how messages name it.
    ///
    /// # Errors
    /// Every line that says nothing that can be held to.
    pub fn read(path: &str, text: &str) -> Result<Self, Faults> {
        Self::read_as(Dialect::Mosquitto, path, text)
    }

    pub(crate) fn read_as(dialect: Dialect, path: &str, text: &str) -> Result<Self, Faults> {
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
            match file.line(dialect, line, &mut current) {
                Ok(None) => {}
                Ok(Some(mistake)) => {
                    file.warnings.push(Warning { at: Some(at()), message: mistake.to_string() });
                }
                Err(Problem::Refused(problem)) => faults.push(Fault::Line { at: at(), problem }),
                Err(Problem::Void(problem)) => {
                    let message = format!("{problem}; the line is left out");
                    file.warnings.push(Warning { at: Some(at()), message });
                }
            }
        }
        Faults(faults).into_result().map(|()| file)
    }

    fn line(
        &mut self,
        dialect: Dialect,
        line: &str,
        current: &mut Current,
    ) -> Result<Option<Mistake>, Problem> {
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
            "user" => *current = self.user(rest)?,
            "topic" => {
                let mut rule = rule(dialect, "topic", rest)?;
                let is_pattern =
                    dialect == Dialect::GoAuth && matches!(current, Current::Anonymous);
                mistake = rule.check_placeholders(is_pattern);
                match current {
                    _ if is_pattern => self.patterns.push(rule),
                    Current::Anonymous => self.anonymous.push(rule),
                    Current::User(user) => self.users.entry(user.clone()).or_default().push(rule),
                    // Without this line, a pattern could grant the topic to the intended user.
                    Current::Nobody if rule.access == Access::Deny => {
                        return Err(format!("the user of this denial: {UNREADABLE_ADVICE}").into());
                    }
                    Current::Nobody => {}
                }
            }
            "pattern" => {
                let mut rule = rule(dialect, "pattern", rest)?;
                mistake = rule.check_placeholders(true);
                self.patterns.push(rule);
            }
            // Of a password file, which was taken for this one.
            _ if word.contains([':', '$']) => {
                let problem = "the line is none of user, topic and pattern; is this the ACL file?";
                return Err(problem.to_owned().into());
            }
            _ => {
                return Err(format!(
                    "{word:?} is none of user, topic and pattern, each with one space after it; \
                     correct the line, or begin a comment with `#`"
                )
                .into());
            }
        }
        Ok(mistake)
    }

    fn user(&mut self, name: &str) -> Result<Current, Problem> {
        if name.is_empty() {
            return Err("user has no name; write one".to_owned().into());
        }
        if name.chars().any(char::is_control) {
            return Err("the user name holds a control character; remove it".to_owned().into());
        }
        self.users.entry(name.to_owned()).or_default();
        Ok(Current::User(name.to_owned()))
    }
}

fn rule(dialect: Dialect, kind: &str, text: &str) -> Result<AclRule, Problem> {
    // The access may be left out, unless the topic holds a space.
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
                        "{word:?} is none of read, write, readwrite, replay and deny; write one before a \
                         topic that holds a space"
                    )
                    .into());
                }
            };
            (access, topic.trim())
        }
    };
    if topic.is_empty() {
        return Err(format!("{kind} has no topic; write one").into());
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
