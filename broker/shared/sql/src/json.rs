//! A JSON parser and writer that preserve number precision.
//!
//! `serde_json` rounds numbers beyond 64 bits, and its `arbitrary_precision` feature would affect
//! the whole workspace. So it is used only to unescape strings.

use std::io::Write as _;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::error::{Result, fail};
use crate::limits::DEPTH_MAX;
use crate::meter::{Buffer, Meter};
use crate::{Map, Value, number};

/// Maximum length of a number other than a [`Value::Big`].
const NUMBER_BYTES_MAX: usize = 24;

pub(crate) fn read(json: &[u8], meter: &Meter) -> Result<Value> {
    meter.charge_steps(json.len())?;
    let Ok(text) = str::from_utf8(json) else { return fail("not JSON: it is not UTF-8") };
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut reader = Reader { text, at: 0, meter };
    let value = reader.value(0)?;
    if reader.peek().is_some() { reader.expected("the end") } else { Ok(value) }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    meter: &'a Meter,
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
        let meter = self.meter;
        meter.charge_steps(8)?;
        if depth > DEPTH_MAX {
            return fail(format!("JSON with more than {DEPTH_MAX} levels"));
        }
        match self.peek() {
            Some(b'"') => self.string().map(Value::Text),
            Some(b'[') => {
                let mut items = Vec::new();
                self.list(b']', |reader| meter.push(&mut items, reader.value(depth + 1)?))?;
                meter.wrap(items)
            }
            Some(b'{') => {
                let mut map = Map::new();
                self.list(b'}', |reader| {
                    let key = reader.string()?;
                    if !reader.eat(b':') {
                        return reader.expected("a colon");
                    }
                    *meter.entry(&mut map, key)? = reader.value(depth + 1)?;
                    Ok(())
                })?;
                meter.wrap(map)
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
        self.meter.check_fits(length)?;
        let value = match &rest[..length] {
            "true" => Some(Value::Bool(true)),
            "false" => Some(Value::Bool(false)),
            "null" => Some(Value::Null),
            digits => number::from_json(digits),
        };
        let Some(value) = value else { return self.expected("a value") };
        self.at += length;
        self.meter.charge_new(value)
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
            return self.meter.key(&self.text[start..self.at - 1]);
        }
        self.meter.allocate(self.at - start)?;
        self.meter.check_fits(3 * (self.at - start))?;
        serde_json::from_str::<String>(&self.text[start - 1..self.at])
            .map(Arc::from)
            .or_else(|_| self.expected("valid escapes in the string that ends"))
    }
}

pub(crate) fn write(value: &Value, out: &mut Buffer) -> Result<()> {
    match value {
        Value::Undefined | Value::Null => out.push("null"),
        Value::Bool(flag) => out.push(if *flag { "true" } else { "false" }),
        Value::Int(number) => write_short(format_args!("{number}"), out),
        Value::Float(number) => write_short(format_args!("{number:?}"), out),
        Value::Big(digits) => out.push(&**digits),
        Value::Text(_) | Value::Bytes(_) => {
            out.push("\"")?;
            write_in_string(value, out)?;
            out.push("\"")
        }
        Value::Array(items) => {
            out.push("[")?;
            for (index, item) in items.iter().enumerate() {
                out.push(if index == 0 { "" } else { "," })?;
                write(item, out)?;
            }
            out.push("]")
        }
        Value::Map(map) => {
            out.push("{")?;
            for (index, (key, item)) in map.iter().enumerate() {
                out.push(if index == 0 { "\"" } else { ",\"" })?;
                escape(key.as_bytes(), out)?;
                out.push("\":")?;
                write(item, out)?;
            }
            out.push("}")
        }
    }
}

fn write_short(text: std::fmt::Arguments, out: &mut Buffer) -> Result<()> {
    out.reserve(NUMBER_BYTES_MAX)?;
    _ = out.bytes.write_fmt(text);
    out.meter.charge_steps(8)
}

/// Writes strings and binary data as they are, and everything else as JSON.
pub(crate) fn write_plain(value: &Value, out: &mut Buffer) -> Result<()> {
    match value.as_bytes() {
        Some(bytes) => out.push(bytes),
        None => write(value, out),
    }
}

/// Writes a value inside a JSON string literal.
pub(crate) fn write_in_string(value: &Value, out: &mut Buffer) -> Result<()> {
    match value {
        Value::Text(text) => escape(text.as_bytes(), out),
        Value::Bytes(bytes) => {
            bytes.chunks(3 << 10).try_for_each(|chunk| out.push(BASE64_STANDARD.encode(chunk)))
        }
        other => {
            let mut json = out.meter.buffer();
            write(other, &mut json)?;
            escape(&json.bytes, out)
        }
    }
}

fn escape(mut text: &[u8], out: &mut Buffer) -> Result<()> {
    while let Some(at) = text.iter().position(|byte| matches!(byte, ..0x20 | b'"' | b'\\')) {
        out.push(&text[..at])?;
        match text[at] {
            b'\n' => out.push("\\n"),
            b'\r' => out.push("\\r"),
            b'\t' => out.push("\\t"),
            control @ ..0x20 => write_short(format_args!("\\u{control:04x}"), out),
            other => out.push([b'\\', other]),
        }?;
        text = &text[at + 1..];
    }
    out.push(text)
}
