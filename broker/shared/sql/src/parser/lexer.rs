//! Splits a statement into tokens.

use crate::SyntaxError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    Number,
    Quoted,
    Symbol,
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    /// The source text, including quotes.
    pub(super) text: &'a str,
    pub(super) at: usize,
}

impl Token<'_> {
    /// Whether it is this symbol or keyword.
    pub(super) fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text)
    }

    /// The unquoted text. A doubled quote is one quote; backslashes are literal.
    pub(super) fn content(&self) -> String {
        if self.kind != Kind::Quoted {
            return self.text.into();
        }
        let quote = &self.text[..1];
        self.text[1..self.text.len() - 1].replace(&quote.repeat(2), quote)
    }
}

/// Tokenises `source`, without an end token. An unknown character becomes a symbol, so that the
/// parser can report what it expected.
pub(super) fn tokens(source: &str) -> Result<Vec<Token<'_>>, SyntaxError> {
    let (mut tokens, mut rest) = (Vec::<Token>::new(), source);
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let Some(first) = rest.chars().next() else { return Ok(tokens) };
        let at = source.len() - rest.len();
        let unclosed =
            |end: &str| SyntaxError::at(source, at, format!("the closing {end} is missing"));
        if rest.starts_with("--") || rest.starts_with("##") {
            rest = rest.trim_start_matches(|c| c != '\n');
            continue;
        }
        if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").ok_or_else(|| unclosed("*/"))?.1;
            continue;
        }
        let in_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$' | '@');
        let (kind, length) = match first {
            '\'' | '"' => {
                (Kind::Quoted, quoted_length(rest, first).ok_or_else(|| unclosed(&rest[..1]))?)
            }
            '0'..='9' if !tokens.last().is_some_and(|last| last.is(".")) => {
                (Kind::Number, number_length(rest.as_bytes()))
            }
            _ if in_word(first) => (Kind::Word, rest.find(|c| !in_word(c)).unwrap_or(rest.len())),
            _ if matches!(rest.get(..2), Some("<=" | ">=" | "<>" | "!=" | "=~" | "..")) => {
                (Kind::Symbol, 2)
            }
            _ => (Kind::Symbol, first.len_utf8()),
        };
        tokens.push(Token { kind, text: &rest[..length], at });
        rest = &rest[length..];
    }
}

fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut length = 0;
    while text[length..].starts_with(quote) {
        length += text[length + 1..].find(quote)? + 2;
    }
    Some(length)
}

/// Includes letters, so that `0x1F` is rejected rather than parsed as `0 AS x1F`.
fn number_length(text: &[u8]) -> usize {
    let mut length = 0;
    loop {
        length += match &text[length..] {
            [b'e' | b'E', b'+' | b'-', ..] | [b'.', b'0'..=b'9', ..] => 2,
            [byte, ..] if byte.is_ascii_alphanumeric() || *byte == b'_' => 1,
            _ => return length,
        };
    }
}
