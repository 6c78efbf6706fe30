//! Paths into nested values, and into strings that hold JSON.

use std::fmt;
use std::sync::{Arc, OnceLock};

use crate::error::{Result, fail};
use crate::limits::{Budget, ROWS_MAX};
use crate::{Map, Value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Key(Arc<str>),
    /// From 1; a negative one counts from the end.
    Index(i64),
}

impl Step {
    /// Whether [`Walker::put`] can follow it.
    pub(crate) fn is_writable(&self) -> bool {
        !matches!(self, Self::Index(index) if !(1..=ROWS_MAX as i64).contains(index))
    }
}

/// What a placeholder names: `payload.readings[1]`, or `.` for the whole row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path(pub(crate) Vec<Step>);

impl Path {
    pub(crate) fn named(name: &str) -> Self {
        Self(vec![Step::Key(name.into())])
    }

    /// The first name.
    pub(crate) fn root(&self) -> Option<&str> {
        match self.0.first()? {
            Step::Key(key) => Some(key),
            Step::Index(_) => None,
        }
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str(".");
        }
        self.0.iter().enumerate().try_for_each(|(position, step)| match step {
            Step::Key(key) if position == 0 => f.write_str(key),
            Step::Key(key) => write!(f, ".{key}"),
            Step::Index(index) => write!(f, "[{index}]"),
        })
    }
}

/// A message's payload. It is parsed at most once, for the statement and all templates.
#[derive(Debug)]
pub(crate) struct Payload {
    pub(crate) raw: Value,
    json: OnceLock<Result<Value>>,
}

impl Payload {
    pub(crate) fn new(raw: Value) -> Self {
        Self { raw, json: OnceLock::new() }
    }

    /// The parsed payload, if `value` is this very payload, under whatever name.
    pub(crate) fn json_of(&self, value: &Value) -> Option<Result<&Value>> {
        let bytes = value.as_bytes()?;
        // Devices written in C often send the terminator of their string.
        let json = bytes.strip_suffix(b"\0").unwrap_or(bytes);
        let parse =
            || Value::from_json(json).or_else(|error| fail(format!("the payload is {error}")));
        std::ptr::eq(bytes, self.raw.as_bytes()?)
            .then(|| self.json.get_or_init(parse).as_ref().map_err(Clone::clone))
    }
}

/// Follows paths in the values of one message.
#[derive(Clone, Copy)]
pub(crate) struct Walker<'a> {
    pub(crate) payload: Option<&'a Payload>,
    pub(crate) budget: &'a Budget,
}

impl Walker<'_> {
    /// What the JSON in a string says, or the value itself. Only the payload has to be JSON.
    pub(crate) fn open(self, value: &Value) -> Result<Value> {
        let Some(bytes) = value.as_bytes() else { return Ok(value.clone()) };
        if let Some(json) = self.payload.and_then(|payload| payload.json_of(value)) {
            return json.cloned();
        }
        self.budget.spend(bytes.len())?;
        Value::from_json(bytes).map_or_else(|_| Ok(value.clone()), |json| self.budget.pay(json))
    }

    /// The value at the end of `steps`, or `Undefined`.
    pub(crate) fn get(self, value: &Value, steps: &[Step]) -> Result<Value> {
        let Some((step, rest)) = steps.split_first() else { return Ok(value.clone()) };
        let opened = value.as_bytes().map(|_| self.open(value)).transpose()?;
        let child = match (opened.as_ref().unwrap_or(value), step) {
            (Value::Map(map), Step::Key(key)) => map.get(key),
            (Value::Array(items), Step::Index(index)) => {
                position(*index, items.len()).checked_sub(1).and_then(|at| items.get(at))
            }
            _ => None,
        };
        child.map_or(Ok(Value::Undefined), |child| self.get(child, rest))
    }

    /// Sets the value at the end of `steps`, and makes the maps and arrays on the way.
    pub(crate) fn put(self, mut target: &mut Value, steps: &[Step], value: Value) -> Result<()> {
        for step in steps {
            if target.as_bytes().is_some() {
                *target = self.budget.pay(self.open(target)?)?;
            }
            self.budget.spend(match step {
                Step::Key(key) => key.len() + size_of::<Map>(),
                Step::Index(index) => position(*index, 0) * size_of::<Value>(),
            })?;
            target = child(target, step);
        }
        *target = value;
        Ok(())
    }
}

fn child<'a>(parent: &'a mut Value, step: &Step) -> &'a mut Value {
    match (parent, step) {
        (Value::Map(map), Step::Key(key)) => Arc::make_mut(map).entry(key.clone()).or_default(),
        (Value::Array(items), Step::Index(index)) => {
            let (items, place) = (Arc::make_mut(items), position(*index, 0).max(1));
            items.resize(items.len().max(place), Value::Undefined);
            &mut items[place - 1]
        }
        (other, _) => {
            *other = match step {
                Step::Key(_) => Value::Map(Arc::default()),
                Step::Index(_) => Value::Array(Arc::default()),
            };
            child(other, step)
        }
    }
}

/// The position from 1 that an index means among `length` elements; 0 is before the first.
pub(crate) fn position(index: i64, length: usize) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    if index < 0 { (length + 1).saturating_sub(distance) } else { distance }
}
