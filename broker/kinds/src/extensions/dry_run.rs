//! Dry runs of a message through the extensions, on isolated instances without side effects.

use std::sync::Arc;

use broker_core::hook_retry::FailureKind;
use broker_core::router::Message;
use broker_extension::{DryRun, Event, Field, Hook, HookOutput, Setup, SideEffect, StubEnv};
use broker_policy::realm::login_name;
use broker_redact::Sensitive;

use super::ActiveExtensions;
use super::chain::Cursor;
use super::extension::{Extension, Outcome};
use super::hook_result::message_of;

impl ActiveExtensions {
    /// Returns each matching extension's name and result text, and the resulting message.
    pub async fn dry_run_publish(
        &self,
        client_id: &str,
        username: Option<&str>,
        message: Message,
        has_payload: bool,
    ) -> (Vec<(String, String)>, Option<Message>) {
        let (Some(chain), Some(publish)) = (self.current().chain.clone(), message.as_publish())
        else {
            return (Vec::new(), Some(message));
        };
        let (mut event, mut said) = (Event::new(Hook::Publish), Vec::new());
        event.set_message(&publish);
        event.set(Field::ClientId, Some(client_id));
        event.set(Field::Username, login_name(username));
        event.attributes = Some(Arc::default());
        let mut cursor = Cursor::default();
        while let Some(at) = cursor.advance(&chain, &event) {
            let extension = &chain.extensions[at];
            let name = extension.name().to_owned();
            if !has_payload {
                said.push((name, "the topic matches: provide a payload to test it".to_owned()));
                continue;
            }
            let tried = Arc::clone(extension);
            let turn = Arc::clone(&chain.platform.dry_run_lock).lock_owned().await;
            let trial = chain.platform.threads.spawn_blocking(move || {
                let result = dry_run_one(&tried, &mut event);
                drop(turn);
                (event, result)
            });
            let Ok((after, (words, outcome))) = trial.await else { return (said, None) };
            event = after;
            said.push((name, words));
            if !extension.continues_chain(&outcome) {
                return (said, None);
            }
        }
        (said, message_of(&event, chain.platform.env.raft.now()))
    }
}

/// Runs one extension with an empty store and no retained messages.
fn dry_run_one(extension: &Extension, event: &mut Box<Event>) -> (String, Outcome) {
    let Some((program, _)) = &extension.program else {
        return ("it is not loaded, so its hook fails".into(), Outcome::Unavailable);
    };
    let real = &extension.setup;
    let outside = Arc::new(StubEnv::starting_at(real.now_ms()));
    let mut setup = Setup::isolated(real.spec.clone(), real.secrets.clone(), outside);
    setup.limits = real.limits;
    let (before, mut called) = (message_of(event, Default::default()), None);
    let mut fetch = |request: &broker_extension::Request| {
        called = Some(request.server.authority.clone());
        Err("a dry run sends no requests".to_owned())
    };
    let run = DryRun::run(&**program, setup, event, &mut fetch).map_err(Sensitive::from);
    let outcome =
        run.and_then(|DryRun { outcome, .. }| Ok((outcome.result?, outcome.side_effects)));
    // The payload is the caller's own, but the secrets are not.
    let shown = |text: &Sensitive| {
        if real.secrets.is_empty() { text.reveal().to_owned() } else { text.to_string() }
    };
    let (answer, side_effects) = match (called, outcome) {
        (Some(server), _) => {
            let words = format!("it calls {server}, which a dry run skips");
            return (words, Outcome::Answered(HookOutput::Pass));
        }
        (None, Err(why)) => return (shown(&why), Outcome::Failed(FailureKind::Module)),
        (None, Ok(outcome)) => outcome,
    };
    let (topic, after) =
        (event.text(Field::Topic).unwrap_or_default(), message_of(event, Default::default()));
    let mut words = match &answer {
        HookOutput::Refuse(_, reason) => format!("it refuses the message: {}", shown(reason)),
        HookOutput::Discard => "it discards the message".to_owned(),
        _ if after == before => "it accepts the message".to_owned(),
        _ if before.is_some_and(|it| it.topic() == topic) => "it changes the message".to_owned(),
        _ => format!("it changes the topic to {topic}"),
    };
    for deed in side_effects {
        words += &match deed {
            SideEffect::Publish(it) => {
                format!(", and publishes to {}", it.text(Field::Topic).unwrap_or_default())
            }
            SideEffect::Disconnect(client_id) => format!(", and disconnects {client_id}"),
        };
    }
    (words, Outcome::Answered(answer))
}
