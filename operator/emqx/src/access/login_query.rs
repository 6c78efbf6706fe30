//! Inspects the text of an SQL authenticator's query.

/// MariaDB ignores the order of a subquery without a limit.
pub(super) fn with_limit(query: &str) -> String {
    let outer = outer_text(query);
    let has = |word| outer.split_whitespace().any(|it| it == word);
    let limit = if has("order") && !has("limit") && !has("fetch") { "\nLIMIT 1" } else { "" };
    format!("{query}{limit}")
}

/// Whether each row's `username` is the name that the client has sent.
pub(super) fn selects_by_username(query: &str) -> bool {
    let query = query.to_ascii_lowercase().replace(['`', '"'], "").replace('=', " = ");
    let words = Vec::from_iter(
        query
            .split(|it: char| it.is_whitespace() || "().".contains(it))
            .filter(|it| !it.is_empty()),
    );
    !words.contains(&"or")
        && !words.contains(&"join")
        && words.windows(3).any(|it| matches!(it, ["username", "=", "?" | "$1"]))
}

/// The query in lower case, without its comments, strings and parentheses.
fn outer_text(query: &str) -> String {
    let (mut outer, mut depth, mut end) = (String::new(), 0, None);
    for (at, next) in query.char_indices() {
        match (end, next) {
            (Some(last), _) => end = Some(last).filter(|it| *it != next),
            (None, '\'') => end = Some('\''),
            (None, '-') if query[at..].starts_with("--") => end = Some('\n'),
            (None, '(') => depth += 1,
            (None, ')') => depth -= 1,
            (None, _) if depth == 0 => {
                outer.push(next.to_ascii_lowercase());
                continue;
            }
            _ => {}
        }
        outer.push(' ');
    }
    outer
}

/// The last word of each entry in the outer SELECT list, which is the column's name or `*`.
pub(super) fn columns(query: &str) -> Vec<String> {
    let outer = outer_text(query).replace(',', " , ").replace('*', " * ").replace("::", " :");
    let words = outer.split(|it: char| !it.is_alphanumeric() && !"_,*:".contains(it));
    // A cast keeps its column's name.
    let words = words.filter(|it| !it.is_empty() && !it.starts_with(':'));
    let words = Vec::from_iter(words.take_while(|it| *it != "from"));
    words.split(|it| *it == ",").map(|column| column.last().unwrap_or(&"").to_string()).collect()
}
