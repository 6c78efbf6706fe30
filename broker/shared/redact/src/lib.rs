//! Keeps payloads and secrets out of error messages. Pure.

use std::fmt;

/// The placeholder for redacted text.
pub const REDACTED: &str = "[redacted]";

/// A message that may quote a payload or a secret, together with a form that quotes neither.
///
/// `Display` and `Debug` print the redacted form, and there is no `Serialize`. So only a call of
/// [`Self::reveal`] can disclose the data. `From` is for text that can't hold any.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Sensitive {
    /// The redacted form, and then the full one if it differs. The type is no larger than a `String`,
    /// because results on the message path contain it.
    forms: Box<str>,
    redacted_bytes: usize,
}

impl Sensitive {
    /// `redacted` is the version of `full` that is safe to disclose.
    pub fn new(redacted: impl Into<String>, full: impl AsRef<str>) -> Self {
        let mut forms = redacted.into();
        let redacted_bytes = forms.len();
        if forms != full.as_ref() {
            forms.push_str(full.as_ref());
        }
        Self { forms: forms.into(), redacted_bytes }
    }

    /// Text that is redacted entirely.
    pub fn opaque(full: impl AsRef<str>) -> Self {
        Self::new(REDACTED, full)
    }

    /// The form for logs, statuses, Events and viewers.
    pub fn redacted(&self) -> &str {
        &self.forms[..self.redacted_bytes]
    }

    /// The full text, only for the data's sender or users authorised to read it.
    pub fn reveal(&self) -> &str {
        if self.is_redacted() { &self.forms[self.redacted_bytes..] } else { &self.forms }
    }

    /// Whether the two forms differ.
    pub fn is_redacted(&self) -> bool {
        self.redacted_bytes < self.forms.len()
    }

    /// Whether there is no text.
    pub fn is_empty(&self) -> bool {
        self.forms.is_empty()
    }

    /// Applies `change` to both forms.
    #[must_use]
    pub fn map(&self, change: impl Fn(&str) -> String) -> Self {
        match self.is_redacted() {
            true => Self::new(change(self.redacted()), change(self.reveal())),
            false => change(self.redacted()).into(),
        }
    }

    /// Puts `place` and a colon before the text.
    #[must_use]
    pub fn prefixed_with(&self, place: impl fmt::Display) -> Self {
        self.map(|text| format!("{place}: {text}"))
    }
}

impl From<String> for Sensitive {
    fn from(text: String) -> Self {
        Self { redacted_bytes: text.len(), forms: text.into() }
    }
}

impl From<&str> for Sensitive {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl fmt::Display for Sensitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.redacted())
    }
}

impl fmt::Debug for Sensitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.redacted(), f)
    }
}

/// The first of `phrases` that a server's message contains. One `{}` in a phrase matches an identifier.
pub fn known_phrase(message: &str, phrases: &[&str]) -> Option<String> {
    phrases.iter().find_map(|phrase| {
        let Some((before, after)) = phrase.split_once("{}") else {
            return message.contains(phrase).then(|| (*phrase).to_owned());
        };
        let (name, _) = message.split_once(before)?.1.split_once(after)?;
        let is_name = name.len() <= 64 && name.chars().all(|c| c.is_alphanumeric() || c == '_');
        is_name.then(|| format!("{before}{name}{after}"))
    })
}

/// Removes the quoted value from a serde or YAML parser message. Keys are preserved.
pub fn parser_message(message: &str) -> String {
    const QUOTES: [char; 2] = ['"', '`'];
    const OF_VALUES: [&str; 5] =
        ["invalid type:", "invalid value:", "tag `", "value `", "integer `"];
    let found = message.rsplit_once(", expected ").map_or(message, |(found, _)| found);
    match (found.find(QUOTES), found.rfind(QUOTES)) {
        (Some(start), Some(end)) if OF_VALUES.iter().any(|it| found[..=start].contains(it)) => {
            format!("{}{REDACTED}{}", &message[..start], &message[end + 1..])
        }
        _ => message.to_owned(),
    }
}

/// A URL or an address without its credentials and its query. It may be malformed.
pub fn url(text: &str) -> String {
    let (scheme, rest) = text.split_at(text.find("://").map_or(0, |at| at + 3));
    // A password may contain any delimiter, and a query may contain `@`.
    let (start, end) = (rest.rfind('@'), rest.find('?').map(|at| at + 1));
    let kept = rest.get(start.unwrap_or(0)..end.unwrap_or(rest.len())).unwrap_or_default();
    let [login, query] = [start, end].map(|cut| cut.map_or("", |_| REDACTED));
    format!("{scheme}{login}{kept}{query}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reveal_gives_the_data() {
        let text = Sensitive::new("bad value", "bad value 141").prefixed_with("db");
        assert_eq!(format!("{text} {:?}", Some(&text)), r#"db: bad value Some("db: bad value")"#);
        assert_eq!(text.reveal(), "db: bad value 141");
        assert_eq!(Sensitive::from("down").prefixed_with("db").reveal(), "db: down");
    }

    #[test]
    fn a_redacted_phrase_keeps_only_an_identifier() {
        let find = |message| known_phrase(message, &["column '{}'", "too long"]);
        assert_eq!(find("141 in column 'pulse' at 2").as_deref(), Some("column 'pulse'"));
        assert_eq!(find("column 'a@b' is too long").as_deref(), Some("too long"));
        assert_eq!(find("141"), None);
    }

    #[test]
    fn values_are_redacted_from_parser_errors_and_urls() {
        for (text, clean) in [
            (
                r#"invalid type: string "a, expected `b", expected `c`"#,
                "invalid type: string *, expected `c`",
            ),
            ("unsupported tag `!a` at line 2", "unsupported tag * at line 2"),
            ("missing field `a`", "missing field `a`"),
        ] {
            assert_eq!(parser_message(text), clean.replace('*', REDACTED));
        }
        for (text, clean) in
            [("x://u:p/@w@h/a?k", "x://*@h/a?*"), ("u:p?w@h", "**"), ("h:1", "h:1")]
        {
            assert_eq!(url(text), clean.replace('*', REDACTED));
        }
    }
}
