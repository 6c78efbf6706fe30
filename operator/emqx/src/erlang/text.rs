//! Parses a file of Erlang terms, each of which ends with a full stop.

use operator_migration::{Error, Location};

use super::{DEPTH_MAX, Term};

struct Parser<'a> {
    rest: &'a str,
    at: Location,
}

/// Parses a file whose first line is at `start`. Also accepts `#` comments, a common mistake.
///
/// # Errors
/// The first syntax error, with its line.
pub fn parse(text: &str, start: Location) -> Result<Vec<(Term, Location)>, Error> {
    let (mut parser, mut terms) = (Parser { rest: text, at: start }, Vec::new());
    while parser.peek().is_some() {
        let at = parser.at.clone();
        let term = parser.parse_term(0)?;
        if !parser.eat(".") {
            return Err(at.error("this rule needs a full stop after it"));
        }
        terms.push((term, at));
    }
    Ok(terms)
}

impl<'a> Parser<'a> {
    fn take_while(&mut self, is_taken: impl FnMut(char) -> bool) -> &'a str {
        let (taken, rest) =
            self.rest.split_at(self.rest.len() - self.rest.trim_start_matches(is_taken).len());
        self.at.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    /// The next character after spaces and comments.
    fn peek(&mut self) -> Option<char> {
        self.take_while(char::is_whitespace);
        while self.rest.starts_with(['%', '#']) {
            self.take_while(|next| next != '\n');
            self.take_while(char::is_whitespace);
        }
        self.rest.chars().next()
    }

    fn eat(&mut self, token: &str) -> bool {
        self.peek();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn parse_term(&mut self, depth: usize) -> Result<Term, Error> {
        if depth > DEPTH_MAX {
            return Err(self
                .at
                .error(format!("terms are nested more than {DEPTH_MAX} levels deep")));
        }
        match self.peek() {
            Some('{') if self.eat("{") => self.parse_elements(depth, "}").map(Term::Tuple),
            Some('[') if self.eat("[") => self.parse_elements(depth, "]").map(Term::List),
            Some('"') => Ok(Term::Bytes(self.quoted('"')?.into())),
            Some('\'') => self.quoted('\'').map(Term::Atom),
            Some('<') if self.eat("<<") => {
                let text = if self.peek() == Some('"') { self.quoted('"')? } else { String::new() };
                self.eat("/utf8");
                if self.eat(">>") {
                    Ok(Term::Bytes(text.into()))
                } else {
                    Err(self.at.error("expected >>"))
                }
            }
            Some('0'..='9') => Ok(self
                .take_while(|next| next.is_ascii_digit())
                .parse()
                .map_or(Term::Other, Term::Integer)),
            Some('a'..='z') => Ok(Term::Atom(
                self.take_while(|next| next.is_ascii_alphanumeric() || "_@".contains(next))
                    .to_owned(),
            )),
            _ => Err(self
                .at
                .error("expected an Erlang term, such as {allow, all, publish, [\"a/#\"]}")),
        }
    }

    fn parse_elements(&mut self, depth: usize, close: &str) -> Result<Vec<Term>, Error> {
        let mut elements = Vec::new();
        while !self.eat(close) {
            if !elements.is_empty() && !self.eat(",") {
                return Err(self.at.error(format!("expected a comma or {close}")));
            }
            elements.push(self.parse_term(depth + 1)?);
        }
        Ok(elements)
    }

    fn quoted(&mut self, quote: char) -> Result<String, Error> {
        let (at, mut text) = (self.at.clone(), String::new());
        let mut characters = self.rest[1..].chars();
        loop {
            match characters.next().ok_or_else(|| at.error("this string needs a closing quote"))? {
                next if next == quote => break,
                '\\' => match characters.next() {
                    // Erlang turns these into control characters, where a regular expression means a class.
                    Some('0'..='9' | 'b' | 'd' | 'e' | 'f' | 'n' | 'r' | 't' | 'v' | 'x' | '^') => {
                        return Err(
                            at.error("this escape is not supported: write a backslash as \\\\")
                        );
                    }
                    Some('s') => text.push(' '),
                    escaped => text.extend(escaped),
                },
                next => text.push(next),
            }
        }
        self.at.line += text.matches('\n').count();
        self.rest = characters.as_str();
        Ok(text)
    }
}
