//! Our values as jaq sees them. Each operation pays for what it reads and makes.

use std::fmt;
use std::sync::Arc;

use jaq_core::box_iter::{BoxIter, box_once};
use jaq_core::path::Opt;
use jaq_core::val::Range;
use jaq_core::{Error, ValR, ValX};

use super::meter;
use crate::{EvalError, Map, Value, number};

/// The longest path. jaq drops a path recursively, and `null` can be indexed without end.
const PATH_STEPS_MAX: u16 = 1024;

pub(super) struct Jq {
    pub(super) value: Value,
    /// How many indexes and slices in a row have led to it.
    steps: u16,
}

impl Jq {
    pub(super) fn of(value: impl Into<Value>) -> Self {
        Self { value: value.into(), steps: 0 }
    }

    pub(super) fn made(value: impl Into<Value>) -> Self {
        Self::of(meter::pay(value.into()))
    }

    pub(super) fn paid(self) -> Value {
        meter::pay(self.value)
    }

    fn part(&self, value: Value) -> Self {
        if self.steps == PATH_STEPS_MAX {
            meter::stop(EvalError::new(format!("a path has more than {PATH_STEPS_MAX} steps")));
        }
        meter::spend(size_of::<Self>());
        Self { value, steps: self.steps + 1 }
    }

    pub(super) fn member(&self, key: &Self) -> ValR<Option<&Value>, Self> {
        meter::spend(key.value.text_bytes());
        match (&self.value, &key.value) {
            (Value::Undefined | Value::Null, _) => Ok(None),
            (Value::Map(map), Value::Text(key)) => Ok(map.get(key)),
            (Value::Array(items), _) => Ok(key.position(items.len())?.and_then(|at| items.get(at))),
            _ => Err(Error::index(self.clone(), key.clone())),
        }
    }

    /// What this index means among `length` elements, unless that is before the first.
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

/// An array or a map to change. The copy of a shared one is paid for.
pub(super) fn owned<T: Clone>(length: usize, shared: Arc<T>) -> T {
    Arc::try_unwrap(shared).unwrap_or_else(|shared| {
        meter::spend(length * size_of::<Value>());
        T::clone(&shared)
    })
}

/// The first output of an update. None deletes the member.
fn first<'a>(mut outputs: impl Iterator<Item = ValX<'a, Jq>>) -> ValX<'a, Option<Value>, Jq> {
    Ok(outputs.next().transpose()?.map(Jq::paid))
}

impl jaq_core::ValT for Jq {
    fn from_num(text: &str) -> ValR<Self> {
        number::from_text(text).map(Self::made).ok_or_else(|| Error::str("not a number"))
    }

    fn from_map<I: IntoIterator<Item = (Self, Self)>>(members: I) -> ValR<Self> {
        let members = members.into_iter().map(|(key, value)| match key.value {
            Value::Text(key) => Ok((key, value.value)),
            _ => Err(Error::typ(key, "a key")),
        });
        members.collect::<Result<Map, _>>().map(Self::made)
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
        meter::spend(self.value.text_bytes());
        let slice = match &self.value {
            Value::Undefined | Value::Null => Value::Null,
            Value::Array(items) => items[span(range, items.len())?].to_vec().into(),
            Value::Text(text) => {
                let span = span(range, text.chars().count())?;
                String::from_iter(text.chars().take(span.end).skip(span.start)).into()
            }
            _ => return Err(Error::typ(self, "an array or a string")),
        };
        Ok(self.part(meter::pay(slice)))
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
                    meter::spend(key.len());
                    updated.extend(
                        first(update(self.part(value.clone())))?.map(|new| (key.clone(), new)),
                    );
                }
                Ok(Self::of(updated))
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
            Ok(old) => first(update(self.part(old.cloned().unwrap_or(Value::Null))))?,
            Err(error) => return opt.fail(self, |_| error.into()),
        };
        if new.is_none() && self.member(key)?.is_none() {
            return Ok(self);
        }
        if let Value::Text(key) = &key.value {
            let mut map =
                if let Value::Map(map) = self.value { owned(map.len(), map) } else { Map::new() };
            meter::spend(if new.is_none() { map.len() } else { 0 });
            match new {
                Some(new) => map.insert(key.clone(), new),
                None => map.shift_remove(key),
            };
            return Ok(Self::of(map));
        }
        let mut items = if let Value::Array(items) = self.value {
            owned(items.len(), items)
        } else {
            Vec::new()
        };
        let at = key
            .position(items.len())?
            .ok_or_else(|| Error::typ(key.clone(), "an index within the array"))?;
        meter::spend(at.saturating_sub(items.len()).saturating_mul(size_of::<Value>()));
        meter::spend(if new.is_none() { items.len() } else { 0 });
        items.resize(items.len().max(at + 1), Value::Null);
        items.splice(at..=at, new);
        Ok(Self::of(items))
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
        let new = match first(update(Self::made(items[span.clone()].to_vec())))? {
            Some(Value::Array(new)) => new,
            Some(other) => return Err(Error::typ(Self::of(other), "an array").into()),
            None => Arc::default(),
        };
        Ok(Self::made([&items[..span.start], &new, &items[span.end..]].concat()))
    }

    fn as_bool(&self) -> bool {
        !matches!(self.value, Value::Undefined | Value::Null | Value::Bool(false))
    }

    fn into_string(self) -> Self {
        Self::made(&*self.paid().to_bytes())
    }
}

impl jaq_std::ValT for Jq {
    fn into_seq<S: FromIterator<Self>>(self) -> Result<S, Self> {
        let Value::Array(items) = &self.value else { return Err(self) };
        Ok(items.iter().map(|item| self.part(item.clone())).collect())
    }

    fn is_int(&self) -> bool {
        meter::spend(self.value.text_bytes());
        number::is_integer(&self.value)
    }

    fn as_isize(&self) -> Option<isize> {
        if let Value::Int(number) = self.value { number.try_into().ok() } else { None }
    }

    fn as_f64(&self) -> Option<f64> {
        meter::spend(self.value.text_bytes());
        number::approximate(&self.value)
    }

    fn is_utf8_str(&self) -> bool {
        self.value.as_bytes().is_some()
    }

    fn as_bytes(&self) -> Option<&[u8]> {
        meter::spend(self.value.text_bytes());
        self.value.as_bytes()
    }

    fn as_sub_str(&self, part: &[u8]) -> Self {
        Self::made(part)
    }

    fn from_utf8_bytes(bytes: impl AsRef<[u8]> + Send + 'static) -> Self {
        Self::made(bytes.as_ref())
    }
}

impl Clone for Jq {
    /// Some of jaq's loops take no step of the interpreter, but all of them clone.
    fn clone(&self) -> Self {
        meter::spend(4);
        Self { value: self.value.clone(), steps: self.steps }
    }
}

impl fmt::Display for Jq {
    /// Only errors show a value, and they must not quote the message.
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
    text: String => Self::made(text);
    range: Range<Jq> => {
        let end = |end: Option<Jq>| end.map_or(Value::Null, |end| end.value);
        Self::made(Value::object([("start", end(range.start)), ("end", end(range.end))]))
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
        Self::of(Value::from_iter(items.into_iter().map(Self::paid)))
    }
}
