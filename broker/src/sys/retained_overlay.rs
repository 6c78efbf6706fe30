//! Overlays `$SYS` values on the retained messages for new subscriptions. Shared by all workers.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::sync::{Arc, PoisonError, RwLock};

use broker_core::cluster_state::RetainedJournal;
use broker_core::engine::SysValue;
use broker_core::retained::{RetainedMessage, RetainedSearch, RetainedSource};
use broker_core::topic::{SYS_PREFIX, matches};
use broker_core::types::Millis;

type Messages = BTreeMap<Arc<str>, Arc<RetainedMessage>>;

/// The latest `$SYS` values, layered over the retained messages.
pub struct SysTree {
    /// Replaced as a whole, so each search sees a consistent snapshot.
    messages: RwLock<Arc<Messages>>,
    retained: Arc<dyn RetainedSource>,
}

impl SysTree {
    /// Creates an empty overlay.
    #[must_use]
    pub fn new(retained: Arc<dyn RetainedSource>) -> Self {
        Self { messages: RwLock::default(), retained }
    }

    /// Stores changed values.
    pub fn set(&self, changed: &[SysValue]) {
        let mut messages = Messages::clone(&self.messages());
        for value in changed {
            if let Ok(message) = value.to_message() {
                messages.insert(Arc::clone(&value.topic), Arc::new(message));
            }
        }
        *self.messages.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(messages);
    }

    /// The topics whose latest value is a whole number.
    pub(crate) fn counts(&self) -> Vec<(String, u64)> {
        let count = |message: &Arc<RetainedMessage>| {
            let number = std::str::from_utf8(message.as_publish()?.payload).ok()?.parse().ok()?;
            Some((message.topic().to_owned(), number))
        };
        self.messages().values().filter_map(count).collect()
    }

    fn messages(&self) -> Arc<Messages> {
        Arc::clone(&self.messages.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl RetainedSource for SysTree {
    fn for_each_match(
        &self,
        filter: &str,
        after: Option<&str>,
        now: Millis,
        budget: &mut usize,
        visit: &mut dyn FnMut(&RetainedMessage) -> ControlFlow<()>,
    ) -> RetainedSearch {
        // Wildcards do not match the first level of these topics. [MQTT-4.7.2-1]
        if filter.split('/').next() != Some(SYS_PREFIX) {
            return self.retained.for_each_match(filter, after, now, budget, visit);
        }
        let messages = self.messages();
        let mut last = after.filter(|after| messages.contains_key(*after));
        let stopped = |last: Option<&str>| RetainedSearch::Stopped { after: last.map(Box::from) };
        if last.is_some() == after.is_some() {
            let start = last.map_or(Bound::Unbounded, Bound::Excluded);
            for (topic, message) in messages.range::<str, _>((start, Bound::Unbounded)) {
                let Some(left) = budget.checked_sub(1) else { return stopped(last) };
                *budget = left;
                if matches(filter, topic) && visit(message).is_break() {
                    return stopped(last);
                }
                last = Some(topic);
            }
        }
        // Continue with retained messages, where bridges publish their state.
        let after = after.filter(|after| !messages.contains_key(*after));
        match self.retained.for_each_match(filter, after, now, budget, visit) {
            RetainedSearch::Stopped { after: None } => stopped(last),
            search => search,
        }
    }

    fn journal(&self) -> Option<&RetainedJournal> {
        self.retained.journal()
    }
}

#[cfg(test)]
mod tests {
    use broker_core::cluster_state::RetainedStore;

    use super::*;

    fn value(topic: &str, text: &str) -> SysValue {
        SysValue { topic: topic.into(), text: text.into() }
    }

    /// All matches, searched in batches of `portion` topics.
    fn search(tree: &SysTree, filter: &str, portion: usize) -> Vec<String> {
        let (mut found, mut after) = (Vec::new(), None::<Box<str>>);
        loop {
            let mut budget = portion;
            let mut visit = |message: &RetainedMessage| {
                found.push(message.topic().to_owned());
                ControlFlow::Continue(())
            };
            match tree.for_each_match(filter, after.as_deref(), Millis(0), &mut budget, &mut visit)
            {
                RetainedSearch::Done => return found,
                RetainedSearch::Stopped { after: next } => after = next,
            }
        }
    }

    #[test]
    fn a_search_finds_each_latest_value_once_with_any_batch_size() {
        let retained = SysTree::new(Arc::new(RetainedStore::default()));
        retained.set(&[value("$SYS/broker/aa/state", "1"), value("other", "1")]);
        let tree = SysTree::new(Arc::new(retained));
        tree.set(&[value("$SYS/broker/b", "1"), value("$SYS/broker/a", "1"), value("$SYS/c", "1")]);
        tree.set(&[value("$SYS/broker/a", "2")]);
        for portion in 1..5 {
            assert_eq!(
                search(&tree, "$SYS/#", portion),
                ["$SYS/broker/a", "$SYS/broker/b", "$SYS/c", "$SYS/broker/aa/state"]
            );
            assert_eq!(search(&tree, "$SYS/+/b", portion), ["$SYS/broker/b"]);
            assert_eq!(search(&tree, "$SYS/+/+/state", portion), ["$SYS/broker/aa/state"]);
            assert_eq!(search(&tree, "#", portion), [""; 0]);
            assert_eq!(search(&tree, "+/broker/a", portion), [""; 0]);
        }
        let mut text = Vec::new();
        let _ = tree.for_each_match("$SYS/broker/a", None, Millis(0), &mut 9, &mut |message| {
            text = message.as_publish().map(|publish| publish.payload.to_vec()).unwrap_or_default();
            ControlFlow::Continue(())
        });
        assert_eq!(text, b"2");
    }
}
