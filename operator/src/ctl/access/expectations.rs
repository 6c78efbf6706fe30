//! The file of expectations that `validate` checks. Pure.

use anyhow::{Result, anyhow, bail, ensure};
use serde::Deserialize;

use super::can::{Action, Answer, CanArgs};
use super::declared::DeclaredPolicy;

/// What one client may and may not do.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Expectation {
    /// An MqttUser or a username; empty for an anonymous client.
    user: String,
    #[serde(default, rename = "clientID")]
    client_id: Option<String>,
    /// The identity provider of an external user, and the groups that it assigns.
    source: Option<String>,
    #[serde(default)]
    groups: Vec<String>,
    #[serde(default)]
    allow: Vec<Attempt>,
    #[serde(default)]
    deny: Vec<Attempt>,
}

/// One action with its topic.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Attempt {
    publish: Option<String>,
    subscribe: Option<String>,
    receive: Option<String>,
    unsubscribe: Option<String>,
    replay: Option<String>,
    qos: Option<u8>,
    retain: Option<bool>,
}

pub(super) fn parse(text: &str) -> Result<Vec<Expectation>> {
    let documents: Vec<Vec<Expectation>> = serde_saphyr::from_multiple(text).map_err(|error| {
        let cause =
            error.without_snippet().render_with_formatter(&serde_saphyr::UserMessageFormatter);
        anyhow!("{cause}. The file must be a list of entries with user, and allow or deny")
    })?;
    let all = Vec::from_iter(documents.into_iter().flatten());
    ensure!(!all.is_empty(), "it has no expectations");
    Ok(all)
}

impl Expectation {
    /// For each attempt, why it fails, or `None` if it has the expected result.
    pub(super) fn check(&self, policy: &DeclaredPolicy) -> Result<Vec<Option<String>>> {
        let user = &self.user;
        // A mistyped name would pass every `deny`.
        let is_known = user.is_empty() || self.source.is_some() || policy.user(user).is_some();
        ensure!(
            is_known,
            "the manifests have no MqttUser {user:?}. For an external user, set source"
        );
        ensure!(
            self.source.is_some() || self.groups.is_empty(),
            "{user}: groups is for external users: set source"
        );
        ensure!(self.allow.len() + self.deny.len() > 0, "{user}: add allow or deny");
        let attempts =
            self.allow.iter().map(|it| (it, true)).chain(self.deny.iter().map(|it| (it, false)));
        let check = |(attempt, is_expected): (&Attempt, bool)| {
            let args = self.question(attempt)?;
            let answer = Answer::from_manifests(policy, &args)
                .map_err(|it| anyhow!("{user}, {}: {it}", args.topic))?;
            let who = if user.is_empty() { "an anonymous client" } else { user };
            let (should, but) =
                if is_expected { ("allowed", "denied") } else { ("denied", "allowed") };
            Ok((answer.is_allowed() != is_expected).then(|| {
                format!(
                    "{:?} {} should be {should} for {who}, but is {but}: {}",
                    args.action, args.topic, answer.source.because
                )
            }))
        };
        attempts.map(check).collect()
    }

    fn question(&self, attempt: &Attempt) -> Result<CanArgs> {
        let &Attempt { qos, retain, .. } = attempt;
        let actions = [
            (Action::Publish, &attempt.publish),
            (Action::Subscribe, &attempt.subscribe),
            (Action::Receive, &attempt.receive),
            (Action::Unsubscribe, &attempt.unsubscribe),
            (Action::Replay, &attempt.replay),
        ];
        let mut actions =
            actions.into_iter().filter_map(|(action, topic)| Some((action, topic.clone()?)));
        let (Some((action, topic)), None) = (actions.next(), actions.next()) else {
            bail!(
                "{}: each entry needs one of publish, subscribe, receive, unsubscribe and replay. Put a topic that starts with # in quotes",
                self.user
            );
        };
        let has_placeholder = topic.split('/').any(|level| level == "%u" || level == "%c");
        ensure!(
            !has_placeholder,
            "{}, {topic}: write the actual topic, without %u or %c",
            self.user
        );
        ensure!(qos <= Some(2), "{}: qos must be 0, 1 or 2", self.user);
        let (user, client_id) = (self.user.clone(), self.client_id.clone());
        let (source, groups, files) = (self.source.clone(), self.groups.clone(), Vec::new());
        Ok(CanArgs { user, action, topic, client_id, source, groups, qos, retain, files })
    }
}
