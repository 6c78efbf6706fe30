//! W3C Trace Context, which user properties and headers carry under the same names.

/// The names of the user properties and headers.
pub const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];
/// The length that every system must pass on. Spec: Trace Context section 3.3.1.5.
const STATE_BYTES_MAX: usize = 512;

/// The valid `traceparent` of a message or request, followed by its `tracestate`. `find` looks up a name.
pub fn trace_context<'a>(find: impl Fn(&str) -> Option<&'a str>) -> Vec<(&'static str, &'a str)> {
    let [parent_name, state_name] = TRACE_HEADERS;
    let Some(parent) = find(parent_name).filter(|it| is_parent(it)) else { return Vec::new() };
    let is_state =
        |it: &&str| it.len() <= STATE_BYTES_MAX && it.bytes().all(|b| matches!(b, b' '..=b'~'));
    let state = find(state_name).filter(is_state).map(|it| (state_name, it));
    std::iter::once((parent_name, parent)).chain(state).collect()
}

fn is_parent(text: &str) -> bool {
    text.split('-').map(str::len).eq([2, 32, 16, 2])
        && text.bytes().all(|b| matches!(b, b'-' | b'0'..=b'9' | b'a'..=b'f'))
}
