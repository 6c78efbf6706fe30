//! A fixed-TTL cache of provider replies. When full, it evicts the oldest entry.

use std::collections::{BTreeSet, HashMap};

use crate::cache_key::Key;
use crate::login_result::Reply;

#[derive(Debug)]
pub(crate) struct Cache {
    replies: HashMap<Key, Reply>,
    by_age: BTreeSet<(u64, Key)>,
    lifetime: u64,
    entries_max: usize,
}

impl Cache {
    pub(crate) fn new(lifetime: u64, entries_max: usize) -> Self {
        Self { replies: HashMap::new(), by_age: BTreeSet::new(), lifetime, entries_max }
    }

    pub(crate) fn len(&self) -> usize {
        self.replies.len()
    }

    pub(crate) fn get(&self, now: u64, key: Key) -> Option<&Reply> {
        self.replies.get(&key).filter(|reply| now < reply.requested_at + self.lifetime)
    }

    pub(crate) fn replies(&self, now: u64) -> impl Iterator<Item = &Reply> {
        self.replies.values().filter(move |reply| now < reply.requested_at + self.lifetime)
    }

    pub(crate) fn insert(&mut self, now: u64, key: Key, reply: Reply) {
        self.remove(key);
        self.by_age.insert((reply.requested_at, key));
        self.replies.insert(key, reply);
        // Expire up to two entries per insert, so the cache shrinks at a bounded cost per call.
        for _ in 0..2 {
            if let Some(&(asked_at, oldest)) = self.by_age.first()
                && (self.len() > self.entries_max || now >= asked_at + self.lifetime)
            {
                self.remove(oldest);
            }
        }
    }

    pub(crate) fn remove(&mut self, key: Key) {
        if let Some(reply) = self.replies.remove(&key) {
            self.by_age.remove(&(reply.requested_at, key));
        }
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&Reply) -> bool) {
        self.replies.retain(|_, reply| keeps(reply));
        self.by_age.retain(|(_, key)| self.replies.contains_key(key));
    }
}
