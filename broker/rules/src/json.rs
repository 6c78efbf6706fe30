//! JSON that keeps every digit of its numbers.
//!
//! `serde_json` rounds numbers beyond 64 bits. Its feature against that would change every other
//! crate of the workspace, so it only unescapes strings here.

use std::fmt::Write;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::error::{Result, fail};
use crate::limits::{DEPTH_MAX, VALUES_MAX};
use crate::{Map, Value, number};

pub(crate) fn read(json: &[u8]) -> Result<Value> {
    let Ok(text) = str::from_utf8(json) else { return fail("not JSON: it is not UTF-8") };
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut reader = Reader { text, at: 0, values: 0 };
    let value = reader.value(0)?;
    if reader.peek().is_some() { reader.expected("the end") } else { Ok(value) }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    values: usize,
}

impl Reader<'_> {
    fn expected<T>(&self, what: &str) -> Result<T> {
        fail(format!("not JSON: expected {what} at byte {}", self.at + 1))
    }

    /// The next byte after white space.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.text.as_bytes().get(self.at) {
                Some(b' ' | b'\t' | b'\r' | b'\n') => self.at += 1,
                other => return other.copied(),
            }
        }
    }

    fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        self.values += 1;
        if depth > DEPTH_MAX || self.values > VALUES_MAX {
            return fail(format!("JSON with more than {DEPTH_MAX} levels or {VALUES_MAX} values"));
        }
        match self.peek() {
            Some(b'"') => self.string().map(Value::Text),
            Some(b'[') => {
                let mut items = Vec::new();
                self.list(b']', |reader| reader.value(depth + 1).map(|item| items.push(item)))?;
                Ok(items.into())
            }
            Some(b'{') => {
                let mut map = Map::new();
                self.list(b'}', |reader| {
                    let key = reader.string()?;
                    if !reader.eat(b':') {
                        return reader.expected("a colon");
                    }
                    map.insert(key, reader.value(depth + 1)?);
                    Ok(())
                })?;
                Ok(map.into())
            }
            _ => self.word(),
        }
    }

    fn list(&mut self, close: u8, mut item: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.at += 1;
        if self.eat(close) {
            return Ok(());
        }
        item(self)?;
        while self.eat(b',') {
            item(self)?;
        }
        if self.eat(close) { Ok(()) } else { self.expected("a comma or a closing bracket") }
    }

    fn word(&mut self) -> Result<Value> {
        let rest = &self.text[self.at..];
        let length = rest
            .bytes()
            .take_while(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'.'))
            .count();
        let value = match &rest[..length] {
            "true" => Some(Value::Bool(true)),
            "false" => Some(Value::Bool(false)),
            "null" => Some(Value::Null),
            digits => number::from_json(digits),
        };
        let Some(value) = value else { return self.expected("a value") };
        self.at += length;
        Ok(value)
    }

    fn string(&mut self) -> Result<Arc<str>> {
        if !self.eat(b'"') {
            return self.expected("a string");
        }
        let (start, mut escaped) = (self.at, false);
        loop {
            match self.text.as_bytes().get(self.at) {
                Some(b'"') => break,
                Some(b'\\') => (self.at, escaped) = (self.at + 2, true),
                Some(0x20..) => self.at += 1,
                _ => return self.expected("a closing quote"),
            }
        }
        self.at += 1;
        if !escaped {
            return Ok(self.text[start..self.at - 1].into());
        }
        serde_json::from_str::<String>(&self.text[start - 1..self.at])
            .map(Arc::from)
            .or_else(|_| self.expected("valid escapes in the string that ends"))
    }
}

pub(crate) fn write(value: &Value, out: &mut String) {
    match value {
        Value::Undefined | Value::Null => out.push_str("null"),
        Value::Bool(flag) => _ = write!(out, "{flag}"),
        Value::Int(number) => _ = write!(out, "{number}"),
        Value::Float(number) => _ = write!(out, "{number:?}"),
        Value::Big(digits) => out.push_str(digits),
        Value::Text(_) | Value::Bytes(_) => {
            out.push('"');
            write_in_string(value, out);
            out.push('"');
        }
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                write(item, out);
            }
            out.push(']');
        }
        Value::Map(map) => {
            out.push('{');
            for (index, (key, item)) in map.iter().enumerate() {
                out.push_str(if index == 0 { "\"" } else { ",\"" });
                escape(key, out);
                out.push_str("\":");
                write(item, out);
            }
            out.push('}');
        }
    }
}

/// Writes a value between the quotes of a string.
pub(crate) fn write_in_string(value: &Value, out: &mut String) {
    match value {
        Value::Text(text) => escape(text, out),
        Value::Bytes(bytes) => BASE64_STANDARD.encode_string(bytes, out),
        other => escape(&other.to_json(), out),
    }
}

fn escape(mut text: &str, out: &mut String) {
    while let Some(at) = text.bytes().position(|byte| matches!(byte, ..0x20 | b'"' | b'\\')) {
        out.push_str(&text[..at]);
        match text.as_bytes()[at] {
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            control @ ..0x20 => _ = write!(out, "\\u{control:04x}"),
            other => out.extend(['\\', char::from(other)]),
        }
        text = &text[at + 1..];
    }
    out.push_str(text);
}
