//! A thread-safe cache of compiled rule sets, keyed by content digest. Pure.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::rule_set::RuleSet;
use crate::digest::Digest;
use crate::external_user::AuthorizationService;
use crate::record::DefaultAccess;
use crate::record_set::Entry;

/// The input from which a client's rule set is compiled.
pub(crate) enum RuleSource {
    /// These roles, in this order, then default access.
    Roles(Vec<Arc<Entry>>),
    /// These roles' Allow ACLs apply. The user's identity provider decides the rest.
    Asked(Vec<Arc<Entry>>),
    /// These roles, and an HTTP service before or after them.
    Service(Vec<Arc<Entry>>, AuthorizationService),
    /// No permissions: the user does not exist.
    UnknownUser,
    /// No permissions: anonymous clients are rejected.
    AnonymousRefused,
}

impl RuleSource {
    /// The digest of all inputs to a rule set.
    pub(super) fn key(&self, default_access: DefaultAccess) -> Digest {
        let DefaultAccess { publish_client_send, publish_client_receive, subscribe, unsubscribe } =
            default_access;
        let mut bytes = vec![
            u8::from(publish_client_send),
            u8::from(publish_client_receive),
            u8::from(subscribe),
            u8::from(unsubscribe),
        ];
        match self {
            Self::Roles(roles) | Self::Asked(roles) => {
                bytes.push(if matches!(self, Self::Roles(_)) { 0 } else { 3 });
                roles.iter().for_each(|role| bytes.extend(role.digest.as_bytes()));
            }
            Self::Service(roles, service) => {
                bytes.push(4);
                bytes.extend(
                    Digest::of(&serde_json::to_vec(service).unwrap_or_default()).as_bytes(),
                );
                roles.iter().for_each(|role| bytes.extend(role.digest.as_bytes()));
            }
            Self::UnknownUser => bytes.push(1),
            Self::AnonymousRefused => bytes.push(2),
        }
        Digest::of(&bytes)
    }
}

/// Unused entries are not evicted while the cache is smaller than this.
const SWEEP_MIN: usize = 64;

/// This many recently compiled rule sets are kept, because offline sessions hold no reference.
const KEPT_MAX: usize = SWEEP_MIN / 2;

/// The rule sets in use, keyed by content so that derived policies share one cache.
#[derive(Debug, Default)]
pub(crate) struct RuleSetCache {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    rule_sets: HashMap<Digest, Weak<RuleSet>>,
    sweep_at: usize,
    kept: VecDeque<Arc<RuleSet>>,
}

impl RuleSetCache {
    /// Returns the cached rule set for the source, or compiles it.
    pub(crate) fn rule_set(
        &self,
        source: RuleSource,
        default_access: DefaultAccess,
    ) -> Arc<RuleSet> {
        let key = source.key(default_access);
        if let Some(shared) = self.lookup(&key) {
            return shared;
        }
        // Compile outside the lock. Two threads may race, in which case the later result is cached.
        let compiled = Arc::new(RuleSet::compile(key, source, default_access));
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.rule_sets.insert(key, Arc::downgrade(&compiled));
        inner.kept.truncate(KEPT_MAX - 1);
        inner.kept.push_front(Arc::clone(&compiled));
        if inner.rule_sets.len() > inner.sweep_at.max(SWEEP_MIN) {
            inner.rule_sets.retain(|_, rules| rules.strong_count() > 0);
            inner.sweep_at = inner.rule_sets.len() * 2;
        }
        compiled
    }

    fn lookup(&self, key: &Digest) -> Option<Arc<RuleSet>> {
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.rule_sets.get(key).and_then(Weak::upgrade)
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.inner.lock().unwrap().rule_sets.len()
    }
}
