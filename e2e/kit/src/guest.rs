//! Small extensions for tests, as WebAssembly text with some shorthand.
//!
//! | Shorthand | Meaning |
//! |---|---|
//! | `'text'` | Its pointer and its length. `\27` is the byte 0x27. |
//! | `'{TOPIC} at {QOS}'` | The same, with the current value of each field or number. |
//! | `TOPIC`, `QOS`, `PASS`, `NONE`, `ERROR` | The i32 of a field, a number, a verdict or a result. |
//! | `7`, `0x97`, `7L` | An i32, or with `L` an i64. |
//! | `(call $log 1 'text')` | Each of the [`IMPORTS`] has its own name. |
//! | `(call $get FIELD)` | The pointer and the length of a copy. An absent field is empty. |
//! | `(call $is FIELD 'text')` | Whether the field is this text. |
//! | `(call $same 'a' 'b')`, `(call $join 'a' 'b')` | Whether two texts are equal; their concatenation. |
//! | `(call $decimal 7L)` | A number as text. |
//! | `(call $result (call $secret 'name'))` | A service's result, or why it has failed. |
//!
//! A hook returns its last value and ignores earlier ones. So only blocks need `drop`.

use std::fmt::Write as _;

/// The fields of the ABI, by number.
pub const FIELDS: &str = "TOPIC PAYLOAD PROPERTIES CONTENT_TYPE RESPONSE_TOPIC CORRELATION_DATA \
    CLIENT_ID USERNAME ADDRESS LISTENER CERTIFICATE PASSWORD METHOD REPLY STATE GROUPS REASON \
    BROKER RESULT HEADERS";
/// Its numbers.
pub const NUMBERS: &str = "QOS RETAIN EXPIRY PAYLOAD_FORMAT PROTOCOL CLEAN_START KEEP_ALIVE ACTION \
    CODE LIFETIME TIME LEADER";
/// Its verdicts.
pub const VERDICTS: &str = "PASS REFUSE DISCARD FAIL ALLOW CHALLENGE";
/// Its functions by module, as `name:parameters:result`, with `i` for i32 and `I` for i64.
pub const IMPORTS: [(&str, &str); 3] = [
    (
        "dunlin",
        "read:iii:i write:iii: append:iii: remove:i: number:i:I set_number:iI: log:iii:i \
         count:iiI:i gauge:iiI:i setting:ii:i secret:ii:i attribute:ii:i set_attribute:iiii:i \
         store_get:ii:i store_set:iiiii:i store_add:iiIi:i store_delete:ii:i retained:ii:i \
         publish:iiiiiiiiiiii:i disconnect:ii:i http:iiiiiiii:i random:ii:i",
    ),
    ("env", "abort:iiii:"),
    (
        "wasi_snapshot_preview1",
        "clock_time_get:iIi:i random_get:ii:i fd_write:iiii:i fd_fdstat_get:ii:i proc_exit:i: args_sizes_get:ii:i \
         args_get:ii:i environ_sizes_get:ii:i environ_get:ii:i poll_oneoff:iiii:i sched_yield::i",
    ),
];

/// Memory below the literals is available to the test.
const LITERALS_AT: usize = 1_024;

/// Each hook begins with an empty heap.
const LIBRARY: &str = "
(func $allocate (param $n i32) (result i32)
  (global.get $heap)
  (global.set $heap (i32.add (global.get $heap) (local.get $n)))
  (if (i32.ge_u (i32.shr_u (global.get $heap) 16) (memory.size))
    (then (drop (memory.grow (i32.add (i32.shr_u (local.get $n) 16) 1))))))
(func $get (param $field i32) (result i32 i32) (local $at i32) (local $n i32)
  (local.set $n (call $read (local.get $field) 0 0))
  (if (i32.lt_s (local.get $n) 0) (then (return 0 0)))
  (local.tee $at (call $allocate (local.get $n)))
  (call $read (local.get $field) (local.get $at) (local.get $n)))
