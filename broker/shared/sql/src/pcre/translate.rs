//! Translates PCRE syntax for the regex library, and rejects unsupported features.

use std::borrow::Cow;

use crate::error::{Result, fail};

/// Name prefix of the groups that capture a final line break. It is not a valid PCRE name.
pub(super) const BREAK_GROUP: &str = "break.";

/// Unsupported tokens: their prefixes, the feature name, and a workaround.
const REFUSED: [(&[&str], &str, &str); 6] = [
    (
        &["(?=", "(?!", "(?<=", "(?<!", r"\K", r"\G"],
        "look-around",
        "match the surrounding text too and use a capture group, or combine two regex_match() calls",
    ),
    (
        &[r"\1", r"\2", r"\3", r"\4", r"\5", r"\6", r"\7", r"\8", r"\9", r"\g", r"\k", "(?P="],
        "backreferences",
        "extract both parts with regex_extract(), and compare them with `=`",
    ),
    (&["(?>"], "atomic groups", "write `(?:`"),
    (&["(*"], "verbs", "write `(?u)` for `(*UTF8)`"),
    (&[r"\R"], r"`\R`", r"write `(?:\r\n|\v)`"),
    (&["[:<:]", "[:>:]"], "`[:<:]` and `[:>:]`", r"write `\b`"),
];

/// Returns the translated pattern, and whether it may consume text after a `$`. Unknown syntax is
/// passed through for the library to reject.
pub(super) fn translate(pattern: &str) -> Result<(String, bool)> {
    let is_unicode = !pattern.is_ascii();
    let group = Group { is_unicode, ..Group::default() };
    let mut translator = Translator { rest: pattern, group, ..Translator::default() };
    while let Some(token) = translator.token(false)? {
        translator.translate_token(&token)?;
    }
    Ok((translator.out, translator.consumes_after_end))
}

#[derive(Default)]
struct Translator<'a> {
    rest: &'a str,
    out: String,
    group: Group,
    outer: Vec<Group>,
    /// Between `\Q` and `\E`.
    is_quoting: bool,
    is_after_count: bool,
    is_after_end: bool,
    consumes_after_end: bool,
}

/// A group's active flags, and whether an earlier branch ends with `$`.
#[derive(Clone, Copy, Default)]
struct Group {
    is_multiline: bool,
    is_extended: bool,
    is_unicode: bool,
    has_end: bool,
}

impl<'a> Translator<'a> {
    /// The next token, skipping comments. A quoted character is returned escaped.
    fn token(&mut self, is_in_class: bool) -> Result<Option<Cow<'a, str>>> {
        while let Some(first) = self.rest.chars().next() {
            if self.is_quoting && !self.rest.starts_with(r"\E") {
                self.rest = &self.rest[first.len_utf8()..];
                return Ok(Some(literal(first).into()));
            }
            let token;
            (token, self.rest) = self.rest.split_at(token_length(self.rest, first, is_in_class));
            let skips = self.group.is_extended && !is_in_class;
            match token {
                r"\Q" | r"\E" => self.is_quoting = token == r"\Q",
                "(?#" => self.rest = self.rest.split_once(')').map_or("", |(_, rest)| rest),
                "#" if skips => self.rest = self.rest.trim_start_matches(|c| c != '\n'),
                _ if skips && matches!(first, ' ' | '\t'..='\r') => {}
                _ => return self.check(token).map(|()| Some(token.into())),
            }
        }
        Ok(None)
    }

    fn check(&self, token: &str) -> Result<()> {
        match REFUSED.iter().find(|(starts, ..)| starts.iter().any(|it| token.starts_with(it))) {
            Some((_, what, advice)) => unsupported(what, advice),
            None if !self.group.is_unicode && matches!(token.get(..2), Some(r"\p" | r"\P")) => {
                unsupported(r"`\p` on bytes", "start the pattern with `(?u)`")
            }
            None => Ok(()),
        }
    }

    /// Translates a token outside of a class.
    fn translate_token(&mut self, token: &str) -> Result<()> {
        let is_count = matches!(token, "*" | "+" | "?") || (token.starts_with('{') && token != "{");
        if std::mem::replace(&mut self.is_after_count, is_count) && token == "+" {
            return unsupported("possessive quantifiers such as `++`", "remove the second `+`");
        }
        let is_end = token == r"\Z" || (token == "$" && !self.group.is_multiline);
        self.consumes_after_end |=
            self.is_after_end && !is_end && !matches!(token, ")" | "|" | "?");
        match token {
            _ if is_end => {
                self.is_after_end = true;
                self.out += &format!(r"(?:(?<{BREAK_GROUP}{}>\n)?\z)", self.out.len());
                return Ok(());
            }
            "[" => return self.translate_class(),
            "|" => self.group.has_end |= std::mem::take(&mut self.is_after_end),
            ")" => {
                self.is_after_end |= self.group.has_end;
                self.group = self.outer.pop().unwrap_or_default();
            }
            _ if token.starts_with('(') => self.open_group(token)?,
            _ => {}
        }
        self.out += &translate_spelling(token);
        Ok(())
    }

    /// Starts a group, or sets flags.
    fn open_group(&mut self, token: &str) -> Result<()> {
        if !token.ends_with(')') {
            self.outer.push(self.group);
            self.group.has_end = false;
        }
        let mut is_on = true;
        for flag in token.chars().skip(2) {
            match flag {
                'P' | '<' => break,
                '-' => is_on = false,
                'm' => self.group.is_multiline = is_on,
                'x' => self.group.is_extended = is_on,
                'u' => self.group.is_unicode = is_on,
                'i' | 's' | 'U' | ':' | ')' => {}
                _ => {
                    return unsupported(
                        "recursion, conditions or this flag",
                        "use only i, m, s, x, U and u",
                    );
                }
            }
        }
        Ok(())
    }

    /// Translates a class after its `[`. The library would read `[`, `&&`, `--` and `~~` as operators.
    fn translate_class(&mut self) -> Result<()> {
        self.out.push('[');
        if let Some(rest) = self.rest.strip_prefix('^') {
            self.rest = rest;
            self.out.push('^');
        }
        let (mut is_first, mut may_start_range, mut is_in_range) = (true, false, false);
        while let Some(token) = self.token(true)? {
            if token == "]" && !is_first {
                self.out.push(']');
                break;
            }
            is_first = false;
            if token == "-" && std::mem::take(&mut may_start_range) && !self.rest.starts_with(']') {
                is_in_range = true;
                self.out.push('-');
                continue;
            }
            let is_set = matches!(token.as_bytes(), [b'[', b':', ..])
                || matches!(token.as_bytes(), [b'\\', letter, ..] if b"dDsSwWhHvVpP".contains(letter));
            may_start_range = !std::mem::take(&mut is_in_range) && !is_set;
            match token.parse() {
                Ok(character) => self.out += &literal(character),
                _ if token == r"\b" => self.out += r"\x08",
                _ => self.out += &translate_spelling(&token),
            }
        }
        Ok(())
    }
}

