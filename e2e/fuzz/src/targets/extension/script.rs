//! A scripted guest, so that a small mutation of the input exercises the ABI differently.
//!
//! The first line specifies the hook and the grants. Each further line is `[TIMES] IMPORT
//! ARGUMENT…`, `return VERDICT`, `trap`, or `respond STATUS LOCATION BODY` for the next HTTP
//! request.
//!
//! | argument | meaning |
//! |---|---|
//! | `7`, `topic`, `qos`, `pass` | a number, or a named ABI constant |
//! | `'text`, `&text` | the pointer and the length of the text; only its pointer |
//! | `*7` | the pointer and the length of that many letters |
//!
//! The script is also the start of the guest's memory. `%` is a different letter on each repeat.

use broker_config::ExtensionGrants;
use broker_extension::abi::{ARGUMENTS_MAX, ERROR, IMPORTS, Import, Verdict};
use broker_extension::{
    Entry, Field, Halt, Hook, Hooks, Host, Instance, Number, Program, Progress, Response,
};

const MEMORY_BYTES: usize = 64 << 10;
/// The letters of `*` begin here, behind the script.
const LETTERS_AT: usize = 4 << 10;

#[derive(Clone, Copy)]
enum Action {
    Serve(Import, [i64; ARGUMENTS_MAX]),
    Return(i32),
    Trap,
}

#[derive(Clone, Copy)]
struct Line {
    action: Action,
    times: u8,
    /// The place of its `%`.
    varied: Option<usize>,
}

#[derive(Clone)]
pub(super) struct Script {
    hook: Hook,
    allow: ExtensionGrants,
    lines: Vec<Line>,
    memory: Vec<u8>,
    /// `None` is a server that fails.
    pub(super) responses: Vec<Option<Response>>,
}

impl Script {
    /// Accepts any input. Unknown names map to known ones.
    pub(super) fn parse(input: &[u8], allow: ExtensionGrants) -> Self {
        let mut memory = input.to_vec();
        memory.resize(LETTERS_AT, 0);
        memory.resize(MEMORY_BYTES, b'a');
        let first = input.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let hook = choose(Hook::ALL, first, |hook| hook.name());
        let (mut lines, mut responses) = (Vec::new(), Vec::new());
        let place = |part: &[u8]| part.as_ptr().addr() - input.as_ptr().addr();
        for line in input.split(|byte| *byte == b'\n').skip(1) {
            let mut words = line.split(|byte| *byte == b' ').peekable();
            let times = words.next_if(|word| word.first().is_some_and(u8::is_ascii_digit));
            let times = times.map_or(1, |word| number(word).clamp(1, 255) as u8);
            let action = match words.next().unwrap_or_default() {
                b"" => continue,
                b"respond" => {
                    responses.push(response(words));
                    continue;
                }
                b"return" => Action::Return(words.next().map_or(0, number) as i32),
                b"trap" => Action::Trap,
                name => {
                    let (import, _, _, signature) = choose(IMPORTS, name, |known| known.2);
                    let values = words.flat_map(|word| match word {
                        [b'\'', text @ ..] => vec![place(text) as i64, text.len() as i64],
                        [b'&', text @ ..] => vec![place(text) as i64],
                        [b'*', length @ ..] => vec![LETTERS_AT as i64, number(length)],
                        _ => vec![number(word)],
                    });
                    Action::Serve(import, arguments(signature, values))
                }
            };
            let varied = line.iter().position(|byte| *byte == b'%').map(|at| place(line) + at);
            lines.push(Line { action, times, varied });
        }
        Self { hook, allow, lines, memory, responses }
    }
}

fn choose<T: Copy>(all: &[T], word: &[u8], name: impl Fn(&T) -> &'static str) -> T {
    let named = all.iter().position(|one| name(one).as_bytes() == word);
    let sum: usize = word.iter().map(|byte| usize::from(*byte)).sum();
    all[named.unwrap_or(sum % all.len())]
}

