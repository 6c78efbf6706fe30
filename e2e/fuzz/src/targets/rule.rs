//! Fuzzes rule SQL on large payloads. A rule must stay within the memory limit in
//! `docs/reference/rule-sql.md` and, under `make fuzz`, within the CPU time that its metered steps
//! represent.
//!
//! An input has four lines. The first is a statement, or bytes that generate one. The others are
//! the start, the repeated part and the end of the payload.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use broker_sql::{
    Context, MESSAGE_BYTES_MAX, MESSAGE_STEPS_MAX, Message, Properties, Query, SharedInput,
    Template, function_names,
};
use rustix::time::{ClockId, clock_gettime};

use super::Target;
use crate::allocation::measure;
use crate::is_instrumented;

pub(super) const TARGET: Target = Target {
    name: "rule",
    check,
    seeds,
    words: &[b"payload", b"payload.a", b"[", b"]", b"{\"\":", b"}", b",", b"\\u0001", b"1e300"],
    bytes_max: 256,
};

/// The CPU time of all steps of a message in this build, if they are spent on the slowest known loop.
static YARDSTICK: LazyLock<Duration> = LazyLock::new(|| {
    let query = Query::parse("SELECT jq('last(range(1e18))', 0) FROM 't'");
    cpu_time(|| query.map(|query| query.run(&Message::default(), &Context::default())))
});
/// How many times slower than that loop a step may be.
const SLOWDOWN_MAX: f64 = 3.0;
/// The cost of parsing a payload once, in steps per byte. It is not charged to any rule.
const PARSING_STEPS: usize = 16;

const LEAVES: [&str; 14] = [
    "payload",
    "payload.a",
    "payload.s",
    "payload.m",
    "pub_props",
    "topic",
    "1",
    "2",
    "9999999",
    "''",
    "','",
    "'~9999999s~p'",
    r"'(\w*?)+@|.'",
    "[1..9999]",
];
const OPERATORS: [&str; 5] = ["+", "=", "<", "IN", "*"];
const FILTERS: [&str; 32] = [
    ".a",
    ".s",
    ".[]",
    "..",
    "[.[]]",
    "[., .]",
    "{a: ., b: .}",
    ". + .",
    ". * 999",
    "tojson",
    "fromjson",
    "sort",
    "sort_by(..)",
    "group_by(.)",
    "unique",
    "to_entries",
    "[paths]",
    "flatten",
    "explode",
    "implode",
    "@html",
    "@uri",
    "@base64",
    "@sh",
    "[range(length)]",
    r#"[splits("")]"#,
    r#"gsub("."; "ab")"#,
    ". as $x | map($x)",
    ".[] |= [.]",
    "reduce .[] as $x ([]; . + [$x])",
    "[limit(999999; recurse(.))]",
    "last(while(true; .), 1)",
];

/// A statement, and the three parts of its payload.
const BOMBS: [(&str, [&str; 3]); 12] = [
    ("SELECT payload.t", ["[", r#"{"":{"":{"":0}}},"#, "0]"]),
    ("SELECT map_get('t', gunzip(gzip(payload)))", ["[", "[[[[0]]]],", "0]"]),
    ("SELECT gunzip(gzip(pad('', 16000000))) AS a, [a, a, a]", ["", "a", ""]),
    (r"SELECT regex_replace(payload, '\w+@\w+|\d', '*')", ["", "1", ""]),
    ("SELECT regex_extract(payload, substr(payload, 0, 4000))", ["", "(a?)", ""]),
    (r"SELECT regex_match('', concat('(?iu)', substr(payload, 0, 4000)))", ["", r"[\w]", ""]),
    ("SELECT split(payload, ',') AS a, tokens(payload, ','), json_encode(a)", ["", "\u{1},", ""]),
    ("FOREACH [1..9999] DO pub_props, map_put('a', 1, payload)", ["{", r#""a":1,"#, r#""b":2}"#]),
    ("SELECT spb_decode(payload)", ["", "\u{12}\0", ""]),
    ("SELECT jq('[0, 1] | sort_by(range(1e9))', 0)", ["", "a", ""]),
    ("SELECT jq('def f: (1, 2) as $x | f; f', 0)", ["", "a", ""]),
    ("SELECT jq('[.[] | {a: ., b: [., .]}] | to_entries', payload)", ["[", "1,", "1]"]),
];

fn seeds() -> Vec<Vec<u8>> {
    let written = BOMBS.map(|(sql, payload)| format!("{sql}\n{}", payload.join("\n")).into_bytes());
    let payloads = [
        r#"{"s":"a,b","m":{"k":1},"a":[|{"k":[1.5,"x"]},|0]}"#,
        r#"{"a":[1,2],"m":{},"s":"|<ä,\u0001|"}"#,
        "[|1,|1]",
    ];
    let chosen = (11..35).zip(payloads.iter().cycle()).map(|(start, payload): (u8, _)| {
        let choices = (0..24).map(|step: u8| step.wrapping_mul(start).wrapping_add(start) | 16);
        choices.chain(format!("|{payload}").replace('|', "\n").into_bytes()).collect()
    });
    written.into_iter().chain(chosen).collect()
}

/// Bytes that choose among alternatives. After the last one, the first is chosen.
struct Choices<'a>(std::slice::Iter<'a, u8>);

impl Choices<'_> {
    fn below(&mut self, count: usize) -> usize {
        self.0.next().map_or(0, |byte| usize::from(*byte) % count)
    }

    fn of<'a>(&mut self, all: &[&'a str]) -> &'a str {
        all[self.below(all.len())]
    }

    fn expression(&mut self, depth: usize) -> String {
        match self.below(if depth < 4 { 7 } else { 1 }) {
            0 => self.of(&LEAVES).to_owned(),
            1 => {
                let (left, operator) = (self.expression(depth + 1), self.of(&OPERATORS));
                format!("({left} {operator} {})", self.expression(depth + 1))
            }
            2 | 3 => {
                let filters: Vec<_> = (0..=self.below(5)).map(|_| self.of(&FILTERS)).collect();
                format!("jq('{}', {})", filters.join(" | "), self.expression(depth + 1))
            }
            _ => {
                let name = self.of(&Vec::from_iter(function_names()));
                let arguments = Vec::from_iter((0..4).map(|_| self.expression(depth + 2)));
                let calls =
                    (1..=4).map(|count| format!("{name}({})", arguments[..count].join(",")));
                let is_valid =
                    |call: &String| Query::parse(&format!("SELECT {call} FROM 't'")).is_ok();
                calls.into_iter().find(is_valid).unwrap_or_else(|| LEAVES[0].to_owned())
            }
        }
    }
}