(func $result (param i32) (result i32 i32) (call $get RESULT))
(func $same (param $a i32) (param $n i32) (param $b i32) (param $m i32) (result i32)
  (if (i32.ne (local.get $n) (local.get $m)) (then (return 0)))
  (loop $next
    (if (i32.eqz (local.get $n)) (then (return 1)))
    (local.set $n (i32.sub (local.get $n) 1))
    (br_if $next (i32.eq (i32.load8_u (i32.add (local.get $a) (local.get $n)))
                         (i32.load8_u (i32.add (local.get $b) (local.get $n))))))
  0)
(func $is (param $field i32) (param $at i32) (param $n i32) (result i32)
  (call $same (call $get (local.get $field)) (local.get $at) (local.get $n)))
(func $join (param $a i32) (param $n i32) (param $b i32) (param $m i32) (result i32 i32)
  (local $at i32)
  (local.tee $at (call $allocate (i32.add (local.get $n) (local.get $m))))
  (memory.copy (local.get $at) (local.get $a) (local.get $n))
  (memory.copy (i32.add (local.get $at) (local.get $n)) (local.get $b) (local.get $m))
  (i32.add (local.get $n) (local.get $m)))
(func $decimal (param $n i64) (result i32 i32) (local $at i32)
  (if (i64.lt_s (local.get $n) 0L)
    (then (return (call $join '-' (call $decimal (i64.sub 0L (local.get $n)))))))
  (local.set $at (i32.add (call $allocate 20) 20))
  (loop $next
    (local.set $at (i32.sub (local.get $at) 1))
    (i64.store8 (local.get $at) (i64.add 48L (i64.rem_u (local.get $n) 10L)))
    (br_if $next (i64.ne (local.tee $n (i64.div_u (local.get $n) 10L)) 0L)))
  (local.get $at) (i32.sub (global.get $heap) (local.get $at)))
";

/// The text of an extension.
#[derive(Debug, Clone, Default)]
pub struct Module {
    items: String,
}

