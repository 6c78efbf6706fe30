//! The content of an audit entry, and the erasure of a name from it.

use serde::{Deserialize, Serialize};

use crate::Actor;

/// The replacement for erased text.
pub const ERASED: &str = "(erased)";

/// Maximum length of a name, topic or origin, in bytes.
const NAME_BYTES_MAX: usize = 512;
/// Maximum length of `detail`, in bytes.
const DETAIL_BYTES_MAX: usize = 2_048;

/// The kinds of entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Event {
    /// A record was added.
    Created,
    /// A record was replaced.
    Changed,
    /// A record was removed.
    Removed,
    /// Any other action, such as an export.
    Action,
    /// An attempt was rejected.
    Refused,
}

impl Event {
    /// The name in the admin API and in the log.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Changed => "changed",
            Self::Removed => "removed",
            Self::Action => "action",
            Self::Refused => "refused",
        }
    }
}

/// An audited event and its actor. It never contains secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingAuditEntry {
    /// The kind of entry.
    pub event: Event,
    /// The user, object or file that acted.
    pub actor: Actor,
    /// The kind of the record, such as `role`, or of the refused attempt, such as `publish`.
    pub kind: String,
    /// The name of the record, or the topic, command or route that was refused.
    pub subject: String,
    /// The resource or file that defines the record.
    pub origin: String,
    /// A description of the change, or the reason for the rejection.
    pub detail: String,
    /// The number of occurrences.
    pub count: u64,
}

impl PendingAuditEntry {
    /// An action other than a change to a single record.
    #[must_use]
    pub fn action(actor: Actor, detail: String) -> Self {
        let (kind, subject, origin) = (String::new(), String::new(), String::new());
        Self { event: Event::Action, actor, kind, subject, origin, detail, count: 1 }
    }

    /// Truncates overlong fields.
    #[must_use]
    pub fn truncated(mut self) -> Self {
        let names = [&mut self.actor.name, &mut self.kind, &mut self.subject, &mut self.origin];
        for name in names.into_iter().chain(&mut self.actor.client_id) {
            *name = truncate(name);
        }
        self.detail = truncate_to(&self.detail, DETAIL_BYTES_MAX);
        self
    }

    /// Whether the name is a whole word in any text: `pump` is in `fleet/pump/#`, not in `pump-17`.
    #[must_use]
    pub fn mentions(&self, name: &str) -> bool {
        let name = truncate(name);
        self.texts().any(|text| word_positions(text, &name).next().is_some())
    }

    /// Erases the name and other fields that identify the user.
    pub(super) fn erase(&mut self, name: &str) {
        let name = truncate(name);
        let blank = |text: &mut String| {
            if !text.is_empty() {
                *text = ERASED.to_owned();
            }
        };
        if word_positions(&self.actor.name, &name).next().is_some() {
            (self.actor.address, self.actor.client_id) = (None, None);
            if self.event == Event::Refused {
                blank(&mut self.subject);
            }
        }
        if self.subject == name && self.event != Event::Refused {
            // The user's resource may have a different name, and may be the actor.
            self.actor.name = erase_word(&self.actor.name, &self.origin);
            blank(&mut self.origin);
            blank(&mut self.detail);
        }
        let texts = [&mut self.actor.name, &mut self.subject, &mut self.origin, &mut self.detail];
        for text in texts.into_iter().chain(&mut self.actor.client_id) {
            *text = erase_word(text, &name);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.kind.len() + self.texts().map(String::len).sum::<usize>()
    }

    fn texts(&self) -> impl Iterator<Item = &String> {
        let texts = [&self.actor.name, &self.subject, &self.origin, &self.detail];
        texts.into_iter().chain(&self.actor.client_id)
    }
}

/// Truncates a long name with `…`, as the trail stores it.
#[must_use]
pub fn truncate(name: &str) -> String {
    truncate_to(name, NAME_BYTES_MAX)
}

fn truncate_to(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes_max - '…'.len_utf8())])
}

/// The positions at which the name is a whole word.
fn word_positions<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = usize> + 'a {
    // Unicode tables differ between compilers, and erasure must be identical on all brokers.
    let joins = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || "-_.@".contains(c);
    text.match_indices(name).map(|(at, _)| at).filter(move |at| {
        !name.is_empty()
            && !text[..*at].ends_with(joins)
            && !text[at + name.len()..].starts_with(joins)
    })
}

fn erase_word(text: &str, name: &str) -> String {
    let (mut out, mut from) = (String::new(), 0);
    for at in word_positions(text, name) {
        out.extend([&text[from..at], ERASED]);
        from = at + name.len();
    }
    out + &text[from..]
}
