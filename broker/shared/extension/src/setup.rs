//! The settings, permissions and environment shared by the guests of one extension version.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_admin_api::{ExtensionLevel, ExtensionLine};
use broker_config::ExtensionSpec;
use broker_redact::{REDACTED, Sensitive};
use broker_sql::sparkplug::CERTIFICATES;
use mqtt_protocol::codec::DecodeLimits;
use mqtt_protocol::topic::matches;

use crate::abi::Hook;
use crate::event::Event;
use crate::shared_state::SharedState;

/// A guest's environment: broker information, clock, randomness and log output.
pub trait HostEnv: Send + Sync {
    /// The broker's name.
    fn broker(&self) -> &str;

    /// Whether the broker is the Raft leader.
    fn is_leader(&self) -> bool;

    /// The time in Unix nanoseconds. It is monotonic.
    fn now_ns(&self) -> u64;

    /// Fills `bytes` with random data; `false` if none is available.
    fn random(&self, bytes: &mut [u8]) -> bool;

    /// The payload of a topic's retained message.
    fn retained(&self, topic: &str) -> Option<Vec<u8>>;

    /// Outputs a redacted line that was added to the extension's log.
    fn log(&self, extension: &str, line: &ExtensionLine);
}

/// State shared by all guests of one extension version.
pub struct Setup {
    /// The extension's spec.
    pub spec: ExtensionSpec,
    /// The content of its secrets.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Its counters, log and store. They outlive the version.
    pub shared_state: Arc<SharedState>,
    /// The host environment.
    pub env: Arc<dyn HostEnv>,
    /// Limits on the messages that the extension produces.
    pub limits: DecodeLimits,
}

impl Setup {
    /// Whether the `publish` and `deliver` hooks apply to the topic.
    #[must_use]
    #[inline]
    pub fn matches_topic(&self, topic: &str) -> bool {
        match &self.spec.topics[..] {
            [] => !topic.starts_with('$'),
            filters => any_matches(filters, topic),
        }
    }

    /// As [`Self::matches_topic`], but `deliver` also applies to the stored copies of Sparkplug births.
    #[must_use]
    #[inline]
    pub fn hook_applies_to(&self, hook: Hook, topic: &str) -> bool {
        self.matches_topic(topic)
            || hook == Hook::Deliver
                && topic.strip_prefix(CERTIFICATES).is_some_and(|it| self.matches_topic(it))
    }

    /// Looks up a secret. Text is trimmed of the characters that editors add.
    pub(crate) fn secret(&self, name: &str) -> Option<&[u8]> {
        let bytes = self.secrets.get(name)?;
        let text = str::from_utf8(bytes).map(|text| text.trim_start_matches('\u{feff}'));
        Some(text.map_or(bytes, |text| text.trim_end_matches(['\r', '\n']).as_bytes()))
    }

    /// The current time in Unix milliseconds.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.env.now_ns() / 1_000_000
    }

    /// Writes a line to the extension's log, subject to the rate limit.
    pub fn log(&self, level: ExtensionLevel, text: &Sensitive) {
        if let Some(line) = self.shared_state.log(self.now_ms(), self.env.broker(), level, text)
            && line.text != REDACTED
        {
            self.env.log(&self.spec.name, &line);
        }
    }

    /// Logs a warning for the extension's author, at most once per minute.
    pub fn log_hint(&self, text: impl Into<Sensitive>) {
        let text = text.into();
        if self.shared_state.is_new_hint(self.now_ms(), text.reveal()) {
            self.log(ExtensionLevel::Warning, &text);
        }
    }

    /// Records that the event's call failed, and whether that counts towards a pause.
    pub fn record_failure(&self, event: &Event, why: &Sensitive, may_pause: bool) {
        let more = if why.is_redacted() { "; the extension's log has the full text" } else { "" };
        let pause = self.shared_state.record_failure(
            self.now_ms(),
            event,
            &format!("{why}{more}"),
            may_pause,
        );
        self.log(ExtensionLevel::Error, why);
        if let Some(pause) = pause {
            let (hook, seconds) = (event.hook(), pause.as_secs());
            let text = format!("the {hook} hook keeps failing, and is paused for {seconds} s");
            self.log(ExtensionLevel::Warning, &text.into());
        }
    }
}

#[inline]
pub(crate) fn any_matches(filters: &[String], topic: &str) -> bool {
    filters.iter().any(|filter| matches(filter, topic))
}
