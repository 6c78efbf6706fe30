//! Rewrites what PCRE, which EMQX uses, spells differently from the library here.

/// The pattern in the library's syntax. What neither knows stays, and the library refuses it.
pub(crate) fn translate(pattern: &str) -> String {
    let (mut out, mut rest, mut is_in_class) = (String::new(), pattern, false);
    while let Some(first) = rest.chars().next() {
        let length = token_length(rest, first, is_in_class);
        let token;
        (token, rest) = rest.split_at(length);
        match token {
            r"\h" => out += if is_in_class { r" \t" } else { r"[ \t]" },
            r"\Z" => out += r"(?:\n?\z)",
            r"\E" => {}
            r"\Q" => {
                let quoted;
                (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                quoted.chars().for_each(|character| push_literal(&mut out, character));
            }
            // A class is no end of a range.
            r"\w" | r"\d" | r"\s" | r"\W" | r"\D" | r"\S"
                if is_in_class && rest.starts_with('-') =>
            {
                out.extend([token, r"\-"]);
                rest = &rest[1..];
            }
            "{" => out += r"\{",
            "[" | "&" | "~" if is_in_class => push_literal(&mut out, first),
            _ => {
                is_in_class = if is_in_class { token != "]" } else { first == '[' };
                out += token;
            }
        }
    }
    out
}

/// The length of the escape, count, named class or character at the start.
fn token_length(rest: &str, first: char, is_in_class: bool) -> usize {
    let through =
        |end: char| rest.char_indices().take(64).find(|(_, c)| *c == end).map(|(at, _)| at + 1);
    let is_count = |end: &usize| {
        let mut inner = rest[1..end - 1].bytes().peekable();
        inner.peek().is_some_and(u8::is_ascii_digit)
            && inner.all(|b| b.is_ascii_digit() || b == b',')
    };
    let long = match rest.as_bytes() {
        [b'\\', b'p' | b'P' | b'x' | b'u' | b'U' | b'b', b'{', ..] => through('}'),
        [b'\\', ..] => rest[1..].chars().next().map(|next| 1 + next.len_utf8()),
        [b'{', ..] if !is_in_class => through('}').filter(is_count),
        [b'[', b':', ..] if is_in_class => through(']'),
        // A bracket that comes first is a member.
        [b'[', b']', ..] if !is_in_class => Some(2),
        [b'[', b'^', b']', ..] if !is_in_class => Some(3),
        _ => None,
    };
    long.unwrap_or(first.len_utf8())
}

fn push_literal(out: &mut String, character: char) {
    if r"\.+*?()|[]{}^$#&-~".contains(character) {
        out.push('\\');
    }
    out.push(character);
}