impl Module {
    /// Creates a module without hooks.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Exports a hook such as `publish`. Its body has the i32 locals `$i` and `$j`.
    #[must_use]
    pub fn hook(self, name: &str, body: &str) -> Self {
        self.with(&format!(
            "(func (export \"dunlin_{name}\") (result i32) (local $i i32) (local $j i32)
               (global.set $heap (global.get $heap_start))\n{body}\nreturn)"
        ))
    }

    /// Adds functions, globals or exports. Further imports must come before everything else.
    #[must_use]
    pub fn with(mut self, items: &str) -> Self {
        self.items += items;
        self.items.push('\n');
        self
    }

    /// The module. Panics if its text is malformed.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        let mut data = Vec::new();
        let items = expand(&format!("{}{LIBRARY}", self.items), &mut data);
        let heap = LITERALS_AT + data.len();
        let data = data.iter().fold(String::new(), |text, byte| text + &format!("\\{byte:02x}"));
        let (imports, pages) = (imports(), (heap >> 16) + 1);
        wasm(&format!(
            "(module {imports}{items}
               (memory (export \"memory\") {pages}) (func (export \"dunlin_abi_1\"))
               (global $heap_start i32 (i32.const {heap})) (global $heap (mut i32) (i32.const {heap}))
               (data (i32.const {LITERALS_AT}) \"{data}\"))"
        ))
    }
}

/// A module with one hook.
#[must_use]
pub fn hook(name: &str, body: &str) -> Vec<u8> {
    Module::new().hook(name, body).bytes()
}

/// A hook's body. It returns what the case for this field's text gives, or else what `otherwise` gives.
#[must_use]
pub fn cases(field: &str, cases: &[(&str, &str)], otherwise: &str) -> String {
    let case = |(text, then): &(&str, &str)| {
        format!("(if (call $is {field} '{text}') (then {then} return))\n")
    };
    cases.iter().map(case).chain([otherwise.to_owned()]).collect()
}

/// Any module, from plain WebAssembly text. Panics if that is malformed.
#[must_use]
pub fn wasm(text: &str) -> Vec<u8> {
    wat::parse_str(text).unwrap_or_else(|error| panic!("{error}"))
}

/// The module with a custom section that brings it to this size.
#[must_use]
pub fn padded(mut module: Vec<u8>, bytes: usize) -> Vec<u8> {
    let size = bytes - module.len() - 6;
    module.push(0);
    module.extend((0..5).map(|n| ((size >> (7 * n)) as u8 & 0x7f) | (u8::from(n < 4) << 7)));
    // The section's name is empty. The rest differs from place to place, as code does.
    let start = module.len();
    module.resize(bytes, 0);
    (start + 1..bytes).step_by(4_099).for_each(|at| module[at] = at as u8);
    module
}

fn imports() -> String {
    let mut text = String::new();
    for (module, functions) in IMPORTS {
        for function in functions.split(' ') {
            let (name, signature) = function.split_once(':').expect("a name and a signature");
            let letter = |letter| match letter {
                'i' => " i32",
                'I' => " i64",
                _ => ") (result",
            };
            let types: String = signature.chars().map(letter).collect();
            let _ = writeln!(text, "(import {module:?} {name:?} (func ${name} (param{types})))");
        }
    }
    text
}

/// Replaces the shorthand, and moves the literals to `data`.
fn expand(mut text: &str, data: &mut Vec<u8>) -> String {
    let (mut plain, mut last_word) = (String::new(), "");
    let ends_word = |c: char| c.is_whitespace() || c == '(' || c == ')';
    while let Some(first) = text.chars().next() {
        let length = match first {
            '\'' | '"' => text[1..].find(first).expect("a literal has an end") + 2,
            _ if ends_word(first) => first.len_utf8(),
            _ => text.find(ends_word).unwrap_or(text.len()),
        };
        let (word, rest) = text.split_at(length);
        plain += &match first {
            '\'' => template(&word[1..length - 1], data),
            'A'..='Z' => format!("(i32.const {})", constant(word)),
            '0'..='9' | '-' if !last_word.ends_with(".const") => match word.strip_suffix('L') {
                Some(number) => format!("(i64.const {number})"),
                None => format!("(i32.const {word})"),
            },
            _ => word.to_owned(),
        };
        (text, last_word) = (rest, if first.is_whitespace() { last_word } else { word });
    }
    plain
}

fn template(text: &str, data: &mut Vec<u8>) -> String {
    for (at, _) in text.match_indices('{') {
        let Some((name, rest)) = text[at + 1..].split_once('}') else { break };
        let number = |names: &str| names.split(' ').position(|known| known == name);
        let value = match (number(FIELDS), number(NUMBERS)) {
            (Some(n), _) => format!("(call $get (i32.const {n}))"),
            (_, Some(n)) => format!("(call $decimal (call $number (i32.const {n})))"),
            _ => continue,
        };
        let (before, rest) = (literal(&text[..at], data), template(rest, data));
        return format!("{before} {value} (call $join) {rest} (call $join)");
    }
    literal(text, data)
}

fn literal(text: &str, data: &mut Vec<u8>) -> String {
    let (start, mut parts) = (data.len(), text.split('\\'));
    data.extend(parts.next().unwrap_or_default().bytes());
    for part in parts {
        data.push(u8::from_str_radix(&part[..2], 16).expect("two hexadecimal digits"));
        data.extend(part[2..].bytes());
    }
    format!("(i32.const {}) (i32.const {})", LITERALS_AT + start, data.len() - start)
}

fn constant(name: &str) -> i32 {
    let lists = [(FIELDS, 0), (NUMBERS, 0), (VERDICTS, 0), ("ERROR NONE", -2)];
    let mut all = lists.into_iter().flat_map(|(names, first)| names.split(' ').zip(first..));
    all.find(|known| known.0 == name).unwrap_or_else(|| panic!("the ABI has no {name}")).1
}
