//! Recognises text that a tool replaces before the broker starts.

/// Whether SOPS or a secret manager's integration replaces this value.
#[must_use]
pub fn is_secret_reference(text: &str) -> bool {
    ["ENC[", "<path:", "vault:", "op://"].iter().any(|start| text.starts_with(start))
}

/// Whether a whole credential is a secret reference, or a variable of a shell or a template. As a
/// credential, anyone who can read the file could use it.
#[must_use]
pub fn is_variable(credential: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(credential) else { return false };
    let is_name = |name: &str| {
        name.starts_with(|it: char| it.is_ascii_uppercase())
            && name.chars().all(|it| matches!(it, 'A'..='Z' | '0'..='9' | '_'))
    };
    let brackets = [("${", "}"), ("$(", ")"), ("{{", "}}")];
    is_secret_reference(text)
        || brackets.iter().any(|(start, end)| text.starts_with(start) && text.ends_with(end))
        || text.strip_prefix('$').is_some_and(is_name)
}
