//! The jq standard library, without filters that access anything outside the message.

use jaq_core::load::parse::Def;
use jaq_core::native::{self, Filter, Fun, bome, unary, v};
use jaq_core::{Error, RunPtr, ValR};
use jaq_std::ValT;

use super::regex_filters::{Wanted, search};
use super::{Jq, Metered, meter};
use crate::{Value, json};

/// Primitives that jaq's definitions depend on. Numbers are always finite here.
const BASICS: &str = r#"
def nan: null;
def infinite: 1.7976931348623157e308;
def isnan: false;
def debug_empty: empty;
def stderr_empty: empty;
def escape_html: _afford | _escape_html;
def unescape_html: _afford | _unescape_html;
def escape_sh: _afford | _escape_sh;
def encode_uri: _afford | _encode_uri;
def strftime($format): _strftime($format | _afford);
def strflocaltime($format): strftime($format);
def localtime: gmtime;
"#;

/// Filters that jaq defines only for its own value type.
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
def _escape_html: escape_html;
def _unescape_html: unescape_html;
def _escape_sh: escape_sh;
def _encode_uri: encode_uri;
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
            // An argument controls their iteration count, which is unbounded.
            "jn" | "yn" => None,
            // These searches are unmetered.
            "matches" | "split_matches" | "split_" => None,
            // These allocate before the result is metered, so `BASICS` charges in advance.
            "escape_html" => Some("_escape_html"),
            "unescape_html" => Some("_unescape_html"),
            "escape_sh" => Some("_escape_sh"),
            "encode_uri" => Some("_encode_uri"),
            "strftime" => Some("_strftime"),
            other => Some(other),
        };
        Some((name?, arguments, run))
    });
    let own: [Filter<RunPtr<Metered>>; 11] = [
        ("null", v(0), |_| bome(Ok(Jq::of(Value::Null)))),
        ("now", v(0), |cv| bome(Ok(Jq::from(cv.0.data().now_ns as f64 / 1e9)))),
        ("length", v(0), |cv| bome(length(cv.1))),
        ("has", v(1), |cv| unary(cv, |all, key| Ok(all.member(&key)?.is_some().into()))),
        ("tojson", v(0), |cv| bome(Ok(cv.1.stringify_with(json::write)))),
        ("fromjson", v(0), |cv| bome(from_json(cv.1))),
        ("_number", v(0), |cv| bome(to_number(cv.1))),
        ("_afford", v(0), |cv| bome(Ok(charge_formatting(cv.1)))),
        ("matches", v(2), |cv| bome(search(Wanted::Matches, cv))),
        ("split_matches", v(2), |cv| bome(search(Wanted::Both, cv))),
        ("split_", v(2), |cv| bome(search(Wanted::Gaps, cv))),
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

fn from_json(text: Jq) -> ValR<Jq> {
    let read = |json: &str| {
        meter::with_meter(|meter| match json::read(json.as_bytes(), meter) {
            Err(error) if error.is_over_budget => Err(error),
            read => Ok(read.ok()),
        })
    };
    text.value.as_str().and_then(read).map(Jq::of).ok_or_else(|| Error::typ(text, "JSON"))
}

fn to_number(text: Jq) -> ValR<Jq> {
    let digits = text.as_bytes().and_then(|bytes| str::from_utf8(bytes).ok());
    let number = digits.and_then(crate::number::from_text);
    number.map(Jq::charged).ok_or_else(|| Error::typ(text, "a number"))
}

/// Charges for escaping text or formatting a date. Five format bytes can produce 255.
fn charge_formatting(text: Jq) -> Jq {
    let bytes = text.value.as_bytes().unwrap_or_default();
    let special = bytes.iter().filter(|byte| **byte == b'%').count();
    meter::with_meter(|meter| meter.check_fits(18 * bytes.len() + 3 * 255 * special));
    meter::charge_steps(4_096 + 4 * bytes.len() + 64 * special);
    text
}
