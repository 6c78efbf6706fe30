//! Adapts rule values to jaq's value traits. Every operation is metered.

use std::fmt;
use std::sync::Arc;

use jaq_core::box_iter::{BoxIter, box_once};
use jaq_core::path::Opt;
use jaq_core::val::Range;
use jaq_core::{Error, ValR, ValX};

use super::meter;
use crate::error::Result as Metered;
use crate::meter::Buffer;
use crate::{EvalError, Map, Value, json, number};

/// Maximum path length. jaq drops paths recursively, and `null` can be indexed indefinitely.
const PATH_STEPS_MAX: u16 = 1024;

pub(super) struct Jq {
    pub(super) value: Value,
    /// The number of consecutive index and slice operations that produced this value.
    steps: u16,
    /// Accounts for the value's slot in a jaq list or variable.
    held: meter::Held<96>,
}

impl Jq {
    /// Wraps a value that is already charged.
    pub(super) fn of(value: impl Into<Value>) -> Self {
        Self { value: value.into(), steps: 0, held: meter::Held::new() }
    }

    /// Charges for a new value, which is small or was checked against the budget.
    pub(super) fn charged(value: impl Into<Value>) -> Self {
        Self::of(meter::with_meter(|meter| meter.charge_read(meter.charge_new(value)?)))
    }

    pub(super) fn text(bytes: &[u8]) -> Self {
        Self::of(meter::with_meter(|meter| meter.text(bytes)))
    }

    /// Wraps elements or members that are already charged.
    pub(super) fn wrapped(filled: impl Into<Value>) -> Self {
        Self::of(meter::with_meter(|meter| meter.wrap(filled)))
    }

    fn concat_arrays(slices: &[&[Value]]) -> Self {
        Self::of(meter::with_meter(|meter| {
            meter.array(slices.iter().copied().flatten().cloned().map(Ok))
        }))
    }

    /// Unwraps the value for insertion into another.
    pub(super) fn into_value(self) -> Value {
        meter::with_meter(|meter| meter.charge_read(self.value))
    }

    /// Converts the value to a string with `write`.
    pub(super) fn stringify_with(self, write: fn(&Value, &mut Buffer) -> Metered<()>) -> Self {
        Self::of(meter::with_meter(|meter| {
            let mut out = meter.buffer();
            write(&self.value, &mut out)?;
            meter.text(&out.bytes)
        }))
    }

    fn part(&self, value: Value) -> Self {
        if self.steps == PATH_STEPS_MAX {
            meter::abort_program(EvalError::new(format!(
                "a path has more than {PATH_STEPS_MAX} steps"
            )));
        }
        meter::charge_steps(8);
        Self { value, steps: self.steps + 1, held: self.held.clone() }
    }

    pub(super) fn member(&self, key: &Self) -> ValR<Option<&Value>, Self> {
        meter::charge_steps(key.value.text_bytes());
        match (&self.value, &key.value) {
            (Value::Undefined | Value::Null, _) => Ok(None),
            (Value::Map(map), key) if let Some(key) = key.as_str() => Ok(map.get(key)),
            (Value::Array(items), _) => Ok(key.position(items.len())?.and_then(|at| items.get(at))),
            _ => Err(Error::index(self.clone(), key.clone())),
        }
    }

    /// Resolves this index among `length` elements; `None` if it is before the first.
    fn position(&self, length: usize) -> ValR<Option<usize>, Self> {
        let index = jaq_std::ValT::as_f64(self)
            .ok_or_else(|| Error::typ(self.clone(), "an array's index"))?;
        Ok(if index < 0.0 {
            length.checked_sub(-index.floor() as usize)
        } else {
            Some(index as usize)
        })
    }
}

fn span(range: Range<&Jq>, length: usize) -> ValR<std::ops::Range<usize>, Jq> {
    let bound = |end: Option<&Jq>, default| match end.filter(|end| !end.value.is_null()) {
        Some(end) => end.position(length).map(|at| at.unwrap_or(0).min(length)),
        None => Ok(default),
    };
    let start = bound(range.start, 0)?;
    Ok(start..bound(range.end, length)?.max(start))
}

pub(super) fn bytes_as_text(value: Value) -> Value {
    meter::with_meter(|meter| meter.bytes_as_text(value))
}

/// Returns a mutable array, charging for the copy if it is shared.
pub(super) fn owned_array(items: Arc<Vec<Value>>) -> Vec<Value> {
    owned(items, Value::Array)
}

pub(super) fn owned_map(map: Arc<Map>) -> Map {
    owned(map, Value::Map)
}