fn check(input: &[u8]) {
    let mut lines = input.splitn(4, |byte| *byte == b'\n');
    let [first, start, part, end] = std::array::from_fn(|_| lines.next().unwrap_or_default());
    let parse = |sql: &str| Query::parse(&format!("{sql} FROM 't'")).ok();
    let chosen = || {
        let mut choices = Choices(first.iter());
        let head = choices.of(&["SELECT", "SELECT *,", "FOREACH [1..9999] DO"]);
        parse(&format!("{head} {} AS v", choices.expression(0)))
    };
    let Some(query) = str::from_utf8(first).ok().and_then(parse).or_else(chosen) else { return };
    // A build without optimisation takes seconds for the whole of a message's steps.
    let (bytes, readers) = match (is_instrumented(), input.len() % 3) {
        (true, 0) => (1 << 20, 1),
        (true, 1) => (128 << 10, 8),
        _ => (8 << 10, 64),
    };
    let payload = [start, &part.repeat(bytes / part.len().max(1)), end].concat();
    let user = vec![("k", "v"); bytes / 64];
    let properties = Properties { user: &user, ..Properties::default() };
    let message = Message { topic: "t", payload: &payload, properties, ..Message::default() };
    let Ok(template) = Template::parse(r#"{"row": ${.}, "text": "${.}"}"#) else { return };
    let run = || {
        let reading = Arc::new(SharedInput::new(payload.len(), readers));
        let rows = query.run_shared(&reading, &message, &Context::default()).unwrap_or_default();
        Vec::from_iter(rows.iter().filter_map(|row| template.render(row).ok()))
    };
    let mut time = Duration::ZERO;
    let ((), taken) = measure(|| time = cpu_time(run));
    let reading = SharedInput::new(payload.len(), readers);
    // Each of the rules may take as much as this one, but they parse the payload once.
    let least = (3 << 19) + 4 * payload.len();
    let own = ((MESSAGE_BYTES_MAX - reading.bytes_max()) / readers).max(least);
    assert!(taken.peak <= reading.bytes_max() + own, "{taken:?} for one of {readers}: {query:?}");
    if is_instrumented() {
        let steps = (MESSAGE_STEPS_MAX / readers).max((1 << 20) + 16 * payload.len());
        let share = (steps + PARSING_STEPS * payload.len()) as f64 / MESSAGE_STEPS_MAX as f64;
        let most = YARDSTICK.mul_f64(SLOWDOWN_MAX * share);
        // A busy machine slows a single run down.
        assert!(
            time <= most || cpu_time(run) <= most,
            "work that the meter misses: {time:?}, over {most:?}, for one of {readers}: {query:?}"
        );
    }
}

fn cpu_time<T>(work: impl FnOnce() -> T) -> Duration {
    let start = clock_gettime(ClockId::ThreadCPUTime);
    drop(work());
    (clock_gettime(ClockId::ThreadCPUTime) - start).try_into().unwrap_or_default()
}
