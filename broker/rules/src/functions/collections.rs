//! Functions of maps and arrays. They also take a string that holds one as JSON.

use super::{Call, Function, function, size};
use crate::error::{Result, fail};
use crate::limits::DEPTH_MAX;
use crate::path::Step;
use crate::{Map, Value};

pub(super) const TABLE: &[Function] = &[
    function("map_new", 0..=0, |_| Ok(Map::new().into())),
    function("map_get", 2..=3, |call| get(call, &dotted(call)?)),
    function("map_put", 3..=3, |call| put(call, &dotted(call)?)),
    function("mget", 2..=3, |call| get(call, &listed(call)?)),
    function("mput", 3..=3, |call| put(call, &listed(call)?)),
    function("map_size", 1..=1, |call| size(call.map(0)?.len())),
    function("map_keys", 1..=1, |call| Ok(call.map(0)?.keys().cloned().map(Value::Text).collect())),
    function("map_values", 1..=1, |call| Ok(call.map(0)?.values().cloned().collect())),
    function("map_to_entries", 1..=1, |call| {
        Ok(pairs(&*call.map(0)?)
            .map(|[key, value]| Value::object([("key", key), ("value", value)]))
            .collect())
    }),
    function("map_to_redis_hset_args", 1..=1, |call| Ok(pairs(&*call.map(0)?).flatten().collect())),
    function("length", 1..=1, |call| size(call.array(0)?.len())),
    function("first", 1..=1, |call| element(call.array(0)?.first())),
    function("last", 1..=1, |call| element(call.array(0)?.last())),
    function("nth", 2..=2, |call| element(call.array(1)?.get(call.before(0)?))),
    function("sublist", 2..=3, sublist),
    function("contains", 2..=2, |call| {
        call.whole(1)?;
        Ok(call.array(1)?.contains(call.value(0)).into())
    }),
];

fn pairs(map: &Map) -> impl Iterator<Item = [Value; 2]> {
    map.iter().map(|(key, value)| [Value::Text(key.clone()), value.clone()])
}

fn dotted(call: &Call) -> Result<Vec<Step>> {
    steps(call.text(0)?.split('.'))
}

fn listed(call: &Call) -> Result<Vec<Step>> {
    match call.whole(0)? {
        Value::Array(keys) => steps(keys.iter().map(Value::to_string)),
        Value::Undefined => call.wrong(0, "a key or an array of keys"),
        key => steps(std::iter::once(key.to_string())),
    }
}

fn steps(keys: impl Iterator<Item = impl AsRef<str>>) -> Result<Vec<Step>> {
    let steps: Vec<_> =
        keys.take(DEPTH_MAX + 1).map(|key| Step::Key(key.as_ref().into())).collect();
    if steps.len() > DEPTH_MAX {
        fail(format!("the key has more than {DEPTH_MAX} levels"))
    } else {
        Ok(steps)
    }
}

fn get(call: &Call, steps: &[Step]) -> Result<Value> {
    match call.input.walker().get(call.value(1), steps)? {
        Value::Undefined => Ok(call.value(2).clone()),
        found => Ok(found),
    }
}

fn put(call: &Call, steps: &[Step]) -> Result<Value> {
    let mut map = Value::Map(call.map(2)?);
    call.input.walker().put(&mut map, steps, call.value(1).clone())?;
    Ok(map)
}

fn element(found: Option<&Value>) -> Result<Value> {
    found.cloned().map_or_else(|| fail("the array is too short"), Ok)
}

fn sublist(call: &Call) -> Result<Value> {
    let (skipped, next) = if call.has(2) { (call.before(0)?, 1) } else { (0, 0) };
    Ok(call.array(next + 1)?.iter().skip(skipped).take(call.count(next)?).cloned().collect())
}