fn unsupported<T>(what: &str, advice: &str) -> Result<T> {
    fail(format!("a regular expression can't use {what}; {advice}"))
}

fn translate_spelling(token: &str) -> Cow<'_, str> {
    // With braces, the library matches a code point, never a byte.
    if let Some(digits) = token.strip_prefix(r"\x{").and_then(|rest| rest.strip_suffix('}'))
        && let Ok(byte) = u8::from_str_radix(digits, 16)
    {
        return format!(r"\x{byte:02X}").into();
    }
    Cow::Borrowed(match token {
        r"\h" => r"[\t\x20\xA0]",
        r"\H" => r"[^\t\x20\xA0]",
        r"\v" => r"[\n-\r\x85]",
        r"\V" => r"[^\n-\r\x85]",
        r"\<" | r"\>" => &token[1..],
        "{" => r"\{",
        other => other,
    })
}

/// The length of the leading escape, quantifier, group opener, named class or character.
fn token_length(rest: &str, first: char, is_in_class: bool) -> usize {
    let run = |start: usize, fits: fn(&u8) -> bool| {
        start + rest.bytes().skip(start).take(64).take_while(fits).count()
    };
    let closed =
        |end: usize, close: &str| rest[end..].starts_with(close).then(|| end + close.len());
    let with_next = |end: usize| rest[end..].chars().next().map(|next| end + next.len_utf8());
    let long = match rest.as_bytes() {
        [b'\\', b'p' | b'P' | b'x' | b'u' | b'U', b'{', ..] => {
            closed(run(3, |byte| byte.is_ascii() && *byte != b'}'), "}").or(Some(2))
        }
        [b'\\', b'p' | b'P', b'A'..=b'Z', ..] => Some(3),
        [b'\\', b'x', ..] => Some(run(2, u8::is_ascii_hexdigit).min(4)),
        [b'\\', ..] => with_next(1),
        [b'[', b':', ..] if is_in_class => {
            closed(run(2, |byte| byte.is_ascii_lowercase() || b"^<>".contains(byte)), ":]")
        }
        _ if is_in_class => None,
        [b'{', b'0'..=b'9', ..] => {
            closed(run(1, |byte| byte.is_ascii_digit() || *byte == b','), "}")
        }
        [b'(', b'*', ..] => Some(2),
        [b'(', b'?', b'<' | b'P', b'=' | b'!', ..] => Some(4),
        [b'(', b'?', b'P', ..] => Some(3),
        [b'(', b'?', ..] => with_next(run(2, |byte| byte.is_ascii_alphabetic() || *byte == b'-')),
        _ => None,
    };
    long.unwrap_or(first.len_utf8())
}

fn literal(character: char) -> String {
    match character {
        ' ' | '\t'..='\r' => format!(r"\x{:02X}", character as u8),
        _ if r"\.+*?()|[]{}^$#&-~".contains(character) => format!(r"\{character}"),
        _ => character.into(),
    }
}
