//! Type checks for directive values. Pure.

use crate::conf::Line;
use crate::directive::{Directive, Scope, Support, ValueType};
use crate::error::ConfError;
use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};

/// Validates and normalises a value: `1` becomes `true`, and ignored trailing text is dropped.
pub(super) fn check(line: &Line, directive: &Directive) -> Result<String, ConfError> {
    let wrong = |expected: &str| ConfError::Value {
        at: line.at.clone(),
        name: directive.name,
        value: if is_secret(directive) { "***".to_owned() } else { line.value.clone() },
        expected: expected.to_owned(),
    };
    let word = line.value.split(' ').next().unwrap_or_default();
    if word.is_empty() && directive.value_type != ValueType::Any {
        return Err(ConfError::NoValue { at: line.at.clone(), name: line.name.clone() });
    }
    match directive.value_type {
        ValueType::Bool => match word {
            "true" | "1" => Ok("true".to_owned()),
            "false" | "0" => Ok("false".to_owned()),
            _ => Err(wrong("true or false")),
        },
        ValueType::Integer(min, max) => match word.parse::<i64>() {
            Ok(number) if (min..=max).contains(&number) => Ok(number.to_string()),
            Ok(_) => Err(wrong(&format!("a number from {min} to {max}"))),
            Err(_) => Err(wrong("an integer")),
        },
        ValueType::Word(words) if words.contains(&word) => Ok(word.to_owned()),
        ValueType::Word([first @ .., last]) => {
            Err(wrong(&format!("one of {} or {last}", first.join(", "))))
        }
        ValueType::Word([]) => Err(wrong("nothing")),
        ValueType::Text | ValueType::Repeated | ValueType::Any => {
            match line.value.chars().any(|c| c.is_control() && c != '\t') {
                true => Err(wrong("text without control characters")),
                false if line.value.contains(UNREADABLE) && is_needed_to_start(directive) => {
                    let (at, problem) = (line.at.clone(), UNREADABLE_ADVICE);
                    let problem = format!("{}: {problem}", directive.name);
                    Err(ConfError::Line { at, problem })
                }
                false => Ok(line.value.clone()),
            }
        }
    }
}

/// Whether the value is required for startup. An unreadable bridge is only skipped.
fn is_needed_to_start(directive: &Directive) -> bool {
    directive.support == Support::Applied && directive.scope != Scope::Bridge
}

/// Whether the value must be redacted in messages.
fn is_secret(directive: &Directive) -> bool {
    let secrets =
        ["bridge_psk", "local_password", "password", "remote_password", "tls_engine_kpass_sha1"];
    secrets.contains(&directive.name) || directive.name == "plugin_opt_*"
}
