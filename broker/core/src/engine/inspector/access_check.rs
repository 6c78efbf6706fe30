//! Explains ACL decisions from an engine's configuration alone, so it also works without a broker.

use broker_admin_api::{AccessAction, AccessRequest};
use broker_config::stream_address::{Start, StreamAddress};
use broker_policy::record::{Flags, flags_matching};
use broker_policy::{Action, Authorizer, Because, Explanation};

use super::AdmissionError;
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::engine::EngineConfig;
use crate::engine::listener_restrictions::ListenerRules as _;
use crate::engine::publish::{CONTROL_PREFIX, broker_publish};
use crate::engine::streams::inner_filter;
use crate::topic::{LEVELS_MAX, TopicFilter, TopicName};

impl EngineConfig {
    /// Resolves a client's topic or filter on this listener, and explains the ACL decision. For
    /// `receive` the topic is already resolved.
    ///
    /// # Errors
    /// The topic or a prefix is malformed, also with the mount point prepended.
    pub fn explain_access(
        &self,
        client: &Authorizer,
        listener: u8,
        has_streams: bool,
        request: &AccessRequest,
    ) -> Result<(String, Explanation), AdmissionError> {
        let (text, flags) = (&*request.topic, flags_matching(request.qos, request.retain));
        let action = match request.action {
            AccessAction::Receive => {
                TopicName::parse(text, LEVELS_MAX)?;
                return Ok((text.to_owned(), client.explain(Action::Receive, text)));
            }
            AccessAction::Publish => {
                TopicName::parse(text, LEVELS_MAX)?;
                let mut topic = String::new();
                let delay = self.resolve_topic(listener, &broker_publish(text, &[]), &mut topic)?;
                let explanation = explain_publish(client, &topic, flags, delay);
                return Ok((topic, explanation));
            }
            AccessAction::Subscribe => Action::Subscribe,
            AccessAction::Unsubscribe => Action::Unsubscribe,
            AccessAction::Replay => Action::Replay,
        };
        TopicFilter::parse(text, LEVELS_MAX)?;
        self.explain_filter(client, (listener, has_streams), (action, flags), text)
    }

    /// Reading a stream's history or joining a consumer group also needs the Replay permission.
    fn explain_filter(
        &self,
        client: &Authorizer,
        (listener, has_streams): (u8, bool),
        (action, flags): (Action, Flags),
        text: &str,
    ) -> Result<(String, Explanation), AdmissionError> {
        let address =
            inner_filter(text, has_streams).and(StreamAddress::parse(text)).transpose()?;
        let named = address.map_or(text, |address| address.filter);
        let filter = self.effective_filter(self.listener_options(listener), named);
        let filter = filter.unwrap_or_else(|| named.to_owned());
        let is_replay = address.is_some_and(|it| {
            it.group.is_some() || it.start.is_some_and(|start| start != Start::New)
        });
        if let Some(it) = address.filter(|_| action != Action::Unsubscribe)
            && let Some(denial) = client.stream_denial(it.stream, it.group, is_replay)
        {
            return Ok((filter, denial));
        }
        let lacks_replay = action == Action::Subscribe
            && is_replay
            && client.allows(action, &filter)
            && !client.allows(Action::Replay, &filter);
        let explanation =
            client.explain_for(if lacks_replay { Action::Replay } else { action }, &filter, flags);
        if let Some(group) = address.and_then(|it| it.group).filter(|_| client.depends_on_share())
            && explanation.is_allowed
        {
            let shared = client.explain_for(action, &format!("$share/{group}/{filter}"), flags);
            return Ok((filter, shared));
        }
        Ok((filter, explanation))
    }

    /// Applies the listener's rules, the rewrites and `$delayed`. Returns the delay in seconds.
    pub(super) fn resolve_topic(
        &self,
        listener: u8,
        publish: &Publish<'_>,
        topic: &mut String,
    ) -> Result<Option<u32>, AdmissionError> {
        let options = self.listener_options(listener);
        let mounted = self.mounted_topic(options, publish, publish.topic);
        let mounted = mounted.map_err(|reason_code| match reason_code {
            ReasonCode::QoSNotSupported => AdmissionError::QoS,
            ReasonCode::RetainNotSupported => AdmissionError::Retain,
            _ => AdmissionError::MountPoint,
        })?;
        *topic = self.rewritten_topic(&mounted).unwrap_or_else(|| mounted.into_owned());
        options
            .takes_payload(publish.payload)
            .then_some(())
            .ok_or(AdmissionError::PayloadTooLarge)?;
        if !self.is_delayed(topic) {
            return Ok(None);
        }
        let seconds_max = self.delayed.seconds_max;
        let (seconds, real) =
            self.parse_delay(topic).ok_or(AdmissionError::Delay { seconds_max })?;
        *topic = real.into_owned();
        Ok(Some(seconds))
    }
}

/// No command can be delayed, whatever the ACLs say.
pub(super) fn explain_publish(
    client: &Authorizer,
    topic: &str,
    flags: Flags,
    delay_seconds: Option<u32>,
) -> Explanation {
    match delay_seconds.is_some() && topic.starts_with(CONTROL_PREFIX) {
        true => Explanation { is_allowed: false, because: Because::ReservedTopic },
        false => delay_seconds
            .and_then(|seconds| client.delay_denial(seconds, topic))
            .unwrap_or_else(|| client.explain_for(Action::Publish, topic, flags)),
    }
}