fn owned<T: Clone>(shared: Arc<T>, value: fn(Arc<T>) -> Value) -> T {
    Arc::try_unwrap(shared).unwrap_or_else(|shared| {
        meter::with_meter(|meter| meter.charge_shallow(&value(Arc::clone(&shared))));
        T::clone(&shared)
    })
}

/// The first output of an update. No output deletes the member.
fn first_output<'a>(
    mut outputs: impl Iterator<Item = ValX<'a, Jq>>,
) -> ValX<'a, Option<Value>, Jq> {
    Ok(outputs.next().transpose()?.map(Jq::into_value))
}

impl jaq_core::ValT for Jq {
    fn from_num(text: &str) -> ValR<Self> {
        number::from_text(text).map(Self::charged).ok_or_else(|| Error::str("not a number"))
    }

    fn from_map<I: IntoIterator<Item = (Self, Self)>>(members: I) -> ValR<Self> {
        let members =
            members.into_iter().map(|(key, value)| match bytes_as_text(key.value.clone()) {
                Value::Text(key) => Ok((key, value.value)),
                _ => Err(Error::typ(key, "a key")),
            });
        members.collect::<Result<Map, _>>().map(Self::charged)
    }

    fn key_values(self) -> BoxIter<'static, ValR<(Self, Self), Self>> {
        if !matches!(self.value, Value::Array(_) | Value::Map(_)) {
            return box_once(Err(Error::typ(self, "an array or a map")));
        }
        Box::new((0usize..).map_while(move |at| {
            let (key, value) = match &self.value {
                Value::Array(items) => (at.into(), items.get(at)?),
                Value::Map(map) => map
                    .get_index(at)
                    .map(|(key, value)| (Self::of(Value::Text(key.clone())), value))?,
                _ => return None,
            };
            Some(Ok((key, self.part(value.clone()))))
        }))
    }

    fn values(self) -> Box<dyn Iterator<Item = ValR<Self>>> {
        Box::new(self.key_values().map(|member| member.map(|(_, value)| value)))
    }

    fn index(self, key: &Self) -> ValR<Self> {
        Ok(self.part(self.member(key)?.cloned().unwrap_or(Value::Null)))
    }

    fn range(self, range: Range<&Self>) -> ValR<Self> {
        meter::charge_steps(self.value.text_bytes());
        let slice = match &self.value {
            Value::Undefined | Value::Null => Value::Null,
            Value::Array(items) => Self::concat_arrays(&[&items[span(range, items.len())?]]).value,
            value if let Some(text) = value.as_str() => {
                let span = span(range, text.chars().count())?;
                let at = |count| text.char_indices().nth(count).map_or(text.len(), |(at, _)| at);
                Self::text(&text.as_bytes()[at(span.start)..at(span.end)]).value
            }
            _ => return Err(Error::typ(self, "an array or a string")),
        };
        Ok(self.part(slice))
    }

    fn map_values<'a, I: Iterator<Item = ValX<'a, Self>>>(
        self,
        opt: Opt,
        update: impl Fn(Self) -> I,
    ) -> ValX<'a, Self> {
        match &self.value {
            Value::Array(items) => {
                items.iter().flat_map(|item| update(self.part(item.clone()))).collect()
            }
            Value::Map(map) => {
                let mut updated = Map::new();
                for (key, value) in map.iter() {
                    if let Some(new) = first_output(update(self.part(value.clone())))? {
                        *meter::with_meter(|meter| meter.entry(&mut updated, key.clone())) = new;
                    }
                }
                Ok(Self::wrapped(updated))
            }
            _ => opt.fail(self, |other| Error::typ(other, "an array or a map").into()),
        }
    }

    fn map_index<'a, I: Iterator<Item = ValX<'a, Self>>>(
        self,
        key: &Self,
        opt: Opt,
        update: impl Fn(Self) -> I,
    ) -> ValX<'a, Self> {
        let new = match self.member(key) {
            Ok(old) => first_output(update(self.part(old.cloned().unwrap_or(Value::Null))))?,
            Err(error) => return opt.fail(self, |_| error.into()),
        };
        if new.is_none() && self.member(key)?.is_none() {
            return Ok(self);
        }
        if let Value::Text(key) = &bytes_as_text(key.value.clone()) {
            let mut map =
                if let Value::Map(map) = self.value { owned_map(map) } else { Map::new() };
            meter::charge_steps(if new.is_none() { 2 * map.len() } else { 0 });
            match new {
                Some(new) => *meter::with_meter(|meter| meter.entry(&mut map, key.clone())) = new,
                None => drop(map.shift_remove(key)),
            }
            return Ok(Self::wrapped(map));
        }
        let mut items =
            if let Value::Array(items) = self.value { owned_array(items) } else { Vec::new() };
        let at = key
            .position(items.len())?
            .ok_or_else(|| Error::typ(key.clone(), "an index within the array"))?;
        meter::with_meter(|meter| meter.reserve(&mut items, at.saturating_add(1)));
        meter::charge_steps(if new.is_none() { items.len() } else { 0 });
        items.resize(items.len().max(at + 1), Value::Null);
        items.splice(at..=at, new);
        Ok(Self::wrapped(items))
    }

    fn map_range<'a, I: Iterator<Item = ValX<'a, Self>>>(
        self,
        range: Range<&Self>,
        opt: Opt,
        update: impl Fn(Self) -> I,
    ) -> ValX<'a, Self> {
        let Value::Array(items) = &self.value else {
            return opt.fail(self, |other| Error::typ(other, "an array").into());
        };
        let span = span(range, items.len())?;
        let new = match first_output(update(Self::concat_arrays(&[&items[span.clone()]])))? {
            Some(Value::Array(new)) => new,
            Some(other) => return Err(Error::typ(Self::of(other), "an array").into()),
            None => Arc::default(),
        };
        Ok(Self::concat_arrays(&[&items[..span.start], &new, &items[span.end..]]))
    }

    fn as_bool(&self) -> bool {
        !matches!(self.value, Value::Undefined | Value::Null | Value::Bool(false))
    }

    fn into_string(self) -> Self {
        if self.value.as_bytes().is_some() { self } else { self.stringify_with(json::write) }
    }
}

