//! One version of an extension as its guests see it: settings, grants and the world around them.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_admin_api::{ExtensionLevel, ExtensionLine};
use broker_config::ExtensionSpec;
use broker_redact::{REDACTED, Sensitive};
use mqtt_protocol::codec::DecodeLimits;
use mqtt_protocol::topic::matches;

use crate::event::Event;
use crate::journal::Journal;

/// What a guest can learn of the world, and where its lines go.
pub trait Outside: Send + Sync {
    /// The broker's name.
    fn broker(&self) -> &str;

    /// Whether the broker leads its cluster.
    fn is_leader(&self) -> bool;

    /// Unix nanoseconds. They never go back.
    fn now_ns(&self) -> u64;

    /// Fills the bytes with random ones; `false` if there are none.
    fn random(&self, bytes: &mut [u8]) -> bool;

    /// The payload of a topic's retained message.
    fn retained(&self, topic: &str) -> Option<Vec<u8>>;

    /// Shows a line that the extension's journal has taken, in its redacted form.
    fn log(&self, extension: &str, line: &ExtensionLine);
}

/// What all guests of one version share.
pub struct Setup {
    /// Its table.
    pub spec: ExtensionSpec,
    /// The content of its secrets.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Its counters, log and store. They outlive the version.
    pub journal: Arc<Journal>,
    /// The world.
    pub outside: Arc<dyn Outside>,
    /// What a message that it makes must keep to.
    pub limits: DecodeLimits,
}

impl Setup {
    /// Whether the hooks `publish` and `deliver` get the topic's messages.
    #[must_use]
    #[inline]
    pub fn sees(&self, topic: &str) -> bool {
        match &self.spec.topics[..] {
            [] => !topic.starts_with('$'),
            filters => any_matches(filters, topic),
        }
    }

    /// A secret. A text loses what an editor adds to it.
    pub(crate) fn secret(&self, name: &str) -> Option<&[u8]> {
        let bytes = self.secrets.get(name)?;
        let text = str::from_utf8(bytes).map(|text| text.trim_start_matches('\u{feff}'));
        Some(text.map_or(bytes, |text| text.trim_end_matches(['\r', '\n']).as_bytes()))
    }

    /// The present time in Unix milliseconds.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.outside.now_ns() / 1_000_000
    }

    /// Writes a line to the extension's log, unless too many come.
    pub fn log(&self, level: ExtensionLevel, text: &Sensitive) {
        if let Some(line) = self.journal.log(self.now_ms(), self.outside.broker(), level, text)
            && line.text != REDACTED
        {
            self.outside.log(&self.spec.name, &line);
        }
    }

    /// Tells the extension's author of a mistake, once a minute at most.
    pub fn hint(&self, text: impl Into<Sensitive>) {
        let text = text.into();
        if self.journal.is_new_hint(self.now_ms(), text.reveal()) {
            self.log(ExtensionLevel::Warning, &text);
        }
    }

    /// Notes that the event's call has failed.
    pub fn fail(&self, event: &Event, why: &Sensitive) {
        let more = if why.is_redacted() { "; the extension's log has the full text" } else { "" };
        let pause = self.journal.fail(self.now_ms(), event, &format!("{why}{more}"));
        self.log(ExtensionLevel::Error, why);
        if let Some(pause) = pause {
            let (hook, seconds) = (event.hook(), pause.as_secs());
            let text = format!("its hook {hook} keeps failing, and is paused for {seconds} s");
            self.log(ExtensionLevel::Warning, &text.into());
        }
    }
}

#[inline]
pub(crate) fn any_matches(filters: &[String], topic: &str) -> bool {
    filters.iter().any(|filter| matches(filter, topic))
}
