//! jq operators and value ordering.

use std::cmp::Ordering;
use std::ops::{Add, Div, Mul, Neg, Rem, Sub};
use std::sync::Arc;

use jaq_core::ops::Math;
use jaq_core::{Error, ValR};

use super::value::{bytes_as_text, owned_array, owned_map};
use super::{Jq, meter};
use crate::operator::Operator;
use crate::{Map, Value, number};

fn calculate(left: Value, math: Math, right: Value) -> ValR<Jq> {
    meter::charge_steps(4 + left.text_bytes());
    let mut operands = [left, meter::with_meter(|meter| meter.charge_read(right))];
    if !operands.iter().any(Value::is_null) {
        operands = operands.map(bytes_as_text);
    }
    let [left, right] = operands;
    Ok(match (left, math, right) {
        (Value::Undefined | Value::Null, Math::Add, other)
        | (other, Math::Add, Value::Undefined | Value::Null) => Jq::of(other),
        (Value::Text(a), Math::Add, Value::Text(b)) => {
            meter::with_meter(|meter| meter.check_fits(2 * (a.len() + b.len())));
            Jq::charged([a, b].concat())
        }
        (Value::Array(a), Math::Add, Value::Array(b)) => {
            let mut items = owned_array(a);
            let length = items.len() + b.len();
            meter::with_meter(|meter| meter.reserve(&mut items, length));
            items.extend_from_slice(&b);
            Jq::wrapped(items)
        }
        (Value::Map(a), Math::Add | Math::Mul, Value::Map(b)) => {
            Jq::of(merge(a, &b, matches!(math, Math::Mul)))
        }
        (Value::Array(a), Math::Sub, Value::Array(b)) => a
            .iter()
            .filter(|a| b.iter().all(|b| order(a, b).is_ne()))
            .cloned()
            .map(Jq::of)
            .collect(),
        (Value::Text(text), Math::Mul, Value::Int(times))
        | (Value::Int(times), Math::Mul, Value::Text(text)) => {
            let times = usize::try_from(times).unwrap_or(0);
            meter::with_meter(|meter| {
                meter.check_fits(text.len().saturating_mul(times).saturating_mul(2))
            });
            Jq::charged(if times == 0 { Value::Null } else { text.repeat(times).into() })
        }
        (Value::Text(text), Math::Div, Value::Text(separator)) => {
            let keeps_empty = !text.is_empty() && !separator.is_empty();
            text.split(&*separator)
                .filter(|piece| keeps_empty || !piece.is_empty())
                .map(|piece| Jq::text(piece.as_bytes()))
                .collect()
        }
        (left, _, right) => match on_numbers(&left, math, &right) {
            Some(Value::Float(float)) => float.into(),
            Some(exact) => Jq::charged(exact),
            None => return Err(Error::math(Jq::of(left), math, Jq::of(right))),
        },
    })
}

fn on_numbers(left: &Value, math: Math, right: &Value) -> Option<Value> {
    let whole = |value| number::rounded(value, f64::trunc).ok();
    let operator = match math {
        _ if !number::is_number(left) || !number::is_number(right) => return None,
        Math::Rem => return Operator::Remainder.calculate(&whole(left)?, &whole(right)?).ok(),
        Math::Add => Operator::Add,
        Math::Sub => Operator::Subtract,
        Math::Mul => Operator::Multiply,
        Math::Div => Operator::Divide,
    };
    operator.calculate(left, right).ok()
}

fn merge(map: Arc<Map>, over: &Map, deeply: bool) -> Value {
    let mut map = owned_map(map);
    for (key, new) in over {
        let slot = meter::with_meter(|meter| meter.entry(&mut map, key.clone()));
        *slot = match (std::mem::take(slot), new) {
            (Value::Map(old), Value::Map(new)) if deeply => merge(old, new, true),
            _ => new.clone(),
        };
    }
    Jq::wrapped(map).value
}

macro_rules! operators {
    ($($name:ident $method:ident),*) => {$(
        impl $name for Jq {
            type Output = ValR<Self>;

            fn $method(self, right: Self) -> ValR<Self> {
                calculate(self.value, Math::$name, right.value)
            }
        }
    )*};
}
operators!(Add add, Sub sub, Mul mul, Div div, Rem rem);

impl Neg for Jq {
    type Output = ValR<Self>;

    fn neg(self) -> ValR<Self> {
        calculate(Value::Int(0), Math::Sub, self.value)
    }
}

fn rank(value: &Value) -> u8 {
    match value {
        Value::Undefined | Value::Null => 0,
        Value::Bool(flag) => 1 + u8::from(*flag),
        Value::Int(_) | Value::Float(_) | Value::Big(_) => 3,
        Value::Text(_) | Value::Bytes(_) => 4,
        Value::Array(_) => 5,
        Value::Map(_) => 6,
    }
}

fn order(left: &Value, right: &Value) -> Ordering {
    meter::charge_steps(8);
    rank(left).cmp(&rank(right)).then_with(|| match (left, right) {
        (Value::Array(a), Value::Array(b)) => {
            first_difference(a.iter().zip(b.iter())).then(a.len().cmp(&b.len()))
        }
        (Value::Map(a), Value::Map(b)) => {
            let keys = sorted_keys(a);
            keys.cmp(&sorted_keys(b))
                .then_with(|| first_difference(keys.iter().map(|&key| (&a[key], &b[key]))))
        }
        _ => {
            meter::charge_steps(left.text_bytes() + right.text_bytes());
            number::compare(left, right).unwrap_or_else(|| left.as_bytes().cmp(&right.as_bytes()))
        }
    })
}

fn first_difference<'a>(pairs: impl Iterator<Item = (&'a Value, &'a Value)>) -> Ordering {
    pairs.map(|(a, b)| order(a, b)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

fn sorted_keys(map: &Map) -> Vec<&str> {
    let comparisons = 2 + map.len().checked_ilog2().unwrap_or(0) as usize;
    meter::charge_steps(map.keys().map(|key| (2 + key.len() / 8) * comparisons).sum());
    meter::with_meter(|meter| meter.check_fits(2 * map.len() * size_of::<&str>()));
    let mut keys: Vec<&str> = map.keys().map(AsRef::as_ref).collect();
    keys.sort_unstable();
    keys
}

impl Ord for Jq {
    fn cmp(&self, other: &Self) -> Ordering {
        order(&self.value, &other.value)
    }
}

impl PartialOrd for Jq {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Jq {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Jq {}
