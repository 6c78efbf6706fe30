//! Converts the outcome of an extension chain to a hook result for the engine. Pure.

use broker_core::codec::ReasonCode;
use broker_core::hooks::HookResult;
use broker_core::router::Message;
use broker_core::types::{Millis, QoS};
use broker_core::validation::HookReason;
use broker_extension::{Event, Field, Hook, HookOutput};

use super::chain::Conclusion;
use super::extension::Outcome;

#[inline]
pub(super) fn hook_result(event: &Event, conclusion: Conclusion, now: Millis) -> HookResult {
    match (conclusion, &event.editor) {
        (None, None) => HookResult::Pass,
        (None, Some(editor)) => modified_result(event, editor, now),
        (Some((extension, outcome)), _) => stopped_result(extension.name(), event.hook(), outcome),
    }
}

fn modified_result(event: &Event, editor: &str, now: Millis) -> HookResult {
    let hook_result = match event.hook().has_message() {
        true => message_of(event, now).map(|message| {
            let text = format!("modified by extension {editor}; the topic is {}", message.topic());
            HookResult::Message(Box::new((message, text)))
        }),
        false => event.text(Field::Topic).map(|filter| {
            HookResult::Filter(filter.into(), event.qos().unwrap_or(QoS::AtMostOnce))
        }),
    };
    hook_result.unwrap_or_else(|| stopped_result(editor, event.hook(), Outcome::Unavailable))
}

/// The result of a chain that the named extension has stopped.
pub(super) fn stopped_result(name: &str, hook: Hook, outcome: Outcome) -> HookResult {
    let result = match outcome {
        Outcome::Answered(_) | Outcome::Poison => HookResult::Refused,
        Outcome::Failed(_) | Outcome::Unavailable => HookResult::Failed,
    };
    result(Box::new(rejection_reason(name, hook, outcome)))
}

/// The rejection sent to the client. Failure details are shown only to the extension's owner.
pub fn rejection_reason(name: &str, hook: Hook, outcome: Outcome) -> HookReason {
    let failure = match hook {
        // MQTT 3 has an equivalent return code for this one.
        Hook::Connect | Hook::Authenticate => ReasonCode::ServerUnavailable,
        _ => ReasonCode::ImplementationSpecificError,
    };
    let is_dead_letter = outcome == Outcome::Poison;
    let (code, text) = match outcome {
        Outcome::Answered(HookOutput::Refuse(code, reason)) => {
            (code, reason.prefixed_with(format_args!("extension {name}")))
        }
        Outcome::Answered(HookOutput::Discard) => {
            (ReasonCode::Success, format!("discarded by extension {name}").into())
        }
        _ => (failure, format!("extension {name} has failed").into()),
    };
    HookReason { text, code, is_dead_letter }
}

/// The event's message. Its Message Expiry Interval counts from `now`.
pub(super) fn message_of(event: &Event, now: Millis) -> Option<Message> {
    let made = event.with_message(|publish| {
        let seconds = publish.properties.message_expiry_seconds;
        Message::new(publish, seconds.map_or(Millis::NEVER, |seconds| now.plus_seconds(seconds)))
    });
    made.ok()?.ok()
}
