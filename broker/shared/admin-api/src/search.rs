//! Text search in listings.

/// Longer terms are searched in linear time, which needs a copy.
const SHORT_BYTES_MAX: usize = 32;

/// Whether `text` contains the search `term`, ignoring ASCII case.
#[must_use]
pub fn contains_term(text: &str, term: &str) -> bool {
    match term.len() {
        0 => true,
        length if length > text.len() => false,
        length @ ..=SHORT_BYTES_MAX => {
            text.as_bytes().windows(length).any(|it| it.eq_ignore_ascii_case(term.as_bytes()))
        }
        _ => text.to_ascii_lowercase().contains(&term.to_ascii_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_terms_ignore_case() {
        let text = format!("Pump-Leeds-{}", "aB".repeat(30));
        for term in ["", "pump-LEEDS", &text.to_uppercase()[3..]] {
            assert!(contains_term(&text, term), "{term}");
            assert!(!contains_term(&text, &format!("{term}!")), "{term}");
        }
    }
}
