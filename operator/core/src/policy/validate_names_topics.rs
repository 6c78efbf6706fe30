//! Validates names and topics. The checks repeat the CRD schemas, for objects that were stored
//! without that validation. Pure.

use broker_policy::bad_placeholders::{PlaceholderError, foreign_field};
use broker_policy::client_selector::{Regex, compile_pattern};
use mqtt_protocol::topic::{has_wildcard, validate_filter};

use super::ROLE_PREFIX;

/// Longest username, in characters.
const USERNAME_MAX: usize = 128;
/// Longest client id, in characters.
const CLIENT_ID_MAX: usize = 256;
/// Longest group name, in characters.
const GROUP_MAX: usize = 63;
/// Longest group name from an identity provider, in characters.
const OUTSIDE_GROUP_MAX: usize = 256;
/// Reserved username prefixes.
const RESERVED_USERNAMES: [&str; 2] = ["dunlin:", "$"];
/// The topic prefix of the dynamic security API.
const CONTROL: &str = "$CONTROL";

/// Checks a username.
///
/// # Errors
/// A sentence that says what to change.
pub fn check_username(username: &str) -> Result<(), String> {
    check_length("username", username, USERNAME_MAX)?;
    check_characters("username", username)?;
    if has_wildcard(username) {
        return Err(format!(
            "username {username:?} contains + or #, which would be wildcards in a rule with %u; \
             choose another"
        ));
    }
    if username.bytes().all(|byte| byte == b'/') {
        return Err(format!("username {username:?} consists only of `/`; choose another"));
    }
    if RESERVED_USERNAMES.iter().any(|prefix| username.starts_with(prefix)) {
        return Err(format!(
            "usernames that start with dunlin: or $ are reserved; rename {username:?}"
        ));
    }
    Ok(())
}

/// Checks an entry of `clientIDs`.
///
/// # Errors
/// A sentence that says what to change.
pub fn check_client_id(client_id: &str) -> Result<(), String> {
    check_length("client ID", client_id, CLIENT_ID_MAX)?;
    check_characters("client ID", client_id)?;
    let literal = client_id.strip_suffix('*').unwrap_or(client_id);
    if literal.contains('*') {
        return Err(format!(
            "client ID {client_id:?} has a * before its end; * matches any suffix and must be the \
             last character"
        ));
    }
    Ok(())
}

/// Compiles the regular expression of a subject.
///
/// # Errors
/// A sentence that says what to change.
pub fn check_pattern(pattern: &str) -> Result<Regex, String> {
    check_length("pattern", pattern, CLIENT_ID_MAX)?;
    check_characters("pattern", pattern)?;
    compile_pattern(pattern).map_err(|error| {
        let cause = error.to_string();
        let cause = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("{pattern:?} is not a valid regular expression: {cause}")
    })
}

/// Checks a group's name.
///
/// # Errors
/// A sentence that says what to change.
pub fn check_group(group: &str) -> Result<(), String> {
    check_length("group", group, GROUP_MAX)?;
    let is_edge = |character: Option<char>| character.is_some_and(|c| c.is_ascii_alphanumeric());
    let is_inner = |c: char| c.is_ascii_alphanumeric() || "._:-".contains(c);
    if !group.chars().all(is_inner)
        || !is_edge(group.chars().next())
        || !is_edge(group.chars().last())
    {
        return Err(format!(
            "group {group:?} must consist of letters, digits and . _ : - and start and end with a \
             letter or digit"
        ));
    }
    check_external_group(group)
}

/// Checks a group name that may come from an identity provider, such as `Domain Users`.
pub(crate) fn check_external_group(group: &str) -> Result<(), String> {
    check_length("group", group, OUTSIDE_GROUP_MAX)?;
    check_characters("group", group)?;
    if group.starts_with(ROLE_PREFIX) {
        return Err(format!(
            "groups that start with {ROLE_PREFIX} are reserved for the operator; rename {group:?}"
        ));
    }
    Ok(())
}

/// Checks a topic filter of a rule.
///
/// # Errors
/// A sentence that says what to change.
pub fn check_topic(topic: &str) -> Result<(), String> {
    validate_filter(topic).map_err(|error| format!("{topic:?}: {error}"))?;
    let mut levels = topic.split('/');
    let first = topic.split('/').next().unwrap_or_default();
    if first.starts_with(CONTROL) {
        return Err(format!(
            "{topic:?}: topics below $CONTROL are reserved for the broker and cannot be \
             granted here; remove it"
        ));
    }
    if first == "$share" {
        return Err(format!(
            "{topic:?}: write the topic without $share/<group>/; permission to subscribe also \
             covers shared subscriptions"
        ));
    }
    if let Some(level) = foreign_field(topic) {
        return Err(PlaceholderError::Foreign(level.to_owned()).to_string());
    }
    let is_part = |level: &str| level.len() > 2 && (level.contains("%u") || level.contains("%c"));
    if levels.any(is_part) {
        return Err(format!(
            "{topic:?}: %u and %c must be a whole level, as in fleet/%u/telemetry"
        ));
    }
    Ok(())
}

/// Whether the topic has a `%u` or `%c` level.
pub(super) fn has_placeholder_level(topic: &str) -> bool {
    topic.split('/').any(|level| level == "%u" || level == "%c")
}

fn check_length(what: &str, text: &str, max: usize) -> Result<(), String> {
    match text.chars().count() {
        0 => Err(format!("{what} is empty; set a value or omit it")),
        length if length > max => {
            Err(format!("{what} has {length} characters; the maximum is {max}"))
        }
        _ => Ok(()),
    }
}

fn check_characters(what: &str, text: &str) -> Result<(), String> {
    if text.chars().any(char::is_control) {
        return Err(format!("{what} {text:?} contains a control character; remove it"));
    }
    Ok(())
}
