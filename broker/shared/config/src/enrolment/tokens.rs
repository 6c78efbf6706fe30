//! Parser for the enrolment token file. Pure.
//!
//! A line is `TOKEN name=PATTERN [expires=TIME] [once]`. The token may be `sha256:` and 64 hex
//! digits. `#` starts a comment. Errors never quote a line, because it contains a secret.
//!
//! A truncated line could allow other names or lose its expiry, so a line is valid only if it ends
//! with a line break or a comment.

use std::collections::HashMap;

/// A shorter token could be guessed.
const TOKEN_CHARACTERS_MIN: usize = 16;

/// A token in plaintext or hashed form.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum TokenSecret<'a> {
    /// The token itself.
    Plain(&'a str),
    /// Its SHA-256.
    Sha256([u8; 32]),
}

/// A token and its restrictions.
#[derive(Clone, Copy)]
pub struct TokenLine<'a> {
    /// The 1-based line number, which identifies the token in logs.
    pub number: usize,
    /// The token.
    pub secret: TokenSecret<'a>,
    /// The allowed certificate names, with `*` as a wildcard.
    pub names: &'a str,
    /// The expiry time in Unix seconds, exclusive.
    pub expires_at: Option<i64>,
    /// Whether it enrols only one device.
    pub is_single_use: bool,
}

/// An invalid line in the token file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {advice}")]
pub struct TokenFileError {
    /// The 1-based line number.
    pub line: usize,
    /// How to fix the error.
    pub advice: String,
}

/// Parses a token file.
///
/// # Errors
/// Returns the first invalid line.
pub fn token_lines(text: &str) -> Result<Vec<TokenLine<'_>>, TokenFileError> {
    let (mut lines, mut seen) = (Vec::new(), HashMap::new());
    for (number, text) in (1..).zip(text.trim_start_matches('\u{feff}').split_inclusive('\n')) {
        let wrong = |advice: String| TokenFileError { line: number, advice };
        let mut words = text.split_whitespace().take_while(|word| !word.starts_with('#'));
        let Some(token) = words.next() else { continue };
        let line = parse_line(number, token, words).map_err(|advice| wrong(advice.to_owned()))?;
        if let Some(first) = seen.insert(line.secret, number) {
            return Err(wrong(format!("line {first} has the same token: remove one of them")));
        }
        let has_comment = text.split_whitespace().any(|word| word.starts_with('#'));
        if !text.ends_with('\n') && !has_comment {
            let advice =
                "the file may be half written: end the line with a line break, or with \" #\"";
            return Err(wrong(advice.to_owned()));
        }
        lines.push(line);
    }
    Ok(lines)
}

fn parse_line<'a>(
    number: usize,
    token: &'a str,
    options: impl Iterator<Item = &'a str>,
) -> Result<TokenLine<'a>, &'static str> {
    let secret = parse_secret(token)?;
    let (mut names, mut expires_at, mut is_single_use) = (None, None, false);
    for option in options {
        match option.split_once('=') {
            Some(("name", pattern)) if names.is_none() && !pattern.is_empty() => {
                names = Some(pattern);
            }
            Some(("expires", time)) if expires_at.is_none() => {
                let advice = "the time must include a zone, as in expires=2030-01-31T00:00:00Z";
                let time: jiff::Timestamp = time.parse().map_err(|_| advice)?;
                expires_at = Some(time.as_second());
            }
            None if option == "once" && !is_single_use => is_single_use = true,
            _ => {
                return Err(
                    "only one name=PATTERN, one expires=TIME and once may follow the token",
                );
            }
        }
    }
    let names = names.ok_or("add name=PATTERN after the token; name=* allows all names")?;
    Ok(TokenLine { number, secret, names, expires_at, is_single_use })
}

fn parse_secret(token: &str) -> Result<TokenSecret<'_>, &'static str> {
    if token.starts_with("name=") || token.starts_with("expires=") {
        return Err("the token is missing: it must start the line");
    }
    let Some(hex) = token.strip_prefix("sha256:") else {
        let is_usable =
            token.len() >= TOKEN_CHARACTERS_MIN && token.bytes().all(|b| b.is_ascii_graphic());
        let advice = "a token must have at least 16 ASCII characters: generate one with `openssl rand -hex 16`";
        return is_usable.then_some(TokenSecret::Plain(token)).ok_or(advice);
    };
    let digits: Option<Vec<u32>> = hex.chars().map(|digit| digit.to_digit(16)).collect();
    let digits = digits.filter(|digits| digits.len() == 64);
    let digits = digits.ok_or("expected 64 hex digits after sha256:")?;
    Ok(TokenSecret::Sha256(std::array::from_fn(|at| {
        (digits[2 * at] * 16 + digits[2 * at + 1]) as u8
    })))
}