impl jaq_std::ValT for Jq {
    fn into_seq<S: FromIterator<Self>>(self) -> Result<S, Self> {
        let Value::Array(items) = &self.value else { return Err(self) };
        Ok(items.iter().map(|item| self.part(item.clone())).collect())
    }

    fn is_int(&self) -> bool {
        meter::charge_steps(self.value.text_bytes());
        number::is_integer(&self.value)
    }

    fn as_isize(&self) -> Option<isize> {
        if let Value::Int(number) = self.value { number.try_into().ok() } else { None }
    }

    fn as_f64(&self) -> Option<f64> {
        meter::charge_steps(self.value.text_bytes());
        number::to_nearest_f64(&self.value)
    }

    fn is_utf8_str(&self) -> bool {
        self.value.as_bytes().is_some()
    }

    fn as_bytes(&self) -> Option<&[u8]> {
        // jaq's string filters make one or two copies before their result is metered.
        meter::with_meter(|meter| meter.check_fits(3 * self.value.text_bytes()));
        meter::charge_steps(self.value.text_bytes());
        self.value.as_bytes()
    }

    fn as_sub_str(&self, part: &[u8]) -> Self {
        Self::text(part)
    }

    fn from_utf8_bytes(bytes: impl AsRef<[u8]> + Send + 'static) -> Self {
        Self::text(bytes.as_ref())
    }
}

impl Clone for Jq {
    /// Metered, because some jaq loops take no interpreter step, but all of them clone.
    fn clone(&self) -> Self {
        meter::charge_steps(4);
        Self { value: self.value.clone(), steps: self.steps, held: self.held.clone() }
    }
}

impl fmt::Display for Jq {
    /// Only used in errors, which must not quote message content.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.value.kind())
    }
}

macro_rules! conversions {
    ($($name:ident: $from:ty => $value:expr;)*) => {$(
        impl From<$from> for Jq {
            fn from($name: $from) -> Self {
                $value
            }
        }
    )*};
}

conversions! {
    flag: bool => Self::of(flag);
    number: isize => Self::of(number as i64);
    number: usize => Self::of(Value::integer(number as i128));
    text: String => Self::charged(text);
    range: Range<Jq> => {
        let end = |end: Option<Jq>| Ok(end.map_or(Value::Null, Jq::into_value));
        let ends = [("start", end(range.start)), ("end", end(range.end))];
        Self::of(meter::with_meter(|meter| meter.object(ends)))
    };
    // jq writes 50.0 as 50, and NaN as null.
    number: f64 => if number.fract() == 0.0 && number.abs() < 2f64.powi(53) {
        Self::of(number as i64)
    } else {
        Self::of(Value::float(number).unwrap_or(Value::Null))
    };
}

impl FromIterator<Jq> for Jq {
    fn from_iter<I: IntoIterator<Item = Jq>>(items: I) -> Self {
        Self::of(meter::with_meter(|meter| {
            meter.array(items.into_iter().map(|item| Ok(item.into_value())))
        }))
    }
}
