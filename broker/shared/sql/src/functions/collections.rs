//! SQL map and array functions. They also accept a map or array as a JSON string.

use std::sync::Arc;

use super::{Call, Function, function, metered, size};
use crate::error::{Result, fail};
use crate::limits::DEPTH_MAX;
use crate::path::Step;
use crate::{Map, Value, json, number};

pub(super) const TABLE: &[Function] = &[
    function("map_new", 0..=0, |call| call.meter.wrap(Map::new())),
    metered("map_get", 2..=3, |call| get(call, &dotted_path(call)?)),
    metered("map_put", 3..=3, |call| put(call, call.value(2).clone(), &dotted_path(call)?)),
    metered("mget", 2..=3, |call| get(call, &key_list_path(call)?)),
    metered("mput", 3..=3, |call| put(call, Value::Map(call.map(2)?), &key_list_path(call)?)),
    metered("map_size", 1..=1, |call| size(call.map(0)?.len())),
    metered("map_keys", 1..=1, |call| map_sorted_members(call, |[key, _]| key)),
    metered("map_values", 1..=1, |call| map_sorted_members(call, |[_, value]| value)),
    metered("map_to_entries", 1..=1, |call| {
        map_sorted_members(call, |[key, value]| call.meter.object([("key", key), ("value", value)]))
    }),
    metered("map_to_redis_hset_args", 1..=1, hset_arguments),
    metered("length", 1..=1, |call| size(call.array(0)?.len())),
    metered("first", 1..=1, |call| element(call.array(0)?.first())),
    metered("last", 1..=1, |call| element(call.array(0)?.last())),
    metered("nth", 2..=2, |call| element(call.array(1)?.get(call.zero_based_index(0)?))),
    metered("sublist", 2..=3, sublist),
    metered("contains", 2..=2, contains),
];

type Pair = [Result<Value>; 2];

fn pair((key, value): (&Arc<str>, &Value)) -> Pair {
    [Ok(Value::Text(key.clone())), Ok(value.clone())]
}

/// One element for each member of a map, in the order of the keys.
fn map_sorted_members(call: &Call, element: impl Fn(Pair) -> Result<Value>) -> Result<Value> {
    let map = call.map(0)?;
    call.meter.allocate(map.len() * size_of::<[usize; 2]>())?;
    call.meter.charge_steps(map.len())?;
    let rounds = map.len().max(1).ilog2() as usize;
    call.meter.charge_steps(rounds * map.keys().map(|key| 2 + key.len() / 8).sum::<usize>())?;
    let mut members = Vec::from_iter(map.iter());
    members.sort_unstable_by_key(|(key, _)| *key);
    call.meter.array(members.into_iter().map(pair).map(element))
}

/// Fields and values as strings. As in EMQX, only strings, numbers and booleans are included.
fn hset_arguments(call: &Call) -> Result<Value> {
    let mut words = Vec::new();
    let Value::Map(map) = call.parsed_argument(0)? else { return call.meter.wrap(words) };
    call.meter.charge_steps(map.len())?;
    for (key, value) in map.iter() {
        let word = match value {
            Value::Undefined | Value::Null | Value::Array(_) | Value::Map(_) => continue,
            Value::Text(_) | Value::Bytes(_) => value.clone(),
            Value::Float(float) => {
                call.meter.charge_new(number::with_decimals(*float, 6, call.meter)?)?
            }
            other => call.meter.charge_new(call.build_string(|out| json::write(other, out))?)?,
        };
        call.meter.push(&mut words, Value::Text(key.clone()))?;
        call.meter.push(&mut words, word)?;
    }
    call.meter.wrap(words)
}

pub(super) fn dotted_path(call: &Call) -> Result<Vec<Step>> {
    steps(call.text(0)?.split('.').map(|key| call.meter.key(key)))
}

fn key_list_path(call: &Call) -> Result<Vec<Step>> {
    let key = |key: &Value| match call.build_string(|out| json::write_plain(key, out))? {
        Value::Text(key) => call.meter.allocate(key.len()).map(|()| key),
        binary => call
            .meter
            .check_fits(4 * binary.text_bytes())
            .and_then(|()| call.meter.key(&binary.to_string())),
    };
    match call.value(0) {
        Value::Array(keys) => steps(keys.iter().map(key)),
        Value::Undefined => call.wrong_argument(0, "a key or an array of keys"),
        one => steps(std::iter::once(key(one))),
    }
}

fn steps(keys: impl Iterator<Item = Result<Arc<str>>>) -> Result<Vec<Step>> {
    let steps = keys.take(DEPTH_MAX + 1).map(|key| key.map(Step::Key));
    let steps = steps.collect::<Result<Vec<_>>>()?;
    if steps.len() > DEPTH_MAX {
        fail(format!("the key has more than {DEPTH_MAX} levels"))
    } else {
        Ok(steps)
    }
}

/// The element's size bounds the cost of each comparison.
fn contains(call: &Call) -> Result<Value> {
    let items = call.array(1)?;
    call.meter.charge_steps(
        2 * call.meter.charge_traversal(&Value::Array(Arc::clone(&items)))? / size_of::<Value>(),
    )?;
    let wanted = call.value(0);
    Ok(items
        .iter()
        .any(|item| {
            item == wanted || item.as_bytes().is_some_and(|it| Some(it) == wanted.as_bytes())
        })
        .into())
}

fn get(call: &Call, steps: &[Step]) -> Result<Value> {
    match call.input.walker().get(call.value(1), steps)? {
        Value::Undefined => Ok(call.value(2).clone()),
        found => Ok(found),
    }
}

fn put(call: &Call, mut map: Value, steps: &[Step]) -> Result<Value> {
    call.input.walker().put(&mut map, steps, call.value(1).clone())?;
    Ok(map)
}

fn element(found: Option<&Value>) -> Result<Value> {
    found.cloned().map_or_else(|| fail("the array is too short"), Ok)
}

fn sublist(call: &Call) -> Result<Value> {
    let (skipped, next) =
        if call.has_argument(2) { (call.zero_based_index(0)?, 1) } else { (0, 0) };
    call.build_array(call.array(next + 1)?.iter().skip(skipped).take(call.count(next)?))
}