fn number(word: &[u8]) -> i64 {
    let word = String::from_utf8_lossy(word);
    let named = Field::from_name(&word).map(|field| field as i64);
    let named = named.or_else(|| Number::from_name(&word).map(|number| number as i64));
    let named = named.or_else(|| Verdict::from_name(&word).map(|verdict| verdict as i64));
    named.or_else(|| word.parse().ok()).unwrap_or(0)
}

/// The values as an interpreter would pass them to a function with this signature.
fn arguments(signature: &str, values: impl Iterator<Item = i64>) -> [i64; ARGUMENTS_MAX] {
    let mut arguments = [0; ARGUMENTS_MAX];
    let kinds = signature.chars().take_while(|kind| *kind != ':');
    for ((argument, kind), value) in arguments.iter_mut().zip(kinds).zip(values) {
        *argument = if kind == 'I' { value } else { i64::from(value as i32) };
    }
    arguments
}

fn response<'a>(mut words: impl Iterator<Item = &'a [u8]>) -> Option<Response> {
    let status = (number(words.next()?) as u16).try_into().ok()?;
    let mut response = Response { status, ..Response::default() };
    response.headers.insert("location", words.next()?.try_into().ok()?);
    response.body = words.next().unwrap_or_default().to_vec();
    Some(response)
}

fn is_granted(allow: &ExtensionGrants, import: Import) -> bool {
    use Import as I;
    match import {
        I::Log => allow.log,
        I::Count | I::Gauge => allow.metrics,
        I::Attribute | I::SetAttribute => allow.attributes,
        I::StoreGet | I::StoreSet | I::StoreAdd | I::StoreDelete => allow.store_bytes > 0,
        I::Retained => !allow.retained.is_empty(),
        I::Publish => !allow.publish.is_empty(),
        I::Disconnect => allow.disconnect,
        I::Http => !allow.http.is_empty(),
        _ => true,
    }
}

impl Program for Script {
    fn hooks(&self) -> Hooks {
        [self.hook].into_iter().collect()
    }

    fn instantiate(&self, host: Host) -> Result<Box<dyn Instance>, String> {
        Ok(Box::new(Running { script: self.clone(), host, next: (0, 0) }))
    }
}

struct Running {
    script: Script,
    host: Host,
    /// The next line, and how often it has run.
    next: (usize, u8),
}

impl Instance for Running {
    fn host(&mut self) -> &mut Host {
        &mut self.host
    }

    fn run(&mut self, entry: Entry, fuel: u64) -> (Progress, u64) {
        match entry {
            Entry::Hook(hook) if hook == self.script.hook => self.next = (0, 0),
            Entry::Initialize | Entry::Hook(_) => return (Progress::Returned(0), 0),
            Entry::Resume | Entry::Return(_) => {}
        }
        let (Script { allow, lines, memory, .. }, mut used) = (&mut self.script, 0);
        while used < fuel {
            let (at, round) = self.next;
            let Some(line) = lines.get(at) else { return (Progress::Returned(0), used) };
            self.next = if round + 1 < line.times { (at, round + 1) } else { (at + 1, 0) };
            if let Some(letter) = line.varied.and_then(|at| memory.get_mut(at)) {
                *letter = b'A' + round % 58;
            }
            let (import, result) = match line.action {
                Action::Serve(import, given) => {
                    (import, self.host.call_import(import, &given, memory))
                }
                Action::Return(verdict) => return (Progress::Returned(verdict), used),
                Action::Trap => return (Progress::Trapped("it trapped".into()), used),
            };
            used += self.host.take_fuel();
            let is_denied = matches!(result, Ok(ERROR) | Err(Halt::Fault(_)));
            assert!(is_denied || is_granted(allow, import), "{import:?} needs no grant");
            match result {
                Ok(_) => {}
                Err(Halt::Waits) => return (Progress::Waits, used),
                Err(Halt::Fault(why)) => return (Progress::Trapped(why), used),
            }
        }
        (Progress::Needs(1), used)
    }

    fn memory_bytes(&self) -> usize {
        self.script.memory.len()
    }
}
