//! Advertises the filters of full in-memory queues, so that every engine refuses their messages.
//!
//! A *marker* is such a filter under a prefix that no client can use. It propagates like a
//! subscription, and so disappears with its broker.

use super::Router;

/// Wildcards must not match the first level of a `$` topic, so those have their own prefix.
pub(crate) fn marker(text: &str) -> String {
    [if text.starts_with('$') { "$\0$/" } else { "$\0/" }, text].concat()
}

impl Router {
    /// Whether any engine has a marker that matches the topic.
    #[inline(never)]
    pub(crate) fn is_marked_full(&self, topic: &str) -> bool {
        let topic = marker(topic);
        let others = self
            .table
            .as_ref()
            .map_or(0, |table| table.wanting(self.here.worker, &topic).all & !self.own_bit(table));
        let mut is_marked = others != 0;
        self.filters.for_each_match(&topic, |_| is_marked = true);
        is_marked
    }
}
