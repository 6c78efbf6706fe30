//! Paths into nested values, and into strings that hold JSON.

use std::fmt;
use std::sync::Arc;

use crate::error::Result;
use crate::meter::Meter;
use crate::{Map, SharedInput, Value, json};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Key(Arc<str>),
    /// A 1-based index; negative values count from the end.
    Index(i64),
    /// `[0]` in an alias: a new first element.
    Prepend,
    /// `[-0]` in an alias: a new last element.
    Append,
}

/// A placeholder's path: `payload.readings[1]`, or `.` for the whole row.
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
            _ => None,
        }
    }

    /// The keys before the first index.
    pub(crate) fn keys(&self) -> &[Step] {
        &self.0[..self.0.iter().take_while(|step| matches!(step, Step::Key(_))).count()]
    }

    /// The path that this column guarantees in a row. An index creates a one-element array.
    pub(crate) fn in_row(&self) -> Self {
        let steps = self.0.iter().map_while(|step| match step {
            Step::Key(_) => Some(step.clone()),
            Step::Index(_) => Some(Step::Index(1)),
            Step::Prepend | Step::Append => None,
        });
        Self(steps.collect())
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
            Step::Prepend => f.write_str("[0]"),
            Step::Append => f.write_str("[-0]"),
        })
    }
}

/// Follows paths in the values of one message.
#[derive(Clone, Copy)]
pub(crate) struct Walker<'a> {
    pub(crate) shared: &'a SharedInput,
    pub(crate) meter: &'a Meter,
}

impl Walker<'_> {
    /// Parses a JSON string, or returns the value unchanged. Only the payload must be JSON.
    pub(crate) fn parse_if_json(self, value: &Value) -> Result<Value> {
        let Some(bytes) = value.as_bytes() else { return Ok(value.clone()) };
        if let Some(json) = self.shared.json_of(value) {
            return json.cloned();
        }
        match json::read(bytes, self.meter) {
            Err(error) if !error.is_over_budget => Ok(value.clone()),
            read => read,
        }
    }

    /// The value at the end of `steps`, or `Undefined`.
    pub(crate) fn get(self, value: &Value, steps: &[Step]) -> Result<Value> {
        let Some((step, rest)) = steps.split_first() else { return Ok(value.clone()) };
        let opened = value.as_bytes().map(|_| self.parse_if_json(value)).transpose()?;
        let child = match (opened.as_ref().unwrap_or(value), step) {
            (Value::Map(map), Step::Key(key)) => {
                self.meter.charge_steps(4 + key.len() / 4)?;
                map.get(key)
            }
            (Value::Array(items), Step::Index(index)) => {
                position(*index, items.len()).checked_sub(1).and_then(|at| items.get(at))
            }
            _ => None,
        };
        child.map_or(Ok(Value::Undefined), |child| self.get(child, rest))
    }

    /// Sets the value at `steps`, creating intermediate maps and arrays. As in EMQX, an
    /// out-of-range index changes nothing, and a new array always has one element.
    pub(crate) fn put(self, mut target: &mut Value, steps: &[Step], value: Value) -> Result<()> {
        for step in steps {
            if target.as_bytes().is_some() {
                *target = self.parse_if_json(target)?;
            }
            let Some(child) = self.child(target, step)? else { return Ok(()) };
            target = child;
        }
        *target = value;
        Ok(())
    }

    /// Returns a mutable member or element. A shared parent is copied.
    fn child<'v>(self, parent: &'v mut Value, mut step: &Step) -> Result<Option<&'v mut Value>> {
        match (&*parent, matches!(step, Step::Key(_))) {
            (Value::Map(map), true) if Arc::strong_count(map) == 1 => {}
            (Value::Array(items), false) if Arc::strong_count(items) == 1 => {}
            (Value::Map(_), true) | (Value::Array(_), false) => {
                self.meter.charge_shallow(parent)?
            }
            (_, true) => *parent = self.meter.wrap(Map::new())?,
            (_, false) => (*parent, step) = (self.meter.wrap(Vec::<Value>::new())?, &Step::Append),
        }
        match (parent, step) {
            (Value::Map(map), Step::Key(key)) => {
                self.meter.entry(Arc::make_mut(map), key.clone()).map(Some)
            }
            (Value::Array(items), Step::Index(index)) => {
                let at = position(*index, items.len()).checked_sub(1);
                Ok(at.and_then(|at| Arc::make_mut(items).get_mut(at)))
            }
            (Value::Array(items), end) => {
                let items = Arc::make_mut(items);
                let at = if *end == Step::Prepend { 0 } else { items.len() };
                self.meter.reserve(items, items.len() + 1)?;
                self.meter.charge_steps(items.len() - at)?;
                items.insert(at, Value::Undefined);
                Ok(items.get_mut(at))
            }
            _ => Ok(None),
        }
    }
}

/// Resolves an index to a 1-based position among `length` elements; 0 is before the first.
pub(crate) fn position(index: i64, length: usize) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    if index < 0 { (length + 1).saturating_sub(distance) } else { distance }
}
