//! jq's standard library, without the filters that reach outside the message.

use jaq_core::load::parse::Def;
use jaq_core::native::{self, Filter, Fun, bome, unary, v};
use jaq_core::{Error, RunPtr, ValR};
use jaq_std::ValT;

use super::{Jq, Metered, meter};
use crate::Value;

/// What jaq's own definitions build on. Numbers are always finite here.
const BASICS: &str = r#"
def nan: null;
def infinite: 1.7976931348623157e308;
def isnan: false;
def debug_empty: empty;
def stderr_empty: empty;
def matches($re; $flags): _afford($re) | _matches($re; $flags);
def split_matches($re; $flags): _afford($re) | _split_matches($re; $flags);
def split_($re; $flags): _afford($re) | _split($re; $flags);
def strftime($format): _strftime($format | _afford(""));
def strflocaltime($format): strftime($format);
def localtime: gmtime;
"#;

/// What jaq defines only for its own type of values.
const EXTRAS: &str = r#"
def tonumber: (if isstring then _number end | numbers) // error("not a number");
def @json: tojson;
def @csv: map(if isstring then "\"" + (. / "\"" | join("\"\"")) + "\"" elif . == null then "" end) | join(",");
def in($all): . as $key | $all | has($key);
def contains($part):
  . as $all
  | if type != ($part | type) then false
    elif isobject then all($part | keys_unsorted[]; . as $k | $all | has($k) and (.[$k] | contains($part[$k])))
    elif isarray then all($part[]; . as $one | any($all[]; contains($one)))
    elif isstring then $part == "" or (. / $part | length) > 1
    else . == $part end;
def inside($all): . as $part | $all | contains($part);
def indices($part):
  (if isarray and ($part | isarray | not) then [$part] else $part end) as $run
  | [range(length) as $at | select(.[$at:$at + ($run | length)] == $run) | $at];
def index($part): indices($part) | first;
def rindex($part): indices($part) | last;
def transpose: . as $rows | [range(map(length) | max // 0) as $at | $rows | map(.[$at])];
def IN(values): . as $one | any(values; . == $one);
# A program can't reach the unmetered filters.
def _matches($re; $flags): matches($re; $flags);
def _split_matches($re; $flags): split_matches($re; $flags);
def _split($re; $flags): split_($re; $flags);
def _strftime($format): strftime($format);
"#;

pub(super) fn definitions<'a>() -> Vec<Def<&'a str>> {
    let own = |code| jaq_core::load::parse(code, |parser| parser.defs()).unwrap_or_default();
    let kept =
        jaq_std::defs().filter(|def| !matches!(def.name, "null" | "nan" | "infinite" | "isnan"));
    Vec::<Def<&'static str>>::from_iter(
        jaq_core::defs().chain(own(BASICS)).chain(kept).chain(own(EXTRAS)),
    )
}

pub(super) fn natives() -> impl Iterator<Item = Fun<Metered>> {
    let standard = jaq_std::funs::<Metered>().filter_map(|(name, arguments, run)| {
        let name = match name {
            "env" | "now" | "localtime" | "strflocaltime" | "debug_empty" | "stderr_empty" => None,
            // These loop as often as an argument says.
            "jn" | "yn" => None,
            // These allocate before the meter sees a result, so `BASICS` pays in advance.
            "matches" => Some("_matches"),
            "split_matches" => Some("_split_matches"),
            "split_" => Some("_split"),
            "strftime" => Some("_strftime"),
            other => Some(other),
        };
        Some((name?, arguments, run))
    });
    let own: [Filter<RunPtr<Metered>>; 8] = [
        ("null", v(0), |_| bome(Ok(Jq::of(Value::Null)))),
        ("now", v(0), |cv| bome(Ok(Jq::from(cv.0.data().now_ns as f64 / 1e9)))),
        ("length", v(0), |cv| bome(length(cv.1))),
        ("has", v(1), |cv| unary(cv, |all, key| Ok(all.member(&key)?.is_some().into()))),
        ("tojson", v(0), |cv| bome(Ok(cv.1.paid().to_json().into()))),
        ("fromjson", v(0), |cv| {
            bome(read(cv.1, "JSON", |text| Value::from_json(text.as_bytes()).ok()))
        }),
        ("_number", v(0), |cv| bome(read(cv.1, "a number", crate::number::from_text))),
        ("_afford", v(1), |cv| unary(cv, afford)),
    ];
    jaq_core::funs::<Metered>().chain(standard).chain(own.map(native::run::<Metered>))
}

fn length(of: Jq) -> ValR<Jq> {
    match &of.value {
        Value::Array(items) => Ok(items.len().into()),
        Value::Map(map) => Ok(map.len().into()),
        Value::Undefined | Value::Null => Ok(0usize.into()),
        Value::Int(_) | Value::Float(_) | Value::Big(_) => Ok((-of.clone())?.max(of)),
        _ => Ok(String::from_utf8_lossy(of.try_as_bytes()?).chars().count().into()),
    }
}

fn read(text: Jq, wanted: &'static str, parse: fn(&str) -> Option<Value>) -> ValR<Jq> {
    meter::spend(text.value.text_bytes());
    text.value.as_str().and_then(parse).map(Jq::made).ok_or_else(|| Error::typ(text, wanted))
}

/// Pays for compiling a pattern, and for a match of each of its groups at each byte of a text.
fn afford(text: Jq, pattern: Jq) -> ValR<Jq> {
    let pattern = pattern.try_as_bytes()?;
    let groups = pattern.iter().filter(|&&byte| byte == b'(').count() + 1;
    meter::spend((text.value.text_bytes() + pattern.len() + 16).saturating_mul(groups * 64));
    Ok(text)
}
