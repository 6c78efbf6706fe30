//! Paths into nested values, and into strings that hold JSON.

use std::fmt;
use std::sync::Arc;

use crate::error::Result;
use crate::limits::ROWS_MAX;
use crate::meter::Meter;
use crate::{Map, Reading, Value, json};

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

/// Follows paths in the values of one message.
#[derive(Clone, Copy)]
pub(crate) struct Walker<'a> {
    pub(crate) reading: &'a Reading,
    pub(crate) meter: &'a Meter,
}

impl Walker<'_> {
    /// What the JSON in a string says, or the value itself. Only the payload has to be JSON.
    pub(crate) fn open(self, value: &Value) -> Result<Value> {
        let Some(bytes) = value.as_bytes() else { return Ok(value.clone()) };
        if let Some(json) = self.reading.json_of(value) {
            return json.cloned();
        }
        match json::read(bytes, self.meter) {
            Err(error) if !error.is_of_meter => Ok(value.clone()),
            read => read,
        }
    }

    /// The value at the end of `steps`, or `Undefined`.
    pub(crate) fn get(self, value: &Value, steps: &[Step]) -> Result<Value> {
        let Some((step, rest)) = steps.split_first() else { return Ok(value.clone()) };
        let opened = value.as_bytes().map(|_| self.open(value)).transpose()?;
        let child = match (opened.as_ref().unwrap_or(value), step) {
            (Value::Map(map), Step::Key(key)) => {
                self.meter.step(4 + key.len() / 4)?;
                map.get(key)
            }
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
                *target = self.open(target)?;
            }
            target = self.child(target, step)?;
        }
        *target = value;
        Ok(())
    }

    /// A member or an element to change. A shared parent is copied.
    fn child<'v>(self, parent: &'v mut Value, step: &Step) -> Result<&'v mut Value> {
        match (&*parent, step) {
            (Value::Map(map), Step::Key(_)) if Arc::strong_count(map) == 1 => {}
            (Value::Array(items), Step::Index(_)) if Arc::strong_count(items) == 1 => {}
            (Value::Map(_), Step::Key(_)) | (Value::Array(_), Step::Index(_)) => {
                self.meter.outermost(parent)?;
            }
            (_, Step::Key(_)) => *parent = self.meter.wrap(Map::new())?,
            (_, Step::Index(_)) => *parent = self.meter.wrap(Vec::<Value>::new())?,
        }
        match (parent, step) {
            (Value::Map(map), Step::Key(key)) => self.meter.entry(Arc::make_mut(map), key.clone()),
            (Value::Array(items), Step::Index(index)) => {
                let (items, place) = (Arc::make_mut(items), position(*index, 0).max(1));
                self.meter.reserve(items, place)?;
                items.resize(items.len().max(place), Value::Undefined);
                Ok(&mut items[place - 1])
            }
            (other, _) => Ok(other),
        }
    }
}

/// The position from 1 that an index means among `length` elements; 0 is before the first.
pub(crate) fn position(index: i64, length: usize) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    if index < 0 { (length + 1).saturating_sub(distance) } else { distance }
}
